package backend

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// The reasons that apply only to fine-grained mode.
const (
	ReasonNoTask   Reason = "no task for it"
	ReasonLost     Reason = "its executor is gone"
	ReasonOther    Reason = "its executor was started with other settings"
	ReasonUnknown  Reason = "an executor from before is still there"
	ReasonVersion  Reason = "a member of the log does not know these commands"
	ReasonExecutor Reason = "its executor cannot be described"
)

// agentOffers combines one agent's offers from one batch. Spark expects one offer per agent and
// forgets all but the last.
type agentOffers struct {
	agentID, host string
	offers        []*mesos.Offer
	left          []mesos.Resource
	executor      *fsm.AgentExecutor // nil: the first task starts one
	running       bool               // Mesos says that an executor of ours runs there
	started       []mesos.Resource   // of the executor that is to be started
	tasks         []fineTask
	more          bool // the size of the call has limited the tasks
	most          int  // the cores that the scheduler may be shown; 0: all

	gpus  int          // that the next task may have
	named map[int]bool // the ports that this round's tasks ask for by number
}

// fineTask is one task to launch.
type fineTask struct {
	TaskDescription
	resources []mesos.Resource
	ports     []uint32 // those in resources, ascending
}

func (g *agentOffers) ids() []string {
	out := make([]string, len(g.offers))
	for i, o := range g.offers {
		out[i] = o.ID.Value
	}
	return out
}

// finePlan is the plan for a batch of offers, made before the task scheduler is asked.
type finePlan struct {
	usable   []*agentOffers // in the order of the offers
	declines []Decline
	accepts  []Accept // without launches: what the tasks leave of each agent
	retryMs  int64    // then offers are useful that are not now; 0: that depends
	exhausts bool     // the usable offers leave no room for another executor under the limits
	noMemory error    // why tasks cannot ask for memory yet

	noDevices error // why they cannot ask for GPUs and ports yet
	gpusLeft  int   // under spark.mesos.gpus.max
}

// mergeOffers puts the offers of each agent together.
func mergeOffers(offers []mesos.Offer) []*agentOffers {
	all := make([]agentOffers, len(offers))
	pointers := make([]*mesos.Offer, len(offers))
	out := make([]*agentOffers, 0, len(offers))
	byAgent := make(map[string]*agentOffers, len(offers))
	for i := range offers {
		o := &offers[i]
		if g := byAgent[o.AgentID.Value]; g != nil {
			g.offers, g.left = append(g.offers, o), append(g.left, o.Resources...)
			continue
		}
		pointers[i] = o // most agents make one offer, which then takes no allocation
		all[i] = agentOffers{agentID: o.AgentID.Value, host: o.Hostname, offers: pointers[i : i+1 : i+1], left: slices.Clip(o.Resources)}
		out, byAgent[o.AgentID.Value] = append(out, &all[i]), &all[i]
	}
	return out
}

// sortOffers finds the offers that a task could use. lost reports the agents whose executor is gone,
// and now is the log time. It is pure.
func sortOffers(a *fsm.App, set *Settings, offers []mesos.Offer, now time.Time, lost func(agentID string) bool) finePlan {
	p := finePlan{declines: make([]Decline, 0, len(offers))}
	for _, g := range mergeOffers(offers) {
		g.executor = a.OnAgent(g.agentID)
		g.running = g.names(g.agentID)
		notBefore := a.NotBeforeMs(g.agentID)
		switch {
		case a.Stopped:
			// Apply would refuse its launches too.
			p.decline(g, ReasonStopping, nil)
		case a.Excluded(AnyHost, AnyHost, now.UnixMilli()) != nil:
			p.decline(g, ReasonPaused, nil)
		case exclusionOf(a, g.agentID, g.host, now.UnixMilli()) != nil:
			p.decline(g, ReasonExcluded, nil)
		case !set.Constraints.Match(g.offers[0].Attributes):
			p.decline(g, ReasonConstraints, &set.Refuse.UnmetConstraints)
		case g.offers[0].Unavailability != nil:
			p.decline(g, ReasonMaintenance, nil)
		case lost(g.agentID):
			p.decline(g, ReasonLost, nil)
		case notBefore > now.UnixMilli():
			if p.retryMs == 0 || notBefore < p.retryMs {
				p.retryMs = notBefore
			}
			p.decline(g, ReasonDropped, nil)
		case g.cpus(set)+1e-9 < set.leastCPUs:
			p.decline(g, ReasonCores, nil)
		case g.executor == nil && mesosutil.ScalarSum(g.left, "mem") < float64(set.MemoryMiB):
			p.decline(g, ReasonMemory, nil)
		case g.executor == nil && len(set.Ports) > 0 && !mesosutil.CheckPorts(set.Ports, mesosutil.RangeValues(g.left, mesosutil.PortsResource)):
			p.decline(g, ReasonPorts, nil)
		default:
			p.usable = append(p.usable, g)
		}
	}
	return p
}

