package placement

import (
	"fmt"
	"strconv"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/driverplan"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
)

// Need is what a driver needs from an agent. Shape is equal for needs that the
// same agents can satisfy.
type Need struct {
	launch.Requirements
	Shape string
	// Executor is the smallest executor of a driver that gets its executors from the nodes. Such a driver
	// is launched only if there is room for this as well. It is nil for other drivers.
	Executor *Need
	// Role is the Mesos role of an Executor, unless it is that of the drivers.
	Role string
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

// agentNeed converts n, without its executor, to the type from which package driverplan explains a wait.
func (n *Need) agentNeed() driverplan.Need {
	return driverplan.Need{Requirements: &n.Requirements, Shape: n.Shape}
}

// driverNeeds converts n and its executor to the planner's type.
func (n *Need) driverNeeds() planner.DriverNeeds {
	out := planner.DriverNeeds{Driver: n.agentNeed().ForPlanner("")}
	if e := n.Executor; e != nil {
		out.Executor = new(e.agentNeed().ForPlanner(e.Role))
	}
	return out
}

// plannerNeeds adapts Situation.Need to planner.Snapshot.Driver. With a nil function, drivers need nothing.
func plannerNeeds(need func(*fsm.Driver) (*Need, error)) func(*fsm.Driver) (planner.DriverNeeds, error) {
	if need == nil {
		return func(*fsm.Driver) (planner.DriverNeeds, error) { return planner.DriverNeeds{}, nil }
	}
	return func(d *fsm.Driver) (planner.DriverNeeds, error) {
		n, err := need(d)
		if err != nil {
			return planner.DriverNeeds{}, err
		}
		return n.driverNeeds(), nil
	}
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

// Room returns what the driver d, whose need is n, takes under its limits together with its first executor.
func (n *Need) Room(d *fsm.Driver) fsm.Usage {
	if n.Executor == nil {
		return d.Usage()
	}
	return d.UsageWith(n.Executor.CPUs, int64(n.Executor.MemMiB))
}

// TooLarge explains why a limit could never hold the driver d, whose need is n, or returns "". A driver that could
// never get an executor is not launched, because it would keep its part of the limit for ever.
func (n *Need) TooLarge(v *fsm.View, d *fsm.Driver) string {
	return driverplan.TooLarge(v, d, n.Room(d))
}
