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
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file matches offers and tasks in fine-grained mode, without side effects outside the plan. classifyOffers finds
// the agents that could run a task, workerOffers presents them to the task scheduler, and assign checks the tasks that
// it returns and takes their resources out of the offers.

// epsilon absorbs floating-point error in sums of scalar resources, which Mesos counts in thousandths.
const epsilon = 1e-9

// agentOffers combines the offers that one agent has made, and collects the tasks that are placed on them. The offers
// must be combined because Spark expects one per agent, and forgets all but the last.
type agentOffers struct {
	agentID, host string
	offers        []*mesos.Offer
	left          []mesos.Resource   // what the executor and the tasks so far leave of the offers
	executor      *fsm.AgentExecutor // the agent's executor in the state; nil if the first task must start one
	running       bool               // the offers say that Mesos runs an executor of this framework on the agent
	newExecutor   []mesos.Resource   // resources of the executor to start; set with the first task
	tasks         []fineTask         // in the order of their IDs
	overflowsCall bool               // more tasks would fit on the agent, but not in the call to Mesos
	maxCores      int                // the cores that the planner lets the scheduler see; 0: all

	gpus       int          // how many GPUs the next task may have
	namedPorts map[int]bool // the ports that this step's tasks ask for by number
}

// fineTask is a task that has been placed on an agent, with the resources that it takes.
type fineTask struct {
	TaskDescription
	resources []mesos.Resource
	ports     []uint32 // those in resources, ascending
}

func (ao *agentOffers) offerIDs() []string {
	out := make([]string, len(ao.offers))
	for i, o := range ao.offers {
		out[i] = o.ID.Value
	}
	return out
}

// finePlan is the decision on one batch of offers. It starts with all agents that could run a task as usable, and each
// later check moves some of them to declines.
type finePlan struct {
	usable         []*agentOffers // in the order of the offers
	declines       []declinedOffer
	accepts        []acceptedOffer // what the tasks leave of each agent, for the Shortage; they have no Launches
	retryMs        int64           // the log time at which declined offers may become useful; 0 if there is no such time
	exhaustsLimits bool            // the usable offers leave no room for another executor under the limits
	gpusLeft       int             // how many more GPUs spark.mesos.gpus.max allows
}

// mergeOffers groups offers by agent, in the order of each agent's first offer. It does not modify the offers.
func mergeOffers(offers []mesos.Offer) []*agentOffers {
	all := make([]agentOffers, len(offers))
	pointers := make([]*mesos.Offer, len(offers))
	out := make([]*agentOffers, 0, len(offers))
	byAgent := make(map[string]*agentOffers, len(offers))
	for i := range offers {
		o := &offers[i]
		if ao := byAgent[o.AgentID.Value]; ao != nil {
			ao.offers = append(ao.offers, o)
			ao.left = append(ao.left, o.Resources...)
			continue
		}
		// Most agents make only one offer, which is stored without an allocation of its own. Both slices are clipped,
		// so that appending a second offer copies them.
		pointers[i] = o
		all[i] = agentOffers{agentID: o.AgentID.Value, host: o.Hostname, offers: pointers[i : i+1 : i+1], left: slices.Clip(o.Resources)}
		out = append(out, &all[i])
		byAgent[o.AgentID.Value] = &all[i]
	}
	return out
}

// classifyOffers returns a plan in which each agent is either usable for a task or declined. now is the log time, and
// lost reports whether the loss of an agent's executor is still being handled. It is pure.
func classifyOffers(a *fsm.App, settings *Settings, offers []mesos.Offer, now time.Time, lost func(agentID string) bool) finePlan {
	p := finePlan{declines: make([]declinedOffer, 0, len(offers))}
	for _, ao := range mergeOffers(offers) {
		ao.executor = a.OnAgent(ao.agentID)
		ao.running = ao.listsExecutor(ao.agentID)
		notBefore := a.NotBeforeMs(ao.agentID)
		switch {
		case a.Stopped:
			// The state machine would reject the launches anyway.
			p.decline(ao, framework.ReasonStopping, nil)
		case a.Excluded(AnyHost, AnyHost, now.UnixMilli()) != nil:
			p.decline(ao, framework.ReasonPaused, nil)
		case exclusionOf(a, ao.agentID, ao.host, now.UnixMilli()) != nil:
			p.decline(ao, framework.ReasonExcluded, nil)
		case !settings.Constraints.Match(ao.offers[0].Attributes):
			p.decline(ao, framework.ReasonConstraints, &settings.refuse.UnmetConstraints)
		case ao.offers[0].Unavailability != nil:
			p.decline(ao, framework.ReasonMaintenance, nil)
		case lost(ao.agentID):
			p.decline(ao, framework.ReasonLost, nil)
		case notBefore > now.UnixMilli():
			if p.retryMs == 0 || notBefore < p.retryMs {
				p.retryMs = notBefore
			}
			p.decline(ao, framework.ReasonDropped, nil)
		case ao.cpus(settings)+epsilon < settings.minOfferCPUs:
			p.decline(ao, framework.ReasonCores, nil)
		case ao.executor == nil && mesosutil.ScalarSum(ao.left, "mem") < float64(settings.MemoryMiB):
			p.decline(ao, framework.ReasonMemory, nil)
		case ao.executor == nil && len(settings.Ports) > 0 &&
			!mesosutil.CheckPorts(settings.Ports, mesosutil.RangeValues(ao.left, mesosutil.PortsResource)):
			p.decline(ao, framework.ReasonPorts, nil)
		default:
			p.usable = append(p.usable, ao)
		}
	}
	return p
}

