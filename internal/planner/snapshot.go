// Package planner decides who gets room: drivers, executors and fine-grained tasks, in cluster and client mode.
// [Make] turns a [Snapshot] into a [Plan]. It is a pure function, which reads no clock and does no I/O. Package board
// runs it on the leader. DESIGN.md explains how it works.
package planner

import (
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// Snapshot contains everything that a plan depends on. Times are in log time, except for WallTime. View and Agents
// must be as of the same log entry.
type Snapshot struct {
	Rules
	View     *fsm.View
	Now      time.Time
	WallTime time.Time // the time of day
	Agents   *AgentSnapshot
	Master   *MasterState // optional

	// Driver returns what a driver needs. An error means that the driver can never be launched. Driver is nil if the
	// program runs no drivers.
	Driver func(*fsm.Driver) (DriverNeeds, error)
	// App describes a hosted application, or returns nil if this leader does not run it. App is nil if the program
	// hosts no applications.
	App func(*fsm.App) *App
	// UnreconciledSeq holds back the drivers whose Seq is at most this, until Mesos has reported its tasks. It is 0 if
	// all drivers may be launched.
	UnreconciledSeq uint64
	// UnknownTasks means that tasks which a pause has spared may be running; see fsm.Driver.WaitsForUnknownTasks.
	UnknownTasks bool

	// PreviousJobs is Plan.Jobs of the last plan. It is how claims keep their agents and their timers.
	PreviousJobs map[string]*Claim
	// LastHeld is that of the last plan.
	LastHeld LastHeld
	// Uncommitted has the launches that are decided, but not in View.
	Uncommitted Uncommitted
	// ConnectedSince is since when the leader has been in touch with Mesos.
	ConnectedSince time.Time
	// AgentsKnown means that the leader has had the chance to learn of all agents. Until then, a plan moves none of the
	// claims that the log records: those of guarantees, and those for the first executors of launched drivers.
	AgentsKnown bool

	// Round is set if the plan is to launch drivers. Otherwise, the plan only looks at the queued drivers that have a
	// claim or a guarantee, unless shares are fair or a limit is contested; see planTurns and planQueue.
	*Round
	// IgnoreOfferTTL means that free room counts however long ago it was seen.
	IgnoreOfferTTL bool

	// Cache makes a series of plans cheaper. It is optional. With a Cache, Driver must always return the same result
	// for a driver.
	Cache *Cache
}

// Rules are the settings of a leader that affect its plans.
type Rules struct {
	Role string // the Mesos role of the drivers
	// HoldAfter is how long a queued driver waits before it claims room; with 0, it never does. HoldFor is the minimum
	// time for which a job waits for later work to end (see maxRecentAge), and the duration of an offer hold.
	HoldAfter, HoldFor time.Duration
	// PreemptAfter is how long a job waits before executors are preempted for it, and PreemptGrace how long those
	// executors then have to decommission.
	PreemptAfter, PreemptGrace time.Duration
}

// Round is the input that lets a plan launch drivers.
type Round struct {
	Offers      []mesos.Offer // those that the dispatcher holds, in the order of arrival
	MaxLaunches int           // the maximum number of drivers to launch; 0 for no limit
	Hold        Hold          // the offer hold that the last round has returned
}

// Need is what one launch requires of an agent.
type Need struct {
	room.Size
	OfferScope
	Constraints mesosutil.Constraints
	Ports       []uint64
	// Predicate checks any further requirements, such as custom resources, and is optional. free is nil if the question
	// is whether the agent could ever run the launch, or if the agent has made no offer.
	Predicate func(a *Agent, free []mesos.Resource) bool
	// EquivalenceKey is equal for needs that the same agents can satisfy, so that results can be cached. Only the needs
	// of drivers and of their first executors have one.
	EquivalenceKey string
}

// isMet reports whether an agent passes the need's Predicate, if there is one.
func (n *Need) isMet(a *Agent, free []mesos.Resource) bool {
	return n.Predicate == nil || n.Predicate(a, free)
}

// DriverNeeds is what a driver needs in order to run.
type DriverNeeds struct {
	Driver Need
	// Executor is the smallest executor of a driver that gets its executors from the nodes, and otherwise nil.
	Executor *Need
}

// App describes a hosted application, as far as the replicated state does not.
type App struct {
	OfferScope
	// Executor returns the smallest executor of a profile, and whether it is elastic, which means that it takes all
	// free cores of its agent. In fine-grained mode, the profile is nil and the size excludes tasks.
	Executor          func(*fsm.ProfileTotal) (n Need, elastic bool)
	MaxCores, MaxGPUs int64 // over all its executors; 0 for no limit
	// Refused means that Mesos has refused its subscription, so it cannot launch the executors that it has asked for.
	Refused bool

	// Only for fine-grained mode.
	Task     room.Size // the size of one task
	HasTasks bool      // tasks are waiting to be launched
}

// describe returns the description of an application, or nil if there is none. If this leader does not run the
// application, the submission of its driver stands in.
func (s *Snapshot) describe(a *fsm.App) *App {
	if s.App != nil {
		if app := s.App(a); app != nil {
			return app
		}
	}
	if d, found := s.View.Driver(driverOf(s.View, a)); found && s.Driver != nil {
		if n, err := s.Driver(d); err == nil && n.Executor != nil {
			return &App{OfferScope: n.Executor.OfferScope, Executor: func(*fsm.ProfileTotal) (Need, bool) { return *n.Executor, false }}
		}
	}
	return nil
}

// taskOf returns the task ID of the driver's attempt to which an application belongs, or "" in client mode.
func taskOf(v *fsm.View, a *fsm.App) string {
	if a.Owner == nil && a.Hosted() { // applications that were registered before command set 7 have no Owner
		if _, attempt := v.DriverOfFramework(a.Framework.ID); attempt != nil {
			return attempt.TaskID
		}
	}
	return a.Owner.GetTaskId()
}

// driverOf returns the ID of the driver to which an application belongs, or "" in client mode.
func driverOf(v *fsm.View, a *fsm.App) string { return fsm.DriverOfTask(taskOf(v, a)) }

// RoleOf converts the name of a Mesos role to the form that OfferScope uses, in which the drivers' role is empty.
func (r *Rules) RoleOf(name string) string {
	if name == r.Role {
		return ""
	}
	return name
}
