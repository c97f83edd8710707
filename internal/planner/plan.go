package planner

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// Stage is a job's class of precedence. Jobs of an earlier stage get room before all jobs of a later one.
type Stage int

// The stages, in the order in which they get room.
const (
	StageGuaranteed Stage = iota // the job is within its queue's guarantee
	StageRunning                 // the job runs, but has no executor or task
	StageQueued                  // the job's driver has not been launched
	StageGrowing                 // the job runs, and wants more executors; only with fair shares, which interleave it with StageQueued
)

// String returns the stage's name.
func (s Stage) String() string { return [...]string{"guaranteed", "running", "queued", "growing"}[s] }

// Claim is the room that a plan keeps for a waiting job, whether that room is free yet or not. It also carries what
// the next plan needs to know about the job's wait. A Claim must not be modified once Make has returned.
type Claim struct {
	Driver, App string // IDs; Driver is empty in client mode, and App until the driver asks for executors
	Queue       string
	Stage       Stage
	Rooms       []Room    // one for each launch; that of a queued driver comes first
	Usage       fsm.Usage // what it claims under its limits
	Satisfied   bool      // the room for its next launch is free
	Launched    bool      // the plan launches its driver
	// LimitedBy is the account under whose limit the job lacks room, or zero.
	LimitedBy fsm.Account

	rank      int  // the claim's index in Plan.Claims
	dedicated bool // the job's first executor has dedicated room; see planning.dedicatedRoom
	byShare   bool // it is valid only in its owner's turn, and does not keep its place; see shares.go
	// awaitsOffer means that, with fair shares, its room has been free for less than OfferTTL. Meanwhile, the job takes no room
	// of other claims instead, or a stream of starting jobs could starve a large one.
	awaitsOffer bool
	// hasDeficit means that it lacks room within its owner's fair share, so its wait outlasts a launch; see deficit.go.
	hasDeficit bool

	nomination nomination

	SinceMs     int64  // when the job began to wait, in log time
	freeSinceMs int64  // since when it has left its free room unused, or 0; see hasForfeitedClaim
	fitsSinceMs int64  // since when its queued driver has fitted a contested limit, or 0; see claimContested
	numLaunched uint64 // the application's NextNumber, which tells whether it has launched anything since

	// These are committed with the claim of a guarantee; see fsm.Claim.
	problem claimProblem  // why nothing is preempted for the job
	foreign []*fsmpb.Room // what other frameworks held where executors were preempted for it
	lostMs  int64         // when another framework took the freed room, or 0
}

// Room is the part of a claim that is for one launch.
type Room struct {
	room.Size
	Agent, Role string // Agent is empty if it is unknown, and Role for the drivers' role
	Driver      bool   // the launch is that of the driver
}

// Name returns the ID by which users know the job: that of its driver or, in client mode, of its application.
func (c *Claim) Name() string { return cmp.Or(c.Driver, c.App) }

// key returns the job's key in Plan.Jobs. A driver may have several applications, so the application's ID takes
// precedence.
func (c *Claim) key() string { return cmp.Or(c.App, c.Driver) }

// String names the job, and says why it goes first.
func (c *Claim) String() string {
	switch {
	case c.byShare, c.Stage == StageGrowing:
		return c.Name() + ", which is next by priority and share"
	case c.Stage == StageGuaranteed:
		return fmt.Sprintf("%s, which has the guarantee of queue '%s'", c.Name(), c.Queue)
	case c.Stage == StageRunning:
		return c.Name() + ", which has no executor"
	}
	return c.Name() + ", which has waited longer"
}

// Plan is the result of Make: what to launch, claim and preempt. Its methods are safe for concurrent use, except as
// stated for Charge.
type Plan struct {
	DriverDecisions
	// Claims are in the order of precedence.
	Claims []*Claim
	// Jobs has the claims by application or, if there is none yet, by driver. It also has the waiting jobs that claim
	// nothing, but whose timers the next plan needs. Pass it on as Snapshot.PreviousJobs.
	Jobs map[string]*Claim
	// LastHeld is only set with fair shares. Pass it on as Snapshot.LastHeld.
	LastHeld LastHeld
	// Enforce is the command that changes the committed claims of guarantees, and preempts executors. It is nil if
	// nothing changes.
	Enforce *fsmpb.EnforceGuarantees
	// TimeDependent means that the plan goes out of date as time passes.
	TimeDependent bool
	// WantsAgents means that the master's list of agents would make the next plan better.
	WantsAgents bool
	// WantsOffers means that the dispatcher should take offers even if no driver waits, to see whether Mesos offers an
	// agent at all.
	WantsOffers bool

	mu         sync.Mutex // guards the claims in planning, which WaitOf takes back for a moment
	planning   *planning
	claimIndex func() *claimIndex // built on first use
}

