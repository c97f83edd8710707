// Package driverplan connects the planner with submissions. It converts what drivers need to the planner's types, and
// explains why they wait: Agents says what each agent lacks, DescribeLimitWait and DescribeAgentWait describe a planner.Wait, and Queue
// counts the drivers that are ahead. It is pure.
package driverplan

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// Need is what a driver needs from an agent. Shape is equal for needs that the
// same agents can satisfy.
type Need struct {
	launch.Requirements
	Shape string
	// FirstExecutor is the smallest executor of a driver that gets its executors from this Mesos, and otherwise nil.
	FirstExecutor *Need
	// Executor is FirstExecutor if the driver is launched only when there is room for that as well, and otherwise nil.
	Executor *Need
	// Role is the Mesos role of an executor, unless it is that of the drivers. AcceptsGPUs means that it is offered agents with GPUs.
	Role        string
	AcceptsGPUs bool
}

// Key returns a text that is equal for drivers that have the same needs, also for their executors.
func (n *Need) Key() string {
	e := n.FirstExecutor
	if e == nil {
		return n.Shape
	}
	return strings.Join([]string{n.Shape, e.Shape, e.Role, strconv.FormatBool(e.AcceptsGPUs), strconv.FormatBool(n.Executor != nil)}, "\x00")
}

// NewNeed returns the need with these requirements, and computes its Shape.
func NewNeed(r launch.Requirements) *Need {
	shape := make([]byte, 0, 32) // built for every submission, so avoid fmt in the common case
	for _, amount := range []float64{r.CPUs, r.MemMiB, r.GPUs} {
		shape = append(strconv.AppendFloat(shape, amount, 'g', -1, 64), ' ')
	}
	if len(r.Ports)+len(r.Constraints) > 0 {
		shape = fmt.Append(shape, r.Ports, r.Constraints)
	}
	return &Need{Requirements: r, Shape: string(shape)}
}

// NeedOf returns the need of a submission. An error means that it can never be
// launched.
func NeedOf(d *launch.Description) (*Need, error) {
	r, err := d.Requirements()
	if err != nil {
		return nil, err
	}
	return NewNeed(r), nil
}

// ForPlanner converts the need of a driver, and that of its Executor if it has one, to the planner's type.
func (n *Need) ForPlanner() planner.DriverNeeds {
	out := planner.DriverNeeds{Driver: n.plannerNeed()}
	if n.Executor != nil {
		out.Executor = new(n.Executor.plannerNeed())
	}
	return out
}

// sizeOf converts amounts to the planner's type.
func sizeOf(a launch.Amounts) room.Size { return room.Of(a.CPUs, a.MemMiB, a.GPUs) }

// plannerNeed converts n, without its executor. Requirements that the planner has no index for become its Predicate.
func (n *Need) plannerNeed() planner.Need {
	out := planner.Need{
		Size: sizeOf(n.Amounts()), OfferScope: planner.OfferScope{Role: n.Role}, Constraints: n.Constraints, Ports: n.Ports,
		EquivalenceKey: n.Shape,
	}
	if others := n.Others(); len(others) > 0 {
		out.Predicate = func(a *planner.Agent, free []mesos.Resource) bool {
			// If free is nil, the free resources don't count, so a requirement that other tasks can block is taken as
			// met.
			fails := func(r launch.Requirement) bool { return (free != nil || !r.Passing) && !r.Met(launchAgent(a, free)) }
			return !slices.ContainsFunc(others, fails)
		}
	}
	return out
}

// launchAgent returns an agent with these free resources in the form that a launch.Requirement checks.
func launchAgent(a *planner.Agent, free []mesos.Resource) *launch.Agent {
	out := &launch.Agent{Host: a.Host, Attributes: a.Attributes}
	out.SetFree(free)
	return out
}
