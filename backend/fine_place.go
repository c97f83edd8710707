package backend

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

const (
	// fineRefuse is how long unused resources are declined. It is short, because tasks are.
	fineRefuse = time.Second
	// tasksPerEntry bounds one log entry.
	tasksPerEntry = 1000
)

// Place passes the offers to the task scheduler, and launches the tasks that it chooses.
func (f *finePolicy) Place(ctx context.Context) (framework.Demand, error) {
	now := f.fine.cfg.Clock()
	if err := f.fine.commitOptions(ctx, f.session.Writer()); err != nil {
		return framework.DemandNone, err
	}
	if err := f.commitLosses(ctx, now); err != nil {
		return framework.DemandNone, err
	}
	for _, id := range f.fine.reporter.openClaimed() {
		f.fine.reporter.check(f.session, id)
	}
	f.shutDownOrphans(ctx)
	if f.fine.asked.Swap(false) {
		f.session.Revive()
	}
	if f.fine.async != nil && !f.fine.async.HasTasks() {
		f.fine.ask(f.session, board.Request{})
		f.spareSince = time.Time{}
		f.trimAgents()
		f.session.Decline(framework.DefaultRefusal, framework.OfferIDs(f.session.Offers())...)
		return framework.DemandNone, nil
	}
	answer := f.fine.ask(f.session, f.want())
	if offers := f.session.Offers(); len(offers) > 0 {
		if f.fine.awaitsMaster(f.session) {
			return framework.DemandPending, nil
		}
		if err := f.use(ctx, offers, now); err != nil {
			return framework.DemandNone, err
		}
	}
	if answer.Blocked {
		return framework.DemandNone, nil
	}
	return framework.DemandNow, nil
}

func (f *finePolicy) use(ctx context.Context, offers []mesos.Offer, now time.Time) error {
	a, found := f.fine.app()
	if !found {
		return nil
	}
	f.fine.cfg.Logger.Debug(fmt.Sprintf("Received %d resource offers.", len(offers)))
	logTime := f.fine.cfg.LogTime()
	p := sortOffers(a, f.fine.settings, offers, logTime, func(agent string) bool { return f.losses[agent] != nil || f.fine.reporter.lossUnreported(a, agent) })
	problem := f.fine.needs(fsm.NumberLaunchTasks.Since())
	if problem != nil {
		for _, g := range p.usable {
			p.decline(g, ReasonVersion, nil)
		}
		p.usable = nil
	}
	f.checkExecutors(ctx, &p)
	f.followRelease(a)
	infos := f.describe(a, &p, &problem)
	if problem == nil && (f.fine.customExecutor || f.fine.cfg.Worker != nil) { // Spark's users are shown the Shortage
		problem = p.noRoom(a, f.fine.settings)
	}
	f.fine.setProblem(problem)
	var allowed planner.Allowance
	member := f.fine.member.Load()
	member.BeginGrant(a, func(given planner.Allowance) planner.Grant {
		allowed = given
		f.applyLimits(a, &p, allowed, now)
		return p.grant(a, f.fine.settings)
	})
	defer member.EndGrant()
	if p.retryMs != 0 {
		f.session.ReviveIn(time.UnixMilli(p.retryMs).Sub(logTime))
	}
	if len(p.usable) > 0 {
		f.limitGPUs(&p)
		worker := p.workerOffers(f.fine.settings)
		tasks := f.fine.scheduler.ResourceOffers(ctx, f.limitToBatch(worker))
		p.noMemory, p.noDevices = f.fine.needs(commandset.TaskMemorySince), f.fine.needs(commandset.TaskDevicesSince)
		for _, r := range p.assign(f.fine.settings, tasks, a.NextNumber) {
			f.fine.refuse(r.task, r.err)
		}
		f.noteChoice(&p, len(allowed.Limits) > 0)
		if err := f.describeChosen(a, &p, infos); err != nil {
			return err
		}
		f.limitAccepts(&p, infos, worker)
		if err := f.launch(ctx, a, &p, infos, worker); err != nil {
			return err
		}
	}
	f.fine.holdBack(p.declines)
	outcome := &Plan{Accepts: p.accepts, Declines: p.declines}
	f.fine.remember(outcome)
	f.fine.yield(allowed, outcome)
	f.fine.decline(ctx, f.session, p.declines)
	return nil
}

// checkExecutors removes agents from the plan whose offers disagree with the log. Either an unknown
// executor is left from before the agent was away, or the executor in the log has ended unnoticed.
func (f *finePolicy) checkExecutors(ctx context.Context, p *finePlan) {
	p.usable = slices.DeleteFunc(p.usable, func(g *agentOffers) bool {
		switch {
		case g.executor == nil && g.running:
			f.shutDown(ctx, g.agentID)
			p.decline(g, ReasonUnknown, nil)
			return true
		case g.executor != nil && !g.running && !f.liveOn(g.agentID, every):
			f.lose(g.agentID, "mesos does not know it any more", 0)
			p.decline(g, ReasonLost, nil)
			return true
		}
		return false
	})
}