// DriverDecisions is what the dispatcher should do with its offers, in this order: reject, commit the launches, accept,
// decline. Only a plan with a Round launches drivers.
type DriverDecisions struct {
	Accepts  []Accept
	Declines []string // IDs of unused offers
	Rejects  []Reject
	Hold     Hold      // the offers of its agent are not declined
	HeldRoom room.Size // the size of those offers
	// Unclaimed has the accepted drivers that count toward a limit, and for which no claim stands in until they are in
	// the state. Pass them to UncommittedIn.
	Unclaimed []*fsm.Driver

	ReplanAt     time.Time // when to plan again, in log time; zero if only after a change
	More         bool      // the plan has stopped at MaxLaunches, so unused offers are kept for the next round
	NumUnplaced  int       // due drivers that did not fit
	NumBlocked   int       // unplaced drivers that wait for room for executors, for a claim or for a Mesos quota
	NumOverLimit int       // due drivers that a limit holds back
	MinNeed      MinNeed
}

// Reject tells the dispatcher to end a driver that can never be launched.
type Reject struct {
	DriverID string
	Reason   string
}

// planning is the working state of one call to Make. The Plan keeps it, in order to compute allowances and waits.
type planning struct {
	*Snapshot
	out      *Plan
	nowMs    int64 // Now in Unix milliseconds
	hasCache bool  // the caller has passed a Cache; otherwise, Cache is an empty one
	isRound  bool  // the caller has passed a Round; otherwise, Round is an empty one

	// The places in which room can be short.
	ledgers       []*ledger    // one for each agent, by position; each is nil until ledgerAt creates it
	roomIndex     *AmountIndex // see maxRoom
	offers        offerSet
	quotas        []*ledger              // one for each Mesos quota
	accountLimits map[fsm.Account]*limit // see limitOf
	ownerLimits   map[owner][]*limit     // see limitsOf
	firmLimit     *limit                 // the room outside the firm guarantees; nil if no guarantee is firm

	// exclusions has those that have not ended, by the ID of each agent that they cover, with the trials that this plan begins.
	exclusions map[string]fsm.AgentExclusions

	// Who holds what. These are empty until readHoldings is called.
	holdings       []*holding
	borrowers      []*borrower
	heldByQueue    map[string]room.Size // see tally
	anyTasks       bool                 // some holding is a fine-grained task
	newlyPlaced    []*job               // jobs whose placements readHoldings has yet to add to the holdings
	numUnderLimits int                  // how many holdings holdingsUnder has sorted into the limits

	// What earlier searches have learned, to make later ones cheaper.
	scan       scanState
	infeasible map[infeasibleKey]AgentSet // the agents that are too small even after reclaiming

	// The jobs, and what has been decided for them so far.
	guarantees       map[string]guarantee // by queue
	claimants        []*job               // in the order of Plan.Claims
	executorless     map[string]*job      // running jobs without an executor, by Claim.Name
	tentativeJobs    map[string]*job      // the jobs that have a tentative grant, by application
	plannedDrivers   map[string]bool      // queued drivers that have been planned ahead of their place, and that planQueue skips
	firstExecutorMax map[string]room.Size // under a firm guarantee, the most that each job's first executor may take
	agentClaimants   []*job               // the jobs of the last stage that claim room on agents that is not free yet; see isClaimedAlready
	provenAgents     map[string]bool      // the result of agenthealth.ProvenAgents; nil until it is needed
	numJobs          int                  // launched drivers that get their executors from the nodes
	anyContested     bool                 // see limit.contested
	hasOversized     bool                 // a launched driver waits for an executor that fits no known agent
	numLaunched      int                  // drivers that this plan launches
	version          int                  // grows with each launch and claim; see driverClass
	replanMs         int64                // the earliest time passed to replanAt, or 0
	retries          []*fsm.Driver        // retrying drivers that are due and not visited yet, in launch order
	shares           *shares              // nil without fair shares, and before their stage
}

