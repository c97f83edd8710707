package backend

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file hands out GPUs and ports to fine-grained tasks. Unlike cores and memory, they are not interchangeable
// amounts: only one task on an agent can have GPUs, and a task may ask for particular ports.

// limitGPUs sets how many more GPUs the application's tasks may take, in total and on each usable agent.
//
// All tasks on an agent share a container. When one of them ends, Mesos takes back any of the container's GPUs, not
// necessarily that task's, so only one task at a time can have some. The Docker containerizer cannot add GPUs to a
// running container at all.
func (f *finePolicy) limitGPUs(plan *finePlan) {
	gpusLeft := f.fine.settings.MaxGPUs
	if gpusLeft <= 0 || f.fine.settings.usesDocker() {
		return
	}
	hasGPUTask := make(map[string]bool)
	for e := range liveOf(f.fine.cfg.State.View(), f.fine.cfg.AppID) {
		if e.GPUs > 0 {
			gpusLeft -= e.GPUs
			hasGPUTask[e.AgentID] = true
		}
	}
	plan.gpusLeft = int(max(gpusLeft, 0))
	for _, ao := range plan.usable {
		if !hasGPUTask[ao.agentID] {
			ao.gpus = int(mesosutil.ScalarSum(ao.left, mesosGPU))
		}
	}
}

// usesDocker reports whether executors run in the Docker containerizer.
func (s *Settings) usesDocker() bool {
	return s.container.Info().GetType() == mesos.ContainerInfo_DOCKER
}

// deviceProblem returns why a task cannot have its GPUs and ports on any agent, or "".
func (p *finePlan) deviceProblem(settings *Settings, t TaskDescription) string {
	switch {
	case t.GPUs == 0 && len(t.Ports) == 0:
	case t.GPUs < 0:
		return "its number of GPUs must not be negative"
	case t.GPUs > 0 && settings.usesDocker():
		return "the Docker containerizer cannot give GPUs to a task; set " + sparkconf.Containerizer.Name + "=mesos"
	case t.GPUs > p.gpusLeft:
		return fmt.Sprintf("it needs %d GPUs, but %s=%d leaves only %d; raise that limit",
			t.GPUs, sparkconf.MaxGPUs.Name, settings.MaxGPUs, p.gpusLeft)
	case len(t.Ports) > commandset.MaxTaskPorts:
		return fmt.Sprintf("it asks for more than %d ports", commandset.MaxTaskPorts)
	}
	return ""
}

// freePorts returns the ports that are left for tasks, in ascending order. It leaves out those of an executor that has
// yet to be started.
func (ao *agentOffers) freePorts(settings *Settings) []mesos.Value_Range {
	left := ao.left
	if ao.lacksExecutor() {
		left, _, _ = mesosutil.PartitionPortResources(settings.Ports, left) // classifyOffers has checked that they are offered
	}
	return slices.SortedFunc(slices.Values(mesosutil.RangeValues(left, mesosutil.PortsResource)), func(a, b mesos.Value_Range) int {
		return cmp.Compare(a.Begin, b.Begin)
	})
}

// reservePorts keeps ports that a task asks for by number from being chosen for a task that accepts any port.
func (ao *agentOffers) reservePorts(ports []int) {
	if ao.namedPorts == nil {
		ao.namedPorts = make(map[int]bool)
	}
	for _, port := range ports {
		ao.namedPorts[port] = true
	}
}

// takePorts removes ports from what is left, and returns them as resources. They must come from choosePorts, which
// ensures that they are free.
func (ao *agentOffers) takePorts(ports []uint32) (taken []mesos.Resource) {
	wanted := make([]uint64, len(ports))
	for i, port := range ports {
		wanted[i] = uint64(port)
	}
	ao.left, taken, _ = mesosutil.PartitionPortResources(wanted, ao.left)
	return taken
}

// choosePorts returns the ports for a task, in ascending order, or nil if it cannot have all that it wants. Each 0 in
// wanted stands for the lowest free port that is not in avoid. Any other port must be free, and may be wanted only
// once.
func choosePorts(wanted []int, free []mesos.Value_Range, avoid map[int]bool) (chosen []uint32) {
	for _, port := range wanted {
		if port == 0 {
			continue
		}
		inRange := port > 0 && port <= math.MaxUint16
		if !inRange || slices.Contains(chosen, uint32(port)) || !mesosutil.CheckPorts([]uint64{uint64(port)}, free) {
			return nil
		}
		chosen = append(chosen, uint32(port))
	}
	for _, r := range free {
		for port := max(r.Begin, 1); port <= min(r.End, math.MaxUint16) && len(chosen) < len(wanted); port++ {
			if !slices.Contains(chosen, uint32(port)) && !avoid[int(port)] {
				chosen = append(chosen, uint32(port))
			}
		}
	}
	if len(chosen) < len(wanted) {
		return nil
	}
	slices.Sort(chosen)
	return chosen
}

// portsText formats port ranges for WorkerOffer.Ports, as in 31000-31009,31020-32000.
func portsText(ranges []mesos.Value_Range) string {
	var text []byte
	for i, r := range ranges {
		if i > 0 {
			text = append(text, ',')
		}
		text = strconv.AppendUint(text, r.Begin, 10)
		text = strconv.AppendUint(append(text, '-'), r.End, 10)
	}
	return string(text)
}

// HasPorts reports whether a task with these TaskDescription.Ports could get them on this agent.
func (o WorkerOffer) HasPorts(ports ...int) bool {
	var free []mesos.Value_Range
	for item := range strings.SplitSeq(o.Ports, ",") {
		var r mesos.Value_Range
		if _, err := fmt.Sscanf(item, "%d-%d", &r.Begin, &r.End); err == nil {
			free = append(free, r)
		}
	}
	return len(ports) == 0 || (len(ports) <= commandset.MaxTaskPorts && choosePorts(ports, free, nil) != nil)
}
