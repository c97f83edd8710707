// Package driverplan connects the planner with submissions. It converts what drivers need to the planner's types, and
// explains why they wait: Agents says what each agent lacks, DescribeLimitWait and DescribeAgentWait describe a planner.Wait, and Queue
// counts the drivers that are ahead. The dispatcher's leader and package placement share it. It is pure.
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
	Shape string // equal for needs that the same agents can satisfy; see planner.Need.EquivalenceKey
}

// sizeOf converts amounts to the planner's type.
func sizeOf(a launch.Amounts) room.Size { return room.Of(a.CPUs, a.MemMiB, a.GPUs) }

// ForPlanner converts the need to the planner's type, for a framework with this Mesos role. "" is the role of the drivers.
// Requirements that the planner has no index for become its Predicate.
func (n Need) ForPlanner(role string) planner.Need {
	out := planner.Need{
		Size: sizeOf(n.Amounts()), OfferScope: planner.OfferScope{Role: role}, Constraints: n.Constraints, Ports: n.Ports,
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
