package placement

import (
	"slices"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/driverplan"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/state/claim"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// OffersCountFor is how long a declined offer still counts as room for executors. Mesos offers agents to several
// frameworks in turn, so the leader may never hold the offers of all of them at once. While Plan.Reserved is not zero,
// revive offers more often than this.
const OffersCountFor = planner.OfferTTL

// Claims is an opaque list of the room that is kept for waiting jobs.
type Claims = claim.List

// Cache keeps what decisions have learned about the drivers, so that the next decision only reads the drivers that have
// changed. It never changes a plan. The zero value is ready for use, and it is safe for concurrent use.
type Cache struct {
	plans     planner.Cache
	queue     driverplan.Queue
	explainer lastExplainer
}

// Situation contains everything that a decision depends on.
type Situation struct {
	View   *fsm.View
	Offers []mesos.Offer // held by the leader, in the order of arrival
	Now    time.Time     // the log time
	// Need returns what a driver needs. An error means that the driver can never
	// be launched.
	Need func(*fsm.Driver) (*Need, error)
	// MaxLaunches limits one plan, because a plan becomes one log entry; 0: no
	// limit.
	MaxLaunches int
	// Unreconciled is the Seq of the latest driver that must not be launched yet, nor any
	// earlier one, because they may already run; 0: none.
	Unreconciled uint64

	// Clock is the time of day, while Now is the log time. It defaults to Now; see also Hold.
	Clock time.Time
	// Claims are those of the last plan.
	Claims Claims
	// Roles is optional. Without it, Mesos' quotas are ignored, and so is the room for executors of other roles.
	Roles *Roles

	// Hold is the hold of the last plan. A driver may claim room once it has been due for HoldAfter; 0 disables
	// this. HoldFor is the minimum time for which it then waits for a later task to end.
	Hold      Hold
	HoldAfter time.Duration
	HoldFor   time.Duration

	// Agents returns the agents that the leader knows, with or without an offer; see Agents.Known. It is
	// called at most once. If it is nil, only the offers count.
	Agents func() *Known
	// Cache makes a series of decisions on a long queue cheaper. It is optional. With a Cache, Need must always return
	// the same result for a driver.
	Cache *Cache
}

// Plan is what the leader should do, in this order: reject, commit the launches,
// accept, decline.
type Plan struct {
	Accepts  []Accept
	Declines []string // ids of unused offers
	Rejects  []Reject
	// Wake is when the next waiting driver becomes due; zero: none.
	Wake time.Time
	// Unplaced is the number of due drivers that did not fit.
	Unplaced int
	// OverQuota is the number of due drivers that wait for others of their queue or user to end.
	OverQuota int
	// Reserved is how many of Unplaced wait for room for executors, for a claim or for a Mesos quota.
	Reserved int
	// Claims are an input for the next decision.
	Claims Claims
	// Turns has the queued drivers that have a claim, by the account in which they lack room. The zero Account stands
	// for Mesos.
	Turns map[fsm.Account]*fsm.Driver
	// More reports that the next plan may place further drivers on the same offers: this one ended at
	// MaxLaunches.
	More bool
	// Least is a lower bound for what the remaining drivers need, except those that are retried later. Use Least.With
	// to add the drivers that arrive afterwards.
	Least Least
	// Hold is an input for the next decision, together with the offers of the
	// held agent, which are not declined.
	Hold Hold
}

// Accept is how the offers of one agent are used: they are accepted together, for these launches.
type Accept struct {
	AgentID   string
	Host      string
	OfferIDs  []string
	Launches  []Launch
	remaining []mesos.Resource // what the launches leave of the offers; see Agents.Used
}

// Launch is one attempt to launch.
type Launch struct {
	Driver    *fsm.Driver
	Resources []mesos.Resource // taken from the offers, with their roles and reservations
}

// Reject ends a driver that can never be launched.
type Reject struct {
	DriverID string
	Reason   string
}

// Decide places the drivers that are due on the offers. It is pure: no clock, no
// I/O, no state of its own.
//
// Drivers are placed in the order of the queue: by priority, then by acceptance;
// a driver whose retry is due keeps its original position. Each driver gets the
// first agent with room. If a driver does not fit, those behind it can still be
// placed, but not in room that it has claimed: see docs/sharing.md. Agents are indexed by
// their attributes and amounts, so each different need costs about one step per 64 agents.
// With a Cache, a driver that is like an earlier one without room is only counted.
//
// Quotas come first: the drivers that they hold back are checked once for each group of equal ones. A driver
// with Need.Executor must also leave room for executors. Decide obeys the committed claims of guarantees, but makes none.
func Decide(s Situation) Plan {
	snapshot := s.snapshot(s.known())
	snapshot.Round = &planner.Round{
		Offers: s.Offers, MaxLaunches: s.MaxLaunches, Hold: planner.Hold(s.Hold), RotateHolds: s.Clock.IsZero() && s.Roles == nil,
	}
	p := planner.Make(snapshot)
	out := Plan{
		Declines: p.Declines, Wake: p.ReplanAt, Unplaced: p.NumUnplaced, OverQuota: p.NumOverLimit, Reserved: p.NumBlocked,
		More: p.More, Least: Least{p.MinNeed}, Hold: Hold(p.Hold),
	}
	for i := range p.Accepts {
		out.Accepts = append(out.Accepts, s.accept(&p.Accepts[i]))
	}
	for _, r := range p.Rejects {
		out.Rejects = append(out.Rejects, Reject(r))
	}
	if len(p.Jobs) > 0 {
		out.Claims = claim.ListOf(p.Jobs)
	}
	for _, c := range p.Claims {
		if c.Stage != planner.StageQueued {
			continue
		}
		if out.Turns == nil {
			out.Turns = make(map[fsm.Account]*fsm.Driver)
		}
		out.Turns[c.LimitedBy], _ = s.View.Driver(c.Driver)
	}
	return out
}

// known returns the snapshot from s.Agents, or an empty one.
func (s *Situation) known() *Known {
	if s.Agents != nil {
		if k := s.Agents(); k != nil && k.agents != nil {
			return k
		}
	}
	return new(Agents).Known()
}

// snapshot converts the situation to the planner's input. It adds to the known agents what s.Offers and s.Roles say
// about them, without modifying known.
func (s *Situation) snapshot(known *Known) planner.Snapshot {
	out := planner.Snapshot{
		Rules: planner.Rules{HoldAfter: s.HoldAfter, HoldFor: s.HoldFor, LendsToPlainDrivers: true},
		View:  s.View, Now: s.Now, WallTime: s.Clock,
		Agents: known.agents.AgentSnapshot, Driver: plannerNeeds(s.Need), UnreconciledSeq: s.Unreconciled,
		PreviousJobs: claim.In(s.Claims),
	}
	if out.WallTime.IsZero() {
		out.WallTime = s.Now
	}
	if s.Cache != nil {
		out.Cache = &s.Cache.plans
	}
	// The caller need not have recorded the offers. Copying the agents is only necessary if an offer is from an agent
	// that has not been seen, or shows that its maintenance is over.
	changesAgent := func(o mesos.Offer) bool {
		i, found := out.Agents.Position(o.AgentID.Value)
		return !found || !out.Agents.All[i].Seen || (out.Agents.All[i].Maintenance != nil && o.Unavailability == nil)
	}
	if slices.ContainsFunc(s.Offers, changesAgent) {
		agents := out.Agents.Tracker()
		agents.ObserveOffers(planner.OfferScope{}, s.Offers, s.Now)
		out.Agents = agents.Snapshot()
	}
	if s.Roles != nil && s.Roles.master != nil {
		out.Role, out.Master = s.Roles.driverRole, s.Roles.master
		agents := out.Agents.Tracker()
		if agents.ObserveMaster(out.Master, &out, s.Now.Add(OffersCountFor)) {
			out.Agents = agents.Snapshot()
		}
	}
	return out
}

// accept converts an accept of the planner, which names only the drivers, by taking each driver's resources from the
// offers.
func (s *Situation) accept(a *planner.Accept) Accept {
	out := Accept{AgentID: a.AgentID, Host: a.Host, OfferIDs: a.OfferIDs, remaining: a.Resources}
	for _, d := range a.Drivers {
		n, _ := s.Need(d) // the planner has just called it without an error
		if rest, used, fits := n.Carve(out.remaining, mesosutil.ReservedFirst); fits {
			out.remaining = rest
			out.Launches = append(out.Launches, Launch{d, used})
		}
	}
	return out
}

// Hold is the agent whose offers the leader keeps while a driver's claim there is not met. Other frameworks know
// nothing of claims, and would otherwise take whatever becomes free.
//
// It ends after Situation.HoldFor at the latest, and the other frameworks then get the offers for as long.
//
// A Situation without Clock and Roles does not tell for certain which tasks are long-running. An agent is then also
// held if the driver would fit once all our tasks there have ended. Such holds rotate among the drivers and agents.
type Hold struct {
	DriverID string
	AgentID  string
	Until    time.Time
}

// Least is a lower bound for what any waiting driver needs. With it, a full
// cluster doesn't have to search its whole queue for each offer. The zero value
// is always valid.
type Least struct{ need planner.MinNeed }

// With returns the bound after adding a driver.
func (l Least) With(d *fsm.Driver) Least { return Least{l.need.With(d)} }

// FitsNowhere reports whether no agent offers this much.
func (l Least) FitsNowhere(offers []mesos.Offer) bool { return l.need.FitsNowhere(offers) }
