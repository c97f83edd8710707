package planner

import (
	"cmp"
	"fmt"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/index"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
)

// Stage is the first criterion by which jobs are ordered.
type Stage int

// The stages, in the order in which they get room.
const (
	StageGuaranteed Stage = iota // its queue is below its guarantee
	StageRunning                 // it runs, but has no executor or task
	StageQueued                  // its driver has not been launched
)

func (s Stage) String() string { return [...]string{"guaranteed", "running", "queued"}[s] }

// Claim is the room that is kept for a job, and what the next plan needs to know about its wait.
type Claim struct {
	Driver, App string // the first is empty in client mode, and the second until the driver asks for executors
	Queue       string
	Stage       Stage
	Rooms       []Room    // whether they are free yet or not; that of a queued driver comes first
	Usage       fsm.Usage // under its limits
	Satisfied   bool      // the room for its next launch is free
	Launched    bool      // the plan launches its driver
	// LimitedBy is the account under whose limit it lacks room, if it does.
	LimitedBy fsm.Account

	rank  int  // in Plan.Claims
	apart bool // its first executor has room outside every guarantee

	promise promise

	SinceMs  int64  // when it began to wait
	freeMs   int64  // since when it has left free room unused; 0: it has not
	launches uint64 // how many executors it has launched

	// Only for guarantees; see fsm.Claim.
	problem string
	others  []*fsmpb.Room
	lostMs  int64
}

// Room is the room for one launch.
type Room struct {
	room.Size
	Agent, Role string // the agent is empty if it is unknown
	Driver      bool
}

// Name returns the job as users know it.
func (c *Claim) Name() string { return cmp.Or(c.Driver, c.App) }

func (c *Claim) key() string { return cmp.Or(c.App, c.Driver) }

// String names the job, and says why it goes first.
func (c *Claim) String() string {
	switch c.Stage {
	case StageGuaranteed:
		return fmt.Sprintf("%s, which has the guarantee of queue '%s'", c.Name(), c.Queue)
	case StageRunning:
		return c.Name() + ", which has no executor"
	}
	return c.Name() + ", which has waited longer"
}

// Plan says who gets room. Its methods are safe for concurrent use.
type Plan struct {
	DriverDecisions
	// Claims are in the order of precedence.
	Claims []*Claim
	// Jobs has the claims, and the waiting jobs without any of which the next plan needs to know.
	Jobs map[string]*Claim
	// Enforce changes the committed claims of guarantees, and preempts executors. It is nil if nothing changes.
	Enforce *fsmpb.EnforceGuarantees
	// TimeDependent means that the plan goes out of date as time passes.
	TimeDependent bool
	// WantsAgents means that the master's list of agents would make the next plan better.
	WantsAgents bool
	// WantsOffers means that the dispatcher should take offers even if no driver waits, to see whether Mesos offers an agent at all.
	WantsOffers bool

	mu       sync.Mutex // guards planning, which WaitOf changes for a moment
	planning *planning
	claimed  func() *claimed
}

// DriverDecisions is what the dispatcher should do with its offers, in this order: reject, commit the launches, accept, decline.
type DriverDecisions struct {
	Accepts  []Accept
	Declines []string // ids of unused offers
	Rejects  []Reject
	Hold     Hold      // the offers of its agent are not declined
	HeldRoom room.Size // of those offers
	// Unclaimed has the accepted drivers that count toward a limit, and for which no claim stands in until they are in the state.
	Unclaimed []*fsm.Driver

	ReplanAt     time.Time // when to plan again; zero: only after a change
	More         bool      // the plan ended at MaxLaunches
	NumUnplaced  int       // due drivers that did not fit
	NumBlocked   int       // those of them that wait for room for executors, for a claim or for a Mesos quota
	NumOverLimit int       // due drivers that a limit holds back
	MinNeed      MinNeed
}

// Reject ends a driver that can never be launched.
type Reject struct {
	DriverID string
	Reason   string
}