// names reports whether an offer lists this executor as running on the agent.
func (g *agentOffers) names(executorID string) bool {
	return slices.ContainsFunc(g.offers, func(o *mesos.Offer) bool {
		return slices.ContainsFunc(o.ExecutorIDs, func(id mesos.ExecutorID) bool { return id.Value == executorID })
	})
}

// cpus returns the CPUs available for tasks: those offered, minus those of an executor that still has
// to be started.
func (g *agentOffers) cpus(set *Settings) float64 {
	cpus := mesosutil.ScalarSum(g.left, "cpus")
	if g.executor == nil && g.started == nil {
		cpus -= set.AgentExecutorCores
	}
	return cpus
}

// shortOfCores returns ReasonCores if a task of the default size does not fit, and otherwise "".
func (g *agentOffers) shortOfCores(set *Settings) Reason {
	if g.cpus(set) < float64(set.TaskCPUs) {
		return ReasonCores
	}
	return ""
}

// memory is like cpus for memory, in whole MiB.
func (g *agentOffers) memory(set *Settings) int64 {
	mem := int64(mesosutil.ScalarSum(g.left, "mem") + 1e-9)
	if g.executor == nil && g.started == nil {
		mem -= set.MemoryMiB
	}
	return max(0, mem)
}

func (p *finePlan) decline(g *agentOffers, why Reason, refuse *time.Duration) {
	for _, o := range g.offers {
		p.declines = append(p.declines, Decline{o.ID.Value, why, refuse, o})
	}
}

// workerOffers is what the task scheduler is shown.
func (p *finePlan) workerOffers(set *Settings) []WorkerOffer {
	out := make([]WorkerOffer, len(p.usable))
	for i, g := range p.usable {
		out[i] = WorkerOffer{
			ExecutorID: g.agentID, Host: g.host, Cores: cmp.Or(g.most, int(math.Floor(g.cpus(set)+1e-9))),
			MemoryMiB: g.memory(set), Attributes: mesosutil.AttributesText(g.offers[0].Attributes),
			CPUs: cmp.Or(float64(g.most), math.Round(g.cpus(set)/minCPUs)/(1/minCPUs)),
			GPUs: min(g.gpus, p.gpusLeft), Ports: portsText(g.freePorts(set)),
		}
	}
	return out
}

// refusal is a task that is not launched.
type refusal struct {
	task TaskDescription
	err  *TaskError
}

// assign puts tasks on the agents that they name, in the order of their ids. next is the first unused
// id. Its only side effect is on the plan.
func (p *finePlan) assign(set *Settings, tasks []TaskDescription, next uint64) (refused []refusal) {
	if len(tasks) == 0 {
		return nil
	}
	usable := make(map[string]*agentOffers, len(p.usable))
	for _, g := range p.usable {
		usable[g.agentID] = g
	}
	tasks = slices.Clone(tasks)
	slices.SortStableFunc(tasks, func(a, b TaskDescription) int { return cmp.Compare(a.ID, b.ID) })
	for _, t := range tasks {
		if g := usable[t.ExecutorID]; g != nil && len(t.Ports) > 0 {
			g.setAside(t.Ports)
		}
	}
	for _, t := range tasks {
		if t.CPUs == 0 {
			t.CPUs = set.taskCPUs
		}
		if t.MemoryMiB > 0 && p.noMemory != nil {
			refused = append(refused, refusal{t, &TaskError{t.ID, "it cannot ask for memory yet: " + p.noMemory.Error()}})
			continue
		}
		why := p.deviceProblem(set, t)
		if why == "" {
			why = usable[t.ExecutorID].place(set, t, next)
		}
		if why != "" {
			refused = append(refused, refusal{t, &TaskError{t.ID, why}})
			continue
		}
		p.gpusLeft -= t.GPUs
		next = uint64(t.ID) + 1
	}
	return refused
}

