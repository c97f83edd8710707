// Package planner decides who gets room: drivers, executors and fine-grained tasks, in cluster and client mode.
// [Make] turns a [Snapshot] into a [Plan]. It is pure. DESIGN.md explains how it works.
package planner

import (
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// Snapshot contains everything that a plan depends on. Times are in log time.
type Snapshot struct {
	Rules
	View     *fsm.View
	Now      time.Time
	WallTime time.Time // the time of day
	Agents   *AgentSnapshot
	Master   *MasterState // optional

	// Driver returns what a driver needs. An error means that it can never be launched. It is nil if the program
	// runs no drivers.
	Driver func(*fsm.Driver) (DriverNeeds, error)
	// App describes a hosted application, or returns nil if this leader does not run it. It is nil if the program
	// hosts none.
	App func(*fsm.App) *App
	// UnreconciledSeq is the Seq of the latest driver that must not be launched yet, nor any earlier one; 0: none.
	UnreconciledSeq uint64

	// PreviousJobs is Jobs of the last plan.
	PreviousJobs map[string]*Claim
	// Uncommitted is as of View.
	Uncommitted Uncommitted
	// ConnectedSince is since when the leader has been in touch with Mesos. Until it also knows the agents, and so has Settled, it
	// moves none of the claims that the log records: those of guarantees, and those for the first executors of launched drivers.
	ConnectedSince time.Time
	AgentsKnown    bool

	// Round is set if the plan is to launch drivers. Otherwise, it only looks at the queued drivers that have a claim or
	// a guarantee, and at those in Turns.
	*Round
	// NextInLine has the room that queued drivers need under their limits, if it is known to be their turn.
	NextInLine map[string]fsm.Usage
	// IgnoreOfferTTL means that free room counts however long ago it was seen.
	IgnoreOfferTTL bool

	// Cache makes a series of plans cheaper. It is optional. With a Cache, Driver must always give the same answer
	// for a driver.
	Cache *Cache
}

// Rules are the settings of a leader.
type Rules struct {
	Role string // of the drivers
	// HoldAfter is how long a queued driver waits before it claims room; 0: it never does. HoldFor is the least time
	// for which a job waits for later work to end.
	HoldAfter, HoldFor time.Duration
	// PreemptAfter is how long a job waits before executors are preempted for it, and PreemptGrace how long those
	// then have to decommission.
	PreemptAfter, PreemptGrace time.Duration
	// LendsToPlainDrivers is what placement.Decide promises: for HoldAfter, the room for a first executor is only kept
	// from drivers that need executors too.
	LendsToPlainDrivers bool
}

// Round is what the dispatcher has for launching drivers.
type Round struct {
	Offers      []mesos.Offer // in the order of arrival
	MaxLaunches int           // 0: no limit
	Hold        Hold          // of the last round
	// RotateHolds is for callers that cannot tell how old their work is. An agent is then also held for a driver
	// that would fit once all our work there has ended. Such holds rotate among the drivers and agents.
	RotateHolds bool
}

// Need is what one launch needs.
type Need struct {
	room.Size
	OfferScope
	Constraints mesosutil.Constraints
	Ports       []uint64
	// Predicate checks any further requirements, and is optional. The agent's free resources are nil if they don't count.
	Predicate func(a *Agent, free []mesos.Resource) bool
	// EquivalenceKey is equal for needs that the same agents can satisfy. Only those of drivers and their executors have one.
	EquivalenceKey string
}

func (n *Need) isMet(a *Agent, free []mesos.Resource) bool {
	return n.Predicate == nil || n.Predicate(a, free)
}

// DriverNeeds is what a driver needs.
type DriverNeeds struct {
	Driver Need
	// Executor is the smallest executor of a driver that gets its executors from the nodes, and otherwise nil.
	Executor *Need
}

// App describes an application.
type App struct {
	OfferScope
	// Executor returns the smallest executor of a profile, and whether it takes all free cores of its agent. In
	// fine-grained mode, the profile is nil and the size excludes tasks.
	Executor          func(*fsm.ProfileTotal) (n Need, elastic bool)
	MaxCores, MaxGPUs int64 // 0: no limit
	// Refused means that Mesos has refused its subscription, so it cannot launch the executors that it has asked for.
	Refused bool

	// Only for fine-grained mode.
	Task     room.Size
	HasTasks bool // some are waiting
}

// describe returns what is known of an application, or nil. Without a description, its driver's submission counts.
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

// taskOf returns the task of the driver's attempt to which an application belongs, or "" in client mode.
func taskOf(v *fsm.View, a *fsm.App) string {
	if a.Owner == nil && a.Hosted() { // some member still runs an earlier release
		if _, attempt := v.DriverOfFramework(a.Framework.ID); attempt != nil {
			return attempt.TaskID
		}
	}
	return a.Owner.GetTaskId()
}

func driverOf(v *fsm.View, a *fsm.App) string { return fsm.DriverOfTask(taskOf(v, a)) }

// RoleOf returns a Mesos role as an Audience has it.
func (r *Rules) RoleOf(name string) string {
	if name == r.Role {
		return ""
	}
	return name
}