// listsExecutor reports whether an offer lists this executor as running on the agent.
func (ao *agentOffers) listsExecutor(executorID string) bool {
	return slices.ContainsFunc(ao.offers, func(o *mesos.Offer) bool {
		return slices.ContainsFunc(o.ExecutorIDs, func(id mesos.ExecutorID) bool { return id.Value == executorID })
	})
}

// lacksExecutor reports whether the next task on the agent must pay for an executor: the state has none there, and no
// task of this plan starts one.
func (ao *agentOffers) lacksExecutor() bool { return ao.executor == nil && ao.newExecutor == nil }

// cpus returns the CPUs available for tasks: those offered, minus those of an executor that still has
// to be started.
func (ao *agentOffers) cpus(settings *Settings) float64 {
	cpus := mesosutil.ScalarSum(ao.left, "cpus")
	if ao.lacksExecutor() {
		cpus -= settings.AgentExecutorCores
	}
	return cpus
}

// coreShortage returns framework.ReasonCores if a task of the default size does not fit, and otherwise "".
func (ao *agentOffers) coreShortage(settings *Settings) Reason {
	if ao.cpus(settings) < float64(settings.TaskCPUs) {
		return framework.ReasonCores
	}
	return ""
}

// memory is like cpus for memory, in whole MiB.
func (ao *agentOffers) memory(settings *Settings) int64 {
	mem := int64(mesosutil.ScalarSum(ao.left, "mem") + epsilon)
	if ao.lacksExecutor() {
		mem -= settings.MemoryMiB
	}
	return max(0, mem)
}

// decline adds all offers of an agent to the declines. It does not remove the agent from p.usable.
func (p *finePlan) decline(ao *agentOffers, reason Reason, refuse *time.Duration) {
	for _, o := range ao.offers {
		p.declines = append(p.declines, declinedOffer{o.ID.Value, reason, refuse, o})
	}
}

// workerOffers returns what the task scheduler is shown: one offer for each agent in p.usable, in the same order.
func (p *finePlan) workerOffers(settings *Settings) []WorkerOffer {
	out := make([]WorkerOffer, len(p.usable))
	for i, ao := range p.usable {
		cpus := math.Round(ao.cpus(settings)/minCPUs) / (1 / minCPUs) // rounded to the thousandths that Mesos counts
		out[i] = WorkerOffer{
			ExecutorID: ao.agentID, Host: ao.host, Cores: cmp.Or(ao.maxCores, int(math.Floor(ao.cpus(settings)+epsilon))),
			MemoryMiB: ao.memory(settings), Attributes: mesosutil.AttributesText(ao.offers[0].Attributes),
			CPUs: cmp.Or(float64(ao.maxCores), cpus),
			GPUs: min(ao.gpus, p.gpusLeft), Ports: portsText(ao.freePorts(settings)),
		}
	}
	return out
}

// rejection is a task that cannot be launched as the scheduler has described it.
type rejection struct {
	task TaskDescription
	err  *TaskError
}

// assign places tasks on the agents that they name, and returns those that it cannot place. It goes in the order of the
// IDs, because the state machine only accepts ascending ones. nextID is the lowest unused ID.
func (p *finePlan) assign(settings *Settings, tasks []TaskDescription, nextID uint64) (rejected []rejection) {
	if len(tasks) == 0 {
		return nil
	}
	usable := make(map[string]*agentOffers, len(p.usable))
	for _, ao := range p.usable {
		usable[ao.agentID] = ao
	}
	tasks = slices.Clone(tasks)
	slices.SortStableFunc(tasks, func(a, b TaskDescription) int { return cmp.Compare(a.ID, b.ID) })
	// Reserve the ports that tasks ask for by number first, so that an earlier task that accepts any port does not take
	// them.
	for _, t := range tasks {
		if ao := usable[t.ExecutorID]; ao != nil && len(t.Ports) > 0 {
			ao.reservePorts(t.Ports)
		}
	}
	for _, t := range tasks {
		t.CPUs = cmp.Or(t.CPUs, settings.taskCPUs)
		reason := p.deviceProblem(settings, t)
		if reason == "" {
			reason = usable[t.ExecutorID].place(settings, t, nextID)
		}
		if reason != "" {
			rejected = append(rejected, rejection{t, &TaskError{t.ID, reason}})
			continue
		}
		p.gpusLeft -= t.GPUs
		nextID = uint64(t.ID) + 1
	}
	return rejected
}