// planning is a plan in the making.
type planning struct {
	*Snapshot
	out      *Plan
	nowMs    int64
	cached   bool // the snapshot has a cache
	launches bool // the snapshot has a round

	// Where room can be short.
	agents   []*pool // by position; nil until one is needed
	index    *index.Amounts
	offers   offers
	quotas   []*pool
	accounts map[fsm.Account]*limit
	owners   map[owner][]*limit
	firm     *limit // nil if no guarantee is firm

	// Who holds what; see readHoldings.
	holdings  []*holding
	borrowers []*borrower
	byQueue   map[string]room.Size
	anyTasks  bool   // of fine-grained sessions
	unlisted  []*job // their spots are not among the holdings yet
	sorted    int    // how many holdings are listed under their limits

	// What bounds the searches.
	prospects prospects
	tooSmall  map[exhausted]index.Set

	guarantees map[string]guarantee
	claimants  []*job               // in the order of Plan.Claims
	lacking    map[string]*job      // running jobs without an executor, by name
	sessions   map[string]*job      // the jobs that have a tentative grant
	planned    map[string]bool      // queued drivers that a guarantee has taken care of
	first      map[string]room.Size // under a firm guarantee, the most that each job's first executor may take
	onAgents   *job                 // the queued driver whose turn it is there
	jobs       int                  // launched drivers that get their executors from the nodes
	oversized  bool                 // one of them waits for an executor that fits no known agent
	launched   int
	changes    int // launches and claims
	wakeMs     int64
	retries    []*fsm.Driver // due, and not placed yet
}

// Make plans for all work. docs/sharing.md states the rule.
//
// Invariant: what a job launches or claims is gone for all later jobs. So the order of these calls is the order of precedence.
func Make(s Snapshot) *Plan {
	p := newPlanning(&s)
	running := p.runningJobs()
	p.planGuarantees(running)
	p.prospects = prospects{}
	p.planFirstExecutors(running)
	p.prospects = prospects{}
	p.chargeTentative(1)
	p.planQueue()
	p.answerOffers()
	out := p.out
	for i, j := range p.claimants {
		j.rank = i
		out.Claims, out.Jobs[j.key()] = append(out.Claims, j.Claim), j.Claim
		out.WantsAgents = out.WantsAgents || !j.Satisfied
	}
	out.TimeDependent = out.TimeDependent || len(out.Jobs) > 0
	if p.wakeMs > 0 && (out.NumUnplaced+out.NumOverLimit > 0 || p.View.Counts().Waiting+p.View.Counts().Retrying > p.launched) {
		out.ReplanAt = time.UnixMilli(p.wakeMs)
	}
	out.claimed = sync.OnceValue(func() *claimed {
		out.mu.Lock()
		defer out.mu.Unlock()
		return p.listClaims()
	})
	return out
}

func newPlanning(s *Snapshot) *planning {
	p := &planning{
		Snapshot: s, nowMs: s.Now.UnixMilli(), agents: make([]*pool, len(s.Agents.All)),
		accounts: make(map[fsm.Account]*limit), owners: make(map[owner][]*limit), tooSmall: make(map[exhausted]index.Set),
		guarantees: guaranteesIn(s.View), lacking: make(map[string]*job), planned: make(map[string]bool),
		sessions: make(map[string]*job),
	}
	if p.cached = s.Cache != nil; !p.cached {
		s.Cache = new(Cache)
	}
	p.out = &Plan{DriverDecisions: DriverDecisions{MinNeed: noDriver}, Jobs: make(map[string]*Claim), planning: p}
	if p.launches = s.Round != nil; !p.launches {
		s.Round = new(Round)
	}
	p.readOffers()
	p.readGrants()
	if s.Master.HasQuotas() {
		for i := range s.Master.quotas {
			p.quotas = append(p.quotas, &pool{quota: &s.Master.quotas[i], fresh: true})
		}
		p.readHoldings()
	}
	p.readFirmRoom()
	return p
}

// Index returns the index of the state for which the plan was made.
func (p *Plan) Index() uint64 { return p.planning.View.Index() }

func (p *planning) since(ms int64) time.Duration { return time.Duration(p.nowMs-ms) * time.Millisecond }

func (p *planning) wakeAt(ms int64) {
	if p.wakeMs == 0 || ms < p.wakeMs {
		p.wakeMs = ms
	}
}