// Make plans for all work in one pass over the jobs.
//
// Invariant: what a job launches or claims is gone for all later jobs. So the order of the calls below is the order of
// precedence.
func Make(s Snapshot) *Plan {
	p := newPlanning(&s)
	running := p.runningJobs()
	p.planGuarantees(running)
	p.scan = scanState{} // each stage has its own searchBudget
	p.planFirstExecutors(running)
	p.scan = scanState{}
	p.chargeTentative() // queued drivers must not count on that room
	p.markContested(running)
	if s.View.Policy().FairShares {
		p.planTurns(running)
	} else {
		p.planQueue()
	}
	p.decideOffers()
	out := p.out
	for i, j := range p.claimants {
		j.rank = i
		j.awaitsOffer = p.shares != nil && j.Satisfied && p.since(cmp.Or(j.freeSinceMs, p.nowMs)) < OfferTTL
		out.Claims = append(out.Claims, j.Claim)
		out.Jobs[j.key()] = j.Claim
		out.WantsAgents = out.WantsAgents || !j.Satisfied
	}
	out.TimeDependent = out.TimeDependent || len(out.Jobs) > 0
	driversWait := out.NumUnplaced+out.NumOverLimit > 0 || p.View.Counts().Waiting+p.View.Counts().Retrying > p.numLaunched
	if p.replanMs > 0 && driversWait {
		out.ReplanAt = time.UnixMilli(p.replanMs)
	}
	out.claimIndex = sync.OnceValue(func() *claimIndex {
		out.mu.Lock()
		defer out.mu.Unlock()
		return p.indexClaims()
	})
	return out
}

// newPlanning reads the offers, grants, quotas and firm guarantees of a snapshot. It fills in s.Cache and s.Round if
// they are nil.
func newPlanning(s *Snapshot) *planning {
	p := &planning{
		Snapshot: s, nowMs: s.Now.UnixMilli(), ledgers: make([]*ledger, len(s.Agents.All)),
		accountLimits: make(map[fsm.Account]*limit), ownerLimits: make(map[owner][]*limit), infeasible: make(map[infeasibleKey]AgentSet),
		guarantees: guaranteesIn(s.View), executorless: make(map[string]*job), plannedDrivers: make(map[string]bool),
		tentativeJobs: make(map[string]*job),
	}
	p.hasCache = s.Cache != nil
	if !p.hasCache {
		s.Cache = new(Cache)
	}
	p.out = &Plan{DriverDecisions: DriverDecisions{MinNeed: noDriver}, Jobs: make(map[string]*Claim), planning: p}
	p.isRound = s.Round != nil
	if !p.isRound {
		s.Round = new(Round)
	}
	p.readExclusions()
	p.readOffers()
	p.readGrants()
	if s.Master.HasQuotas() {
		for i := range s.Master.quotas {
			p.quotas = append(p.quotas, &ledger{quota: &s.Master.quotas[i], fresh: true})
		}
		p.readHoldings() // the free room under a quota is derived from them
	}
	p.readFirmRoom()
	return p
}

// Index returns the log index of the state for which the plan was made.
func (p *Plan) Index() uint64 { return p.planning.View.Index() }

// since returns how long ago a log time in Unix milliseconds was.
func (p *planning) since(ms int64) time.Duration { return time.Duration(p.nowMs-ms) * time.Millisecond }

// replanAt asks for another round no later than at this log time.
func (p *planning) replanAt(ms int64) {
	if p.replanMs == 0 || ms < p.replanMs {
		p.replanMs = ms
	}
}

// HasSameClaims reports whether two plans keep the same room for the same jobs.
func (p *Plan) HasSameClaims(other *Plan) bool {
	return slices.EqualFunc(p.Claims, other.Claims, func(a, b *Claim) bool {
		return a.key() == b.key() && a.Stage == b.Stage && a.Usage == b.Usage && a.Satisfied == b.Satisfied && slices.Equal(a.Rooms, b.Rooms)
	})
}