// place puts a task on the agent and returns "", or returns why it cannot and changes nothing. ao is nil if the agent
// that the task names is not usable.
func (ao *agentOffers) place(settings *Settings, t TaskDescription, nextID uint64) string {
	switch {
	case t.ID < 0 || t.ID > MaxTaskID:
		return fmt.Sprintf("its id must lie between 0 and %d", int64(MaxTaskID))
	case uint64(t.ID) < nextID:
		return fmt.Sprintf("task ids must increase; use an id of at least %d", nextID)
	case len(t.Name) > maxMessageBytes:
		return fmt.Sprintf("its name is longer than %d bytes", maxMessageBytes)
	case len(t.Data) > MaxTaskData:
		return fmt.Sprintf("its data is larger than %d bytes; have the task download the data instead", MaxTaskData)
	case math.IsNaN(t.CPUs) || t.CPUs < minCPUs:
		return fmt.Sprintf("it needs at least %g cpus", minCPUs)
	case t.MemoryMiB < 0:
		return "its memory must not be negative"
	case ao == nil:
		return fmt.Sprintf("executor %q is not among those offered", fsmpb.Clip(t.ExecutorID, maxMessageBytes))
	case t.CPUs > ao.cpus(settings)+epsilon:
		return fmt.Sprintf("executor %s has only %g cpus left, and it needs %g", t.ExecutorID, max(0, ao.cpus(settings)), t.CPUs)
	case t.MemoryMiB > ao.memory(settings):
		return fmt.Sprintf("executor %s has only %d MiB of memory left, and it needs %d", t.ExecutorID, ao.memory(settings), t.MemoryMiB)
	case t.GPUs > ao.gpus:
		return fmt.Sprintf("executor %s has %d GPUs for it, and it needs %d; only one task on an agent can have GPUs",
			t.ExecutorID, ao.gpus, t.GPUs)
	}
	var ports []uint32
	if len(t.Ports) > 0 {
		free := ao.freePorts(settings)
		if ports = choosePorts(t.Ports, free, ao.namedPorts); ports == nil {
			return fmt.Sprintf("it needs the ports %v, but executor %s has only %q left; check with WorkerOffer.HasPorts",
				t.Ports, t.ExecutorID, fsmpb.Clip(portsText(free), 200))
		}
	}
	// The first task on an agent without an executor also pays for the executor.
	if ao.lacksExecutor() {
		ao.newExecutor = append(ao.take("cpus", settings.AgentExecutorCores), ao.take("mem", float64(settings.MemoryMiB))...)
		if rest, ports, err := mesosutil.PartitionPortResources(settings.Ports, ao.left); err == nil { // classifyOffers has checked them
			ao.left, ao.newExecutor = rest, append(ao.newExecutor, ports...)
		}
	}
	t.Name = strings.ToValidUTF8(t.Name, "")
	resources := ao.take("cpus", t.CPUs)
	if t.MemoryMiB > 0 {
		resources = append(resources, ao.take("mem", float64(t.MemoryMiB))...)
	}
	if t.GPUs > 0 { // no further task on the agent gets GPUs; see limitGPUs
		resources = append(resources, ao.take(mesosGPU, float64(t.GPUs))...)
		ao.gpus = 0
	}
	ao.tasks = append(ao.tasks, fineTask{t, append(resources, ao.takePorts(ports)...), ports})
	return ""
}

// take removes an amount of a scalar resource from what is left, reserved resources first, and returns it.
func (ao *agentOffers) take(name string, amount float64) []mesos.Resource {
	rest, used := mesosutil.PartitionResources(ao.left, name, amount, mesosutil.ReservedFirst)
	ao.left = rest
	return used
}

// checkRoom returns an error if the application has no executor, and all offers of the plan are too small to start one.
func (p *finePlan) checkRoom(a *fsm.App, settings *Settings) error {
	hasOtherReason := func(d declinedOffer) bool {
		return d.Reason != framework.ReasonCores && d.Reason != framework.ReasonMemory
	}
	if len(a.AgentExecutors) > 0 || len(p.usable) > 0 || slices.ContainsFunc(p.declines, hasOtherReason) {
		return nil
	}
	return fmt.Errorf(
		"the latest offers are too small: an executor and its first task need %g CPUs and %d MiB; make the executor smaller, or free an agent",
		fsm.UsageOf(settings.AgentExecutorCores+settings.minOfferCPUs, 0).TotalCores, settings.MemoryMiB)
}