// place puts a task on its agent, or returns why it cannot. g is nil if that agent is not usable.
func (g *agentOffers) place(set *Settings, t TaskDescription, next uint64) string {
	switch {
	case t.ID < 0 || t.ID > MaxTaskID:
		return fmt.Sprintf("its id must lie between 0 and %d", int64(MaxTaskID))
	case uint64(t.ID) < next:
		return fmt.Sprintf("task ids must increase; use an id of at least %d", next)
	case len(t.Name) > messageLimit:
		return fmt.Sprintf("its name is longer than %d bytes", messageLimit)
	case len(t.Data) > MaxTaskData:
		return fmt.Sprintf("its data is larger than %d bytes; have the task download the data instead", MaxTaskData)
	case math.IsNaN(t.CPUs) || t.CPUs < minCPUs:
		return fmt.Sprintf("it needs at least %g cpus", minCPUs)
	case t.MemoryMiB < 0:
		return "its memory must not be negative"
	case g == nil:
		return fmt.Sprintf("executor %q is not among those offered", fsm.Clip(t.ExecutorID, messageLimit))
	case t.CPUs > g.cpus(set)+1e-9:
		return fmt.Sprintf("executor %s has only %g cpus left, and it needs %g", t.ExecutorID, max(0, g.cpus(set)), t.CPUs)
	case t.MemoryMiB > g.memory(set):
		return fmt.Sprintf("executor %s has only %d MiB of memory left, and it needs %d", t.ExecutorID, g.memory(set), t.MemoryMiB)
	case t.GPUs > g.gpus:
		return fmt.Sprintf("executor %s has %d GPUs for it, and it needs %d; only one task on an agent can have GPUs",
			t.ExecutorID, g.gpus, t.GPUs)
	}
	var ports []uint32
	if len(t.Ports) > 0 {
		free := g.freePorts(set)
		if ports = choosePorts(t.Ports, free, g.named); ports == nil {
			return fmt.Sprintf("it needs the ports %v, but executor %s has only %q left; check with WorkerOffer.HasPorts",
				t.Ports, t.ExecutorID, fsm.Clip(portsText(free), 200))
		}
	}
	if g.executor == nil && g.started == nil {
		g.started = append(g.take("cpus", set.AgentExecutorCores), g.take("mem", float64(set.MemoryMiB))...)
		if rest, ports, err := mesosutil.PartitionPortResources(set.Ports, g.left); err == nil { // sortOffers has seen them
			g.left, g.started = rest, append(g.started, ports...)
		}
	}
	t.Name = strings.ToValidUTF8(t.Name, "")
	resources := g.take("cpus", t.CPUs)
	if t.MemoryMiB > 0 {
		resources = append(resources, g.take("mem", float64(t.MemoryMiB))...)
	}
	if t.GPUs > 0 {
		resources, g.gpus = append(resources, g.take(mesosGPU, float64(t.GPUs))...), 0
	}
	g.tasks = append(g.tasks, fineTask{t, append(resources, g.takePorts(ports)...), ports})
	return ""
}

// take moves an amount of a resource out of what is left.
func (g *agentOffers) take(name string, amount float64) []mesos.Resource {
	rest, used := mesosutil.PartitionResources(g.left, name, amount, mesosutil.ReservedFirst)
	g.left = rest
	return used
}

// noRoom returns an error if an application has no executor, and all offers of a plan are too small for one.
func (p *finePlan) noRoom(a *fsm.App, set *Settings) error {
	other := func(d Decline) bool { return d.Reason != ReasonCores && d.Reason != ReasonMemory }
	if len(a.AgentExecutors)+len(p.usable) > 0 || slices.ContainsFunc(p.declines, other) {
		return nil
	}
	return fmt.Errorf("the latest offers are too small: an executor and its first task need %g CPUs and %d MiB; make the executor smaller, or free an agent",
		fsm.UsageOf(set.AgentExecutorCores+set.leastCPUs, 0).TotalCores, set.MemoryMiB)
}
