// Package driverplan connects the planner with submissions: it describes what drivers need, and puts their waits into
// words. It is pure.
package driverplan

import (
	"slices"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
)

// Need is what a driver or its executor requires of an agent.
type Need struct {
	*launch.Requirements
	Shape string // see planner.Need
}

func sizeOf(a launch.Amounts) room.Size { return room.Of(a.CPUs, a.MemMiB, a.GPUs) }

// In returns the need as the planner takes it, for a framework with this role.
func (n Need) In(role string) planner.Need {
	out := planner.Need{
		Size: sizeOf(n.Amounts()), OfferScope: planner.OfferScope{Role: role}, Constraints: n.Constraints, Ports: n.Ports, EquivalenceKey: n.Shape,
	}
	if others := n.Others(); len(others) > 0 {
		out.Predicate = func(a *planner.Agent, free []mesos.Resource) bool {
			fails := func(r launch.Requirement) bool { return (free != nil || !r.Passing) && !r.Met(forLaunch(a, free)) }
			return !slices.ContainsFunc(others, fails)
		}
	}
	return out
}

func forLaunch(a *planner.Agent, free []mesos.Resource) *launch.Agent {
	out := &launch.Agent{Host: a.Host, Attributes: a.Attributes}
	out.SetFree(free)
	return out
}
