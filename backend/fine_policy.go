package backend

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/mesossize"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// finePolicy runs the tasks of a task scheduler.
type finePolicy struct {
	fine    *Fine
	session *framework.Session
	losses  map[string]*loss // by agent
	orphans []string         // agents whose executor has ended in the log, but perhaps not in Mesos
	adopted bool
	checked map[executorKey]bool // see describe
	release uint32               // see application.workerRelease

	batchCores int // the most that the scheduler is shown of an agent; 0: all

	// These matter under a limit.
	spareSince time.Time         // since when it has had room for another executor
	unused     map[string]uint64 // agents for which the scheduler had no task, with the value of choices then
	choices    uint64
}

func newFinePolicy(f *Fine, s *framework.Session) *finePolicy {
	return &finePolicy{fine: f, session: s, losses: make(map[string]*loss), unused: make(map[string]uint64), checked: make(map[executorKey]bool)}
}

// Close withdraws the demand.
func (f *finePolicy) Close() { f.fine.wantNothing() }

// Subscribed lets the task scheduler adopt what there is. By now every intent is in the
// state whose ACCEPT can have reached Mesos: that of an older leader is refused since
// this one subscribed, and it came after its intent.
func (f *finePolicy) Subscribed(context.Context) error {
	f.adopted = true
	v := f.fine.cfg.State.View()
	if a, found := v.App(f.fine.cfg.AppID); found {
		f.fine.reporter.adopt(v, a)
		f.catchUp()
	}
	return nil
}

// Rescan tells of the ends that were missed.
func (f *finePolicy) Rescan() {
	f.session.Revive()
	if f.adopted {
		f.catchUp()
	}
}

// catchUp reports the ends of executors and tasks that this session has not seen.
func (f *finePolicy) catchUp() {
	for _, agent := range f.fine.reporter.agents() {
		f.executorEnded(agent, "its end was missed")
	}
	f.fine.reporter.checkAll(f.session)
}

// executorEnded reports the end of the executor on an agent, if it has ended, and frees the agent for another.
func (f *finePolicy) executorEnded(agent, reason string) {
	if f.fine.reporter.reportExecutorLost(agent, reason) {
		f.orphans = append(f.orphans, agent)
		f.session.Revive()
	}
}

// StatusCommitted handles a status that is committed but not acknowledged yet.
func (f *finePolicy) StatusCommitted(st *mesos.TaskStatus, res *fsmpb.StatusResult) {
	id, valid := taskNumber(st.TaskID.Value)
	code := fsm.Code(res.Code)
	if !valid || code == fsm.CodeUnknownTask || code.Refused() {
		f.fine.cfg.Logger.Warn("received a status update for a task that is unknown to this "+
			"application", "task", fsm.Clip(st.TaskID.Value, messageLimit))
		return
	}
	f.noteLoss(st, code)
	f.fine.reporter.reportStatus(f.session, id, st)
	if mesosutil.SparkState(st.GetState()).Finished() {
		f.session.ResourcesFreed()
	}
}

// Changed tells the task scheduler of ends that no status of this session brings.
func (f *finePolicy) Changed(_ context.Context, c *fsm.Change) error {
	if !f.fine.own(c) {
		return nil
	}
	if c.Event == fsm.EventExecutorEnded && c.App != nil {
		f.executorEnded(c.TaskID, c.Reason)
	}
	if e := c.Executor; e != nil && e.State.Terminal() {
		f.fine.reporter.check(f.session, int64(e.Number))
		if (e.Dropped || refused(e)) && e.Number == e.First && !f.liveOn(e.AgentID, every) {
			f.lose(e.AgentID, "its first task never reached it", 0)
		}
	}
	return nil
}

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

// The size of tasks is only known once the scheduler has chosen them, and they cannot wait for
// another offer, because ids must grow. So after large tasks, the scheduler is shown fewer cores,
// and tasks are only returned to it if their call could not be sent at all.

// maxFineAccept leaves room for JSON, in which data are a third longer.
const maxFineAccept = mesossize.MaxCall / 2

// limitToBatch returns the offers, limited to the cores that one batch of tasks of the recent size would use.
func (f *finePolicy) limitToBatch(offers []WorkerOffer) []WorkerOffer {
	out := slices.Clone(offers)
	for i := range out {
		if f.batchCores > 0 {
			out[i].Cores, out[i].CPUs = min(out[i].Cores, f.batchCores), min(out[i].CPUs, float64(f.batchCores))
		}
	}
	return out
}

// limitAccepts takes the tasks out of the plan that are too much for one ACCEPT, and tells the
// scheduler that they are lost. offers are those of the plan.
func (f *finePolicy) limitAccepts(p *finePlan, infos map[string]agentInfo, offers []WorkerOffer) {
	shown := f.limitToBatch(offers)
	f.batchCores = 0
	for i, g := range p.usable {
		if len(g.tasks) == 0 {
			continue
		}
		tasks := g.infos(infos[g.agentID].info, f.fine.settings.labels)
		if cores := batchCores(g.tasks, tasks); f.batchCores == 0 || cores < f.batchCores {
			f.batchCores = cores
		}
		n := fitting(tasks, maxFineAccept)
		for _, t := range g.tasks[n:] {
			f.fine.reporter.launching(t.ID)
			f.fine.reporter.reportEnd(t.ID, TaskUpdate{ExecutorID: g.agentID, State: mesosutil.TaskLost, Message: "not launched: the tasks for this agent are too large for one call to Mesos"})
		}
		g.more = n < len(tasks) || shown[i].Cores < offers[i].Cores
		g.tasks = g.tasks[:n]
	}
}

// batchCores returns how many cores tasks like these use when they fill one batch.
func batchCores(tasks []fineTask, infos []mesos.TaskInfo) int {
	var size, cpus, most float64
	for i, t := range tasks {
		size, cpus, most = size+float64(mesossize.Task(&infos[i])), cpus+t.CPUs, max(most, t.CPUs)
	}
	return int(max(math.Ceil(most), cpus*mesossize.MaxBatch/size))
}
