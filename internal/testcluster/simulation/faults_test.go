package simulation

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"

	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/internal/agenthealth"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
)

func (p *program) Faults() []sim.Fault {
	faults := []sim.Fault{
		{Name: "failpoint", Inject: p.injectAtFailpoint},
		{Name: "new-master", Inject: p.newMaster},
		{Name: "late-agent", Inject: p.lateAgent},
		{Name: "lost-agent", Inject: p.onAgent(p.mesos.LoseAgent, p.mesos.ReturnAgent)},
		{Name: "silent-agent", Inject: p.onAgent(p.mesos.DisconnectAgent, p.mesos.ReturnAgent)},
		{Name: "stopped-agent", Inject: p.onAgent(p.mesos.StopAgent, p.mesos.StartAgent)},
		{Name: "broken-agent", Inject: p.breakAgent},
		{Name: "paused-agent", Procedure: true, Inject: p.pauseAgent},
		{Name: "empty-registry", Inject: p.emptyRegistry},
		{Name: "cut-streams", Inject: func(sim.Injection) { p.mesos.CutStreams() }},
		{Name: "no-mesos", Inject: func(inj sim.Injection) { inj.SleepThenHeal(p.cutFromMesos(inj.Victim)) }},
		{Name: "flaky-mesos", Inject: p.flakyMesos},
		{Name: "slow-master", Inject: p.slowMaster},
		{Name: "blocked-engine", Inject: blockEngine},
		{Name: "stuck-leader", Procedure: true, Exclusive: true, Inject: p.stuckLeader},
		{Name: "handover", Procedure: true, Inject: p.handover},
		{Name: "failpoints", Procedure: true, Inject: p.injectAtFailpoints},
	}
	return append(slices.Concat(slices.Repeat(faults, 3), sim.StuckFaults), // about as many as those of the log
		sim.Fault{Name: "old-secret", Procedure: true, Inject: p.oldSecret},
		sim.Fault{Name: "other-master", Procedure: true, Inject: p.otherMaster},
		sim.Fault{Name: "unanswered", Procedure: true, Inject: p.unanswered},
		sim.Fault{Name: "forgetful-recovery", Procedure: true, Inject: p.forgetfulRecovery},
		sim.Fault{Name: "restore", Procedure: true, Inject: p.restore},
		sim.Fault{Name: "spare-copy", Procedure: true, Inject: p.spareCopy},
		sim.Fault{Name: "excluded-agent", Procedure: true, Inject: p.excludeAgent},
		sim.Fault{Name: "upload", Procedure: true, Inject: p.upload},
		sim.Fault{Name: "unhealthy", Procedure: true, Inject: p.unhealthy},
	)
}

var failpoints = []string{
	dispatcher.FailSubscribed, dispatcher.FailSubmitted, dispatcher.FailIntentCommitted, dispatcher.FailAccepted,
	dispatcher.FailStatusReceived, dispatcher.FailStatusCommitted, dispatcher.FailKillCommitted, dispatcher.FailRunDue,
	dispatcher.FailRunCommitted, dispatcher.FailWebhookCalled, framework.FailTotalsCommitted,
}

// injectAtFailpoint injects a fault between two steps of a leader.
func (p *program) injectAtFailpoint(inj sim.Injection) {
	place := sim.Pick(inj.RNG, failpoints...)
	fault := sim.Pick(inj.RNG, "kill", "kill", "power", "freeze", "isolate", "no-mesos", "new-master", "lost-agent")
	ctx, cancel := p.WithTimeout(5 * time.Second)
	defer cancel()
	if h := p.AwaitEvent(ctx, "^failpoint "+place, nil); h != nil {
		p.Logf("%s is at %s", h, place)
		p.Inject(fault, h, inj.Duration)
	}
}

func (p *program) injectAtFailpoints(inj sim.Injection) {
	inj.Duration = min(inj.Duration, 3*time.Second)
	for range 3 {
		p.Sleep(2 * time.Second)
		p.injectAtFailpoint(inj)
	}
}

// outage has a part of Mesos fail for the injection's duration, unless it has failed already.
func (p *program) outage(inj sim.Injection, part string, begin, end func() error) {
	if _, busy := p.busy.LoadOrStore(part, true); busy {
		return
	}
	defer p.busy.Delete(part)
	p.Logf("%s fails", part)
	err := begin()
	p.Sleep(inj.Duration)
	if err := errors.Join(err, end()); err != nil {
		p.Failf("the outage of %s: %v", part, err)
	}
}

