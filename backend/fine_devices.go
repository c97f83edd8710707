package backend

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// limitGPUs finds out how many more GPUs the application's tasks may hold, and on which agents.
//
// All tasks on an agent share a container. When one of them ends, Mesos takes any of the container's GPUs back, so only one
// task at a time can have some. The Docker containerizer cannot add them to a running container at all.
func (f *finePolicy) limitGPUs(p *finePlan) {
	left := f.fine.settings.MaxGPUs
	if left <= 0 || f.fine.settings.usesDocker() {
		return
	}
	busy := make(map[string]bool)
	f.fine.cfg.State.View().Live(f.fine.cfg.AppID, func(e *fsm.Executor) bool {
		if e.GPUs > 0 {
			left, busy[e.AgentID] = left-e.GPUs, true
		}
		return true
	})
	p.gpusLeft = int(max(left, 0))
	for _, g := range p.usable {
		if !busy[g.agentID] {
			g.gpus = int(mesosutil.ScalarSum(g.left, mesosGPU))
		}
	}
}

func (s *Settings) usesDocker() bool {
	return s.container.Info().GetType() == mesos.ContainerInfo_DOCKER
}

// deviceProblem returns why a task cannot have its GPUs and ports on any agent, or "".
func (p *finePlan) deviceProblem(set *Settings, t TaskDescription) string {
	switch {
	case t.GPUs == 0 && len(t.Ports) == 0:
	case p.noDevices != nil:
		return "it cannot ask for GPUs or ports yet: " + p.noDevices.Error()
	case t.GPUs < 0:
		return "its number of GPUs must not be negative"
	case t.GPUs > 0 && set.usesDocker():
		return "the Docker containerizer cannot give GPUs to a task; set " + sparkconf.Containerizer.Name + "=mesos"
	case t.GPUs > p.gpusLeft:
		return fmt.Sprintf("it needs %d GPUs, but %s=%d leaves only %d; raise that limit",
			t.GPUs, sparkconf.MaxGPUs.Name, set.MaxGPUs, p.gpusLeft)
	case len(t.Ports) > commandset.MaxTaskPorts:
		return fmt.Sprintf("it asks for more than %d ports", commandset.MaxTaskPorts)
	}
	return ""
}

// freePorts returns the ports that are left for tasks, in ascending order.
func (g *agentOffers) freePorts(set *Settings) []mesos.Value_Range {
	left := g.left
	if g.executor == nil && g.started == nil {
		left, _, _ = mesosutil.PartitionPortResources(set.Ports, left) // sortOffers has seen them
	}
	return slices.SortedFunc(slices.Values(mesosutil.RangeValues(left, mesosutil.PortsResource)), func(a, b mesos.Value_Range) int {
		return cmp.Compare(a.Begin, b.Begin)
	})
}

// setAside keeps the ports that a task names from the tasks that take any.
func (g *agentOffers) setAside(ports []int) {
	if g.named == nil {
		g.named = make(map[int]bool)
	}
	for _, port := range ports {
		g.named[port] = true
	}
}

// takePorts moves ports from choosePorts out of what is left.
func (g *agentOffers) takePorts(ports []uint32) (taken []mesos.Resource) {
	wanted := make([]uint64, len(ports))
	for i, port := range ports {
		wanted[i] = uint64(port)
	}
	g.left, taken, _ = mesosutil.PartitionPortResources(wanted, g.left)
	return taken
}

// choosePorts returns the wanted ports in ascending order, with a free one for each 0 that is not to be avoided. It returns nil
// unless all are free.
func choosePorts(wanted []int, free []mesos.Value_Range, avoid map[int]bool) (chosen []uint32) {
	for _, port := range wanted {
		if port == 0 {
			continue
		}
		if port < 0 || port > math.MaxUint16 || slices.Contains(chosen, uint32(port)) || !mesosutil.CheckPorts([]uint64{uint64(port)}, free) {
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

// portsText returns the value of WorkerOffer.Ports.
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
	return len(ports) == 0 || len(ports) <= commandset.MaxTaskPorts && choosePorts(ports, free, nil) != nil
}
