package launch

import (
	"fmt"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// Requirements are what a driver needs from an agent. CONTRIBUTING.md shows how to add one.
type Requirements struct {
	CPUs        float64
	MemMiB      float64 // heap plus overhead
	GPUs        float64
	Ports       []uint64
	Constraints mesosutil.Constraints
}

// Requirements returns what the driver needs. This is cheap unless there are constraints or port mappings, which must
// be parsed, so keep the result if a driver waits for many offers. The error is an *InvalidError, and occurs only for a
// description that Describe has not created.
func (d *Description) Requirements() (Requirements, error) {
	constraints, err := mesosutil.ParseConstraints(d.Constraints)
	if err != nil {
		return Requirements{}, asInvalid(err, KeyConstraints)
	}
	ports := d.Ports
	if d.Property(mesosutil.DockerPortMapsKey) != "" {
		c, err := mesosutil.ParseContainer(d.Conf().Lookup)
		if err != nil {
			return Requirements{}, asInvalid(err, "")
		}
		ports = spark.WithHostPorts(ports, c)
	}
	return Requirements{
		CPUs:        d.Cores,
		MemMiB:      float64(d.MemoryMiB + d.OverheadMiB),
		GPUs:        float64(d.GPUs),
		Ports:       ports,
		Constraints: constraints,
	}, nil
}

// Agent describes what an agent can offer to drivers.
type Agent struct {
	Host       string
	Attributes []mesos.Attribute
	Resources  []mesos.Resource // those that are free
	Free       Amounts          // the sums of Resources; SetFree keeps both consistent
}

// SetFree replaces the free resources.
func (a *Agent) SetFree(resources []mesos.Resource) {
	a.Resources, a.Free = resources, AmountsIn(resources)
}

// Requirement is a condition that an agent must meet to run a driver.
type Requirement struct {
	Rule  string // the requirement's name in the HTTP API
	Needs string // what the agent must have, for users: "rack:a", "2 cpus free"
	// Passing means that failing this requirement is temporary: an agent may meet it once other tasks
	// have ended.
	Passing bool
	// Met reports whether an agent meets the requirement.
	Met func(*Agent) bool
	// Amounts is what must be free, if that is all that Met checks.
	Amounts Amounts
}

// List returns the requirements in the order in which they are explained: the constraints, the amounts, and
// the Others.
func (r Requirements) List() []Requirement {
	var list []Requirement
	for _, c := range r.Constraints {
		one := mesosutil.Constraints{c}
		list = append(list, Requirement{
			Rule: "constraint", Needs: strings.TrimSuffix(one.String(), ":"),
			Met: func(a *Agent) bool { return one.Match(a.Attributes) },
		})
	}
	addAmount := func(rule, needs string, wanted Amounts) {
		if wanted != (Amounts{}) {
			list = append(list, Requirement{
				Rule: rule, Needs: needs + " free", Passing: true, Amounts: wanted,
				Met: func(a *Agent) bool { return a.Free.Hold(wanted) },
			})
		}
	}
	addAmount("gpus", wording.Count(r.GPUs, "gpu"), Amounts{GPUs: r.GPUs})
	addAmount("cpus", wording.Count(r.CPUs, "cpu"), Amounts{CPUs: r.CPUs})
	addAmount("mem", wording.Memory(r.MemMiB), Amounts{MemMiB: r.MemMiB})
	return append(list, r.Others()...)
}

// Others returns the requirements besides constraints and amounts. Placement has no index for them, and checks
// them on each agent that meets the rest.
func (r Requirements) Others() (list []Requirement) {
	if ports := r.Ports; len(ports) > 0 {
		list = append(list, Requirement{
			Rule: "ports", Needs: "the ports " + strings.Trim(fmt.Sprint(ports), "[]") + " free", Passing: true,
			Met: func(a *Agent) bool { return hasPorts(ports, a.Resources) },
		})
	}
	return list
}

// Amounts returns the scalar resources that the driver needs.
func (r Requirements) Amounts() Amounts { return Amounts{r.CPUs, r.MemMiB, r.GPUs} }

// hasPorts reports whether all the ports are among the resources, in any role.
func hasPorts(ports []uint64, resources []mesos.Resource) bool {
	ranges := make([]mesos.Value_Range, 0, 8) // on the stack, because this runs for many agents
	for i := range resources {
		if r := &resources[i]; r.Ranges != nil && r.Name == mesosutil.PortsResource {
			ranges = append(ranges, r.Ranges.Range...)
		}
	}
	return mesosutil.CheckPorts(ports, ranges)
}

// Fit reports whether the resources are sufficient. The caller matches the
// attributes (Constraints), because they stay the same while several drivers
// share an offer.
func (r Requirements) Fit(resources []mesos.Resource) bool {
	return AmountsIn(resources).Hold(r.Amounts()) && hasPorts(r.Ports, resources)
}

// Carve takes the required resources from an offer: cpus, then mem, gpus and
// ports, each with its role and reservation. If they do not Fit, it takes
// nothing and returns ok = false.
func (r Requirements) Carve(resources []mesos.Resource, order mesosutil.PartitionOrder) (remaining, used []mesos.Resource, ok bool) {
	if !r.Fit(resources) {
		return resources, nil, false
	}
	remaining = resources
	for _, want := range []struct {
		name   string
		amount float64
	}{{"cpus", r.CPUs}, {"mem", r.MemMiB}, {"gpus", r.GPUs}} {
		var taken []mesos.Resource
		remaining, taken = mesosutil.PartitionResources(remaining, want.name, want.amount, order)
		used = append(used, taken...)
	}
	rest, ports, err := mesosutil.PartitionPortResources(r.Ports, remaining)
	if err != nil {
		return resources, nil, false
	}
	return rest, append(used, ports...), true
}

// Amounts are quantities of the scalar resources. The planner indexes them, so that it need not
// compare every driver with every agent.
type Amounts struct{ CPUs, MemMiB, GPUs float64 }

// epsilon absorbs rounding errors in comparisons. It is half of a thousandth, the unit in which Mesos counts resources.
const epsilon = 0.0005

// AmountsIn sums up resources over all roles and reservations.
func AmountsIn(r []mesos.Resource) Amounts {
	return Amounts{mesosutil.ScalarSum(r, "cpus"), mesosutil.ScalarSum(r, "mem"), mesosutil.ScalarSum(r, "gpus")}
}

// Hold reports whether a has at least the wanted amount of each resource.
func (a Amounts) Hold(wanted Amounts) bool {
	return wanted.CPUs <= a.CPUs+epsilon && wanted.MemMiB <= a.MemMiB+epsilon && wanted.GPUs <= a.GPUs+epsilon
}