func (p *program) newMaster(inj sim.Injection) {
	stop := func() error {
		p.mesos.StopMaster()
		return nil
	}
	p.outage(inj, "the master", stop, func() error { return p.mesos.FailoverMaster(context.Background()) })
}

// slowMaster makes the leader subscribe again while the master takes 12 seconds to list its frameworks.
func (p *program) slowMaster(inj sim.Injection) {
	p.slowLists.Add(1)
	defer p.slowLists.Add(-1)
	p.mesos.CutStreams()
	p.Sleep(inj.Duration)
}

func (p *program) listDelay(isList bool) time.Duration {
	if isList && p.slowLists.Load() > 0 {
		return 12 * time.Second
	}
	return 0
}

// lateAgent has a lost agent return to a master that is about to fail, and reach the next one after the leader does.
func (p *program) lateAgent(inj sim.Injection) {
	p.onAgent(p.mesos.LoseAgent, func(id string) error {
		p.mesos.CutStreams()
		err := errors.Join(p.mesos.ReturnAgent(id), p.mesos.DisconnectAgent(id))
		p.newMaster(inj)
		p.Sleep(5 * time.Second)
		return errors.Join(err, p.mesos.ReturnAgent(id))
	})(inj)
}

// emptyRegistry starts the master without its registry, while one agent cannot reach it.
func (p *program) emptyRegistry(inj sim.Injection) {
	p.onAgent(p.mesos.DisconnectAgent, func(id string) error {
		loseRegistry := func() error {
			p.mesos.LoseRegistry()
			return nil
		}
		p.outage(inj, "the master", loseRegistry, func() error { return nil })
		return p.mesos.ReturnAgent(id)
	})(inj)
}

// breakAgent makes the launches of drivers fail on one agent. Executors are spared, because an application excludes
// such an agent for good, and could then not fill the cluster.
func (p *program) breakAgent(inj sim.Injection) {
	set := func(id string) func() error {
		return func() error {
			p.brokenAgent.Store(id)
			return nil
		}
	}
	inj.Duration = max(inj.Duration, 15*time.Second) // long enough for a driver to use up its launches
	p.outage(inj, "a containerizer", set(sim.Pick(inj.RNG, p.mesos.Agents()...).ID), set(""))
}

// excludeAgent breaks the agent that gets the most drivers until the leader excludes it, and then crashes the leader.
func (p *program) excludeAgent(inj sim.Injection) {
	if _, busy := p.busy.LoadOrStore("a containerizer", true); busy {
		return
	}
	defer p.busy.Delete("a containerizer")
	defer p.brokenAgent.Store("")
	id := slices.MaxFunc(p.mesos.Agents(), func(a, b localmesos.AgentView) int { return len(p.launchesOn(a.ID)) - len(p.launchesOn(b.ID)) }).ID
	p.brokenAgent.Store(id)
	isExcluded := func() bool {
		return slices.ContainsFunc(p.view().AgentExclusions(), func(x *fsm.AgentExclusion) bool { return x.AgentId == id && x.UntilMs != 0 })
	}
	// Another agent may be excluded already, or the drivers may go elsewhere from now on.
	for i := 0; i < 40 && !isExcluded(); i++ {
		p.Sleep(time.Second)
	}
	era, leader := p.ledger.era.Load(), p.LeadingHost()
	if leader == nil || !isExcluded() {
		return
	}
	p.numExcluded.Add(1)
	p.Inject("kill", leader, inj.Duration)
	// An exclusion ends once a driver has worked there, or if the other agents fail too.
	kept := slices.ContainsFunc(p.view().AgentExclusions(), func(x *fsm.AgentExclusion) bool { return x.AgentId == id })
	if !kept && p.ledger.unbrokenSince(era) {
		p.Failf("the exclusion of %s was lost in a failover", id)
	}
}