// launch commits the intents of the plan and carries them out.
func (f *finePolicy) launch(ctx context.Context, a *fsm.App, p *finePlan, infos map[string]agentInfo, worker []WorkerOffer) error {
	committed, err := f.commit(ctx, a, p, infos)
	if err != nil {
		return err
	}
	var accepts []framework.Accept
	for i, g := range p.usable {
		if len(g.tasks) == 0 {
			p.decline(g, cmp.Or(g.shortOfCores(f.fine.settings), ReasonNoTask), nil)
			continue
		}
		tasks := committedTasks(g.infos(infos[g.agentID].info, f.fine.settings.labels), committed)
		if len(tasks) == 0 && g.tasks[0].Key != "" { // a Program may choose and refuse the same work for ever
			p.decline(g, ReasonNoTask, new(fineRefuse))
			continue
		}
		if committed[strconv.FormatInt(g.tasks[0].ID, 10)] {
			f.fine.reporter.reportExecutorAdded(g.agentID, g.host, worker[i].Cores)
		}
		p.accepts = append(p.accepts, Accept{AgentID: g.agentID, Host: g.host, left: g.left, reason: g.shortOfCores(f.fine.settings)})
		accepts = append(accepts, framework.Accept{
			OfferIDs: g.ids(), AgentID: g.agentID, Host: g.host, Tasks: tasks,
			RefuseFor: fineRefuse, More: g.more,
		})
	}
	if len(accepts) == 0 {
		return nil
	}
	return f.session.Launch(ctx, accepts)
}

func (g *agentOffers) infos(executor *mesos.ExecutorInfo, labels []mesos.Label) []mesos.TaskInfo {
	if g.started != nil {
		executor.Resources = g.started
	}
	out := make([]mesos.TaskInfo, len(g.tasks))
	for i, t := range g.tasks {
		out[i] = mesos.TaskInfo{
			Name: t.Name, TaskID: mesos.TaskID{Value: strconv.FormatInt(t.ID, 10)}, AgentID: mesos.AgentID{Value: g.agentID},
			Resources: t.resources, Executor: executor, Data: t.Data, Labels: &mesos.Labels{Labels: labels},
		}
	}
	return out
}

// commit commits the intents of all tasks of the plan. It returns the task ids
// that may be launched.
func (f *finePolicy) commit(ctx context.Context, a *fsm.App, p *finePlan, infos map[string]agentInfo) (map[string]bool, error) {
	var launches []*fsmpb.ExecutorLaunch
	executors := make(map[uint64]*fsm.AgentExecutor) // by the task that starts them
	for _, g := range p.usable {
		if len(g.tasks) == 0 {
			continue
		}
		first := uint64(g.tasks[0].ID)
		if g.executor != nil {
			first = g.executor.First
		} else {
			resources, err := encodeResources(g.started)
			if err != nil {
				return nil, err
			}
			executors[first] = &fsm.AgentExecutor{
				AgentId: g.agentID, First: first, Cpus: f.fine.settings.AgentExecutorCores, MemMib: f.fine.settings.MemoryMiB,
				Resources: resources, Fingerprint: infos[g.agentID].fingerprint,
			}
		}
		for _, t := range g.tasks {
			f.fine.reporter.launching(t.ID)
			launches = append(launches, &fsmpb.ExecutorLaunch{
				Number: uint64(t.ID), AgentId: g.agentID, Host: g.host, Cpus: t.CPUs, MemMib: t.MemoryMiB, Name: t.Name, Executor: first,
				Key: fsm.Clip(t.Key, MaxTaskKey), Gpus: int64(t.GPUs), Ports: t.ports,
			})
		}
	}
	slices.SortFunc(launches, func(a, b *fsmpb.ExecutorLaunch) int { return int(int64(a.Number) - int64(b.Number)) })
	f.fine.member.Load().NarrowGrant(planner.Grant{Launches: launches, Executors: slices.Collect(maps.Values(executors))})
	committed := make(map[string]bool)
	size := func(l *fsmpb.ExecutorLaunch) int { return proto.Size(l) + proto.Size(executors[l.Number]) }
	for len(launches) > 0 {
		chunk := launches[:framework.BatchLen(launches, tasksPerEntry, size)]
		launches = launches[len(chunk):]
		body := &fsmpb.LaunchTasks{AppId: a.ID, Launches: chunk}
		for _, l := range chunk {
			if x := executors[l.Number]; x != nil {
				body.Executors = append(body.Executors, x)
			}
		}
		if err := f.commitChunk(ctx, body, committed); err != nil {
			return nil, err
		}
	}
	f.fine.m.Launches.Add(float64(len(committed)))
	return committed, nil
}

func (f *finePolicy) commitChunk(ctx context.Context, body *fsmpb.LaunchTasks, committed map[string]bool) error {
	began := time.Now()
	r, err := f.session.Writer().Write(ctx, fsm.NumberLaunchTasks, body)
	if err != nil {
		return fmt.Errorf("commit launch intents: %w", err)
	}
	f.fine.m.IntentSeconds.Observe(time.Since(began).Seconds())
	for i, l := range body.Launches {
		refused := fsm.ResultError(r)
		if i < len(r.Launches) {
			refused = fsm.ResultError(&fsmpb.Result{Code: r.Launches[i].Code, Message: r.Launches[i].Message})
		}
		if refused == nil {
			committed[strconv.FormatUint(l.Number, 10)] = true
			continue
		}
		f.fine.cfg.Logger.Info("launch was overtaken", "task", l.Number, "outcome", refused)
		if l.Key != "" { // a Program gets no update
			f.fine.setProblem(fmt.Errorf("the launch of %.100q was refused; see the log: %w", l.Key, refused))
		}
		f.fine.reporter.reportEnd(int64(l.Number), TaskUpdate{ExecutorID: l.AgentId, State: mesosutil.TaskLost, Message: refused.Error()})
	}
	return nil
}

// refuse reports a task that cannot be launched as described.
func (f *Fine) refuse(t TaskDescription, err *TaskError) {
	f.cfg.Logger.Error("a task cannot be launched", "error", err)
	f.scheduler.TaskRefused(t, err)
}