// pauseAgent plays an operator who takes an agent out of service while the leader crashes.
func (p *program) pauseAgent(inj sim.Injection) {
	id, era := sim.Pick(inj.RNG, p.mesos.Agents()...).ID, p.ledger.era.Load()
	if _, busy := p.busy.LoadOrStore("the operator", true); busy {
		return
	}
	defer p.busy.Delete("the operator")
	p.insist(inj.RNG, "the pause of "+id, func(ctx context.Context, c *client.Client) error {
		_, err := c.PauseAgent(ctx, id, "")
		return err
	})
	if leader := p.LeadingHost(); leader != nil {
		p.Inject("kill", leader, inj.Duration)
	}
	// A plan from before the pause has been carried out or dropped by now.
	before := p.launchesOn(id)
	p.Sleep(inj.Duration)
	for task := range p.launchesOn(id) {
		if !before[task] && p.ledger.unbrokenSince(era) {
			p.Failf("%s was launched on the paused agent %s", task, id)
		}
	}
	p.resumeAgent(inj.RNG, id)
}

func (p *program) resumeAgent(rng sim.RNG, id string) {
	p.insist(rng, "the resumption of "+id, func(ctx context.Context, c *client.Client) error {
		_, err := c.ResumeAgent(ctx, id)
		return err
	})
}

// launchesOn returns the task IDs of the drivers' attempts that the state has on an agent.
func (p *program) launchesOn(agent string) map[string]bool {
	launches := make(map[string]bool)
	for l := range agenthealth.Launches(p.view(), time.Time{}) {
		if l.AgentID == agent && l.TaskID != "" {
			launches[l.TaskID] = true
		}
	}
	return launches
}

// onLaunch fails a driver's launch on the broken agent, as long as another agent is there to run the driver.
func (p *program) onLaunch(agentID, executorID string) error {
	_, notANumber := strconv.Atoi(executorID)
	isOther := func(a localmesos.AgentView) bool { return a.ID != agentID && a.Connected }
	if p.brokenAgent.Load() == agentID && notANumber != nil && slices.ContainsFunc(p.mesos.Agents(), isOther) {
		p.Logf("the launch of %s fails on %s", executorID, agentID)
		return errors.New("the Docker daemon is down")
	}
	return nil
}

func (p *program) onAgent(begin, end func(id string) error) func(sim.Injection) {
	return func(inj sim.Injection) {
		id := sim.Pick(inj.RNG, p.mesos.Agents()...).ID
		p.outage(inj, id, func() error { return begin(id) }, func() error { return end(id) })
	}
}

func (p *program) cutFromMesos(h *sim.Host) (heal func()) {
	add := func(cuts int) {
		p.Net.UpdateLink(h.ID, mesosHost, func(l *simnet.Link) { l.Cuts += cuts })
		p.Net.UpdateLink(mesosHost, h.ID, func(l *simnet.Link) { l.Cuts += cuts })
	}
	add(1)
	return func() { add(-1) }
}

// flakiness decides what happens to the messages between Mesos and its frameworks.
type flakiness struct {
	faults atomic.Int32 // that are under way
	mu     sync.Mutex
	rng    sim.RNG
}

func (f *flakiness) pick(harms ...localmesos.Action) localmesos.Action {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.faults.Load() == 0 || f.rng.OneIn(2) {
		return localmesos.Pass
	}
	return sim.Pick(f.rng, harms...)
}

func (p *program) flakyMesos(inj sim.Injection) {
	p.flaky.faults.Add(1)
	defer p.flaky.faults.Add(-1)
	p.Sleep(max(inj.Duration, 4*time.Second))
}

func (p *program) onCall(call *scheduler.Call) localmesos.Action {
	p.ledger.checkCall(call)
	harms := []localmesos.Action{localmesos.Refuse, localmesos.LoseAnswer}
	if call.Kill != nil || call.Acknowledge != nil { // the master only passes these on
		harms = append(harms, localmesos.Drop)
	}
	action := p.flaky.pick(harms...)
	if action != localmesos.Pass {
		p.Logf("a %s of framework %s meets action %d", call.Type, call.GetFrameworkID().GetValue(), action)
	}
	return action
}

// onEvent loses and repeats the updates that come from agents. The master's own are lost when a stream breaks.
func (p *program) onEvent(_ string, event *scheduler.Event) localmesos.Action {
	if u := event.Update; u != nil && u.Status.GetState() == mesos.TASK_UNREACHABLE {
		p.ledger.unreachable.Store(fsm.DriverOfTask(u.Status.TaskID.Value), true)
	}
	if event.Update == nil || len(event.Update.Status.UUID) == 0 {
		return localmesos.Pass
	}
	p.ledger.updates.Store(string(event.Update.Status.UUID), event.Update.Status.GetState())
	return p.flaky.pick(localmesos.Drop, localmesos.Duplicate)
}
