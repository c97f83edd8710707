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
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file launches fine-grained tasks. In each step of the engine, Place narrows the offers down to what the
// application may use, asks the task scheduler for tasks, commits an intent for each, and only then sends ACCEPT. The
// intents don't include the tasks' data, so no leader can repeat a launch. A task that does not reach its executor is
// reported as lost, and the scheduler must launch it again under a new ID.
//
// A task that is invalid is rejected before anything is committed (Fine.rejectTask). A task that is to be launched is
// first opened in the reporter, which then reports its end exactly once; see fine_report.go.

// finePolicy is the framework.Policy of fine-grained mode. It lasts for one session of the engine, and only the
// session's goroutine uses it, so it has no lock. What must outlast a session is in the replicated state or in
// Fine.reporter.
type finePolicy struct {
	fine    *Fine
	session *framework.Session
	losses  map[string]*executorLoss // executors whose end is not committed yet, by agent
	orphans []string                 // agents whose executor has ended in the state, but perhaps not in Mesos
	adopted bool                     // Subscribed has been called, so the scheduler may be sent updates
	checked map[executorKey]bool     // executors whose description is known to be valid; see describeExecutors
	release uint32                   // the latest result of application.workerRelease

	batchCores int // the maximum that the scheduler is shown of an agent; 0: all. See limitToBatch.

	// These fields matter only under a limit; see fine_limits.go.
	spareSince time.Time         // since when the limits have had room for another executor; zero if they have none
	unused     map[string]uint64 // agents for which the scheduler had no task, with the value of choices at that time
	choices    uint64            // how often the scheduler has been asked under a limit
}

func newFinePolicy(f *Fine, s *framework.Session) *finePolicy {
	return &finePolicy{
		fine: f, session: s,
		losses: make(map[string]*executorLoss), unused: make(map[string]uint64), checked: make(map[executorKey]bool),
	}
}

// Close withdraws the application's request from the planner.
func (f *finePolicy) Close() { f.fine.withdrawRequest() }

// Subscribed lets the task scheduler adopt the tasks and executors in the state. At this point, no earlier leader can
// have launched a task that the log lacks: it sent each ACCEPT only after committing the intents, and Mesos rejects its
// calls once this leader has subscribed.
func (f *finePolicy) Subscribed(context.Context) error {
	f.adopted = true
	v := f.fine.cfg.State.View()
	if a, found := v.App(f.fine.cfg.AppID); found {
		f.fine.reporter.adopt(v, a)
		f.catchUp()
	}
	return nil
}

// Rescan revives offers, and reports the ends that were among the changes that the session has missed. Before the first
// subscription, it leaves those reports to Subscribed.
func (f *finePolicy) Rescan() {
	f.session.Revive()
	if f.adopted {
		f.catchUp()
	}
}

// catchUp reports the ends of executors and tasks that this session has not seen.
func (f *finePolicy) catchUp() {
	for agent := range f.fine.reporter.executors {
		f.executorEnded(agent, "its end was missed")
	}
	f.fine.reporter.checkAll(f.session)
}

// executorEnded tells the scheduler if the executor that it knows on an agent has ended in the state. It then schedules
// the executor's shutdown, and revives offers, because the agent may get another executor.
func (f *finePolicy) executorEnded(agent, reason string) {
	if f.fine.reporter.reportExecutorLost(agent, reason) {
		f.orphans = append(f.orphans, agent)
		f.session.Revive()
	}
}

// StatusCommitted passes a status on to the task scheduler. The status is committed but not acknowledged yet, so if
// this leader dies first, Mesos resends it to the next one, together with the task's result.
func (f *finePolicy) StatusCommitted(st *mesos.TaskStatus, res *fsmpb.StatusResult) {
	id, isNumber := parseTaskID(st.TaskID.Value)
	code := fsm.Code(res.Code)
	if !isNumber || code == fsm.CodeUnknownTask || code.Refused() {
		f.fine.cfg.Logger.Warn("received a status update for a task that is unknown to this "+
			"application", "task", fsmpb.Clip(st.TaskID.Value, maxMessageBytes))
		return
	}
	f.observeStatus(st, code)
	f.fine.reporter.reportStatus(f.session, id, st)
	if mesosutil.SparkState(st.GetState()).Finished() {
		f.session.ResourcesFreed()
	}
}

// Changed handles the ends of executors and tasks that appear in the state, whether or not a status of this session
// caused them.
func (f *finePolicy) Changed(_ context.Context, c *fsm.Change) error {
	if !f.fine.isOwnChange(c) {
		return nil
	}
	if c.Event == fsm.EventExecutorEnded && c.App != nil {
		f.executorEnded(c.TaskID, c.Reason)
	}
	if e := c.Executor; e != nil && e.State.Terminal() {
		f.fine.reporter.check(f.session, int64(e.Number))
		// An executor starts with its first task. If that task never arrived and no other is live, the executor exists
		// only in the state.
		if (e.Dropped || wasRefused(e)) && e.Number == e.First && !f.hasLiveTask(e.AgentID, anyTask) {
			f.markLost(e.AgentID, "its first task never reached it", 0)
		}
	}
	return nil
}

const (
	// fineRefusal is how long Mesos is asked to withhold unused resources. It is short because tasks end quickly.
	fineRefusal = time.Second
	// tasksPerEntry is the maximum number of tasks that one log entry launches or kills.
	tasksPerEntry = 1000
)

// Place finishes the pending work on executors and tasks, passes the offers to the task scheduler, and launches the
// tasks that it chooses.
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
	// Orphans must be shut down before their agents' offers are used.
	f.shutDownOrphans(ctx)
	if f.fine.reviveRequested.Swap(false) {
		f.session.Revive()
	}
	if f.fine.async != nil && !f.fine.async.HasTasks() {
		f.fine.requestRoom(f.session, board.Request{})
		f.spareSince = time.Time{}
		f.trimAgents()
		f.session.Decline(framework.DefaultRefusal, framework.OfferIDs(f.session.Offers())...)
		return framework.DemandNone, nil
	}
	resp := f.fine.requestRoom(f.session, f.request())
	if offers := f.session.Offers(); len(offers) > 0 {
		if f.fine.mustAwaitMaster(f.session) {
			return framework.DemandPending, nil
		}
		if err := f.useOffers(ctx, offers, now); err != nil {
			return framework.DemandNone, err
		}
	}
	if resp.Blocked { // the board wakes the engine when the limits allow more
		return framework.DemandNone, nil
	}
	return framework.DemandNow, nil
}

// declineBarred takes the agents that are out of service out of a plan. An executor that is there already keeps getting tasks.
func (f *finePolicy) declineBarred(a *fsm.App, plan *finePlan) {
	executor, _ := f.fine.settings.smallestExecutor(nil)
	plan.usable = slices.DeleteFunc(plan.usable, func(ao *agentOffers) bool {
		barred := ao.executor == nil && f.fine.member.Load().IsBarred(a, executor, ao.agentID, ao.host)
		if barred {
			plan.decline(ao, framework.ReasonExcluded, nil)
		}
		return barred
	})
}

// useOffers launches tasks on the offers, or declines them.
func (f *finePolicy) useOffers(ctx context.Context, offers []mesos.Offer, now time.Time) error {
	a, found := f.fine.current()
	if !found {
		return nil
	}
	f.fine.cfg.Logger.Debug(fmt.Sprintf("Received %d resource offers.", len(offers)))
	// Find the agents on which a task could run.
	logTime := f.fine.cfg.LogTime()
	isLost := func(agent string) bool { return f.losses[agent] != nil || f.fine.reporter.isLossUnreported(a, agent) }
	plan := classifyOffers(a, f.fine.settings, offers, logTime, isLost)
	f.checkExecutors(ctx, &plan)
	f.declineBarred(a, &plan)
	f.followRelease(a)
	descriptions, problem := f.describeExecutors(a, &plan)
	if problem == nil && (f.fine.cfg.Executor != nil || f.fine.cfg.Worker != nil) { // Spark's users get this from the Shortage
		problem = plan.checkRoom(a, f.fine.settings)
	}
	f.fine.setProblem(problem)

	// Cut the offers down to what the planner allows. The grant keeps that room from other jobs until the intents are
	// committed.
	var allowed planner.Allowance
	member := f.fine.member.Load()
	member.BeginGrant(a, func(given planner.Allowance) planner.Grant {
		allowed = given
		f.applyLimits(a, &plan, allowed, now)
		return plan.grant(a, f.fine.settings)
	})
	defer member.EndGrant()
	if plan.retryMs != 0 {
		f.session.ReviveIn(time.UnixMilli(plan.retryMs).Sub(logTime))
	}
	if len(plan.usable) > 0 {
		if err := f.chooseAndLaunch(ctx, a, &plan, descriptions, len(allowed.Limits) > 0); err != nil {
			return err
		}
	}

	// Record why the other offers are unused, and return them.
	f.fine.countDeclines(plan.declines)
	outcome := &offerPlan{Accepts: plan.accepts, Declines: plan.declines}
	f.fine.rememberAgents(outcome)
	f.fine.yieldClaimedAgents(allowed, outcome)
	f.fine.decline(ctx, f.session, plan.declines)
	return nil
}

// chooseAndLaunch asks the scheduler for tasks for the plan's usable agents, and launches them. limited tells whether any
// limit applies.
func (f *finePolicy) chooseAndLaunch(
	ctx context.Context, a *fsm.App, plan *finePlan, descriptions map[string]executorDescription, limited bool,
) error {
	f.limitGPUs(plan)
	workerOffers := plan.workerOffers(f.fine.settings)
	tasks := f.fine.scheduler.ResourceOffers(ctx, f.limitToBatch(workerOffers))
	for _, r := range plan.assign(f.fine.settings, tasks, a.NextNumber) {
		f.fine.rejectTask(r.task, r.err)
	}
	f.recordChoice(plan, limited)
	if err := f.describeChosen(a, plan, descriptions); err != nil {
		return err
	}
	f.limitAccepts(plan, descriptions, workerOffers)
	return f.launch(ctx, a, plan, descriptions, workerOffers)
}

// checkExecutors declines the agents whose offers disagree with the state. If Mesos runs an executor that the state
// lacks, such as one from before the agent was away, checkExecutors shuts it down. If the state has an idle executor
// that Mesos lacks, it has ended unnoticed, and is marked as lost.
func (f *finePolicy) checkExecutors(ctx context.Context, plan *finePlan) {
	plan.usable = slices.DeleteFunc(plan.usable, func(ao *agentOffers) bool {
		switch {
		case ao.executor == nil && ao.running:
			if !f.session.SparesUnknownTasks() {
				f.shutDown(ctx, ao.agentID)
			}
			plan.decline(ao, framework.ReasonUnknown, nil)
			return true
		case ao.executor != nil && !ao.running && !f.hasLiveTask(ao.agentID, anyTask):
			f.markLost(ao.agentID, "mesos does not know it any more", 0)
			plan.decline(ao, framework.ReasonLost, nil)
			return true
		}
		return false
	})
}

// launch commits the intents of the plan's tasks, and then sends ACCEPT for those that the state machine has accepted.
// It declines the agents that have no task. workerOffers corresponds to plan.usable.
func (f *finePolicy) launch(
	ctx context.Context, a *fsm.App, plan *finePlan, descriptions map[string]executorDescription, workerOffers []WorkerOffer,
) error {
	committed, err := f.commitIntents(ctx, a, plan, descriptions)
	if err != nil {
		return err
	}
	var accepts []framework.Accept
	for i, ao := range plan.usable {
		if len(ao.tasks) == 0 {
			plan.decline(ao, cmp.Or(ao.coreShortage(f.fine.settings), framework.ReasonNoTask), nil)
			continue
		}
		tasks := committedTasks(ao.taskInfos(descriptions[ao.agentID].info, f.fine.settings.labels), committed)
		// Only a Program's tasks have keys. It might choose the same work and reject its launch again and again, so the
		// agent is refused for a moment.
		if len(tasks) == 0 && ao.tasks[0].Key != "" {
			plan.decline(ao, framework.ReasonNoTask, new(fineRefusal))
			continue
		}
		if committed[strconv.FormatInt(ao.tasks[0].ID, 10)] {
			f.fine.reporter.reportExecutorAdded(ao.agentID, ao.host, workerOffers[i].Cores)
		}
		plan.accepts = append(plan.accepts, acceptedOffer{
			AgentID: ao.agentID, Host: ao.host, left: ao.left, reason: ao.coreShortage(f.fine.settings),
		})
		accepts = append(accepts, framework.Accept{
			OfferIDs: ao.offerIDs(), AgentID: ao.agentID, Host: ao.host, Tasks: tasks,
			RefuseFor: fineRefusal, More: ao.overflowsCall,
		})
	}
	if len(accepts) == 0 {
		return nil
	}
	return f.session.Launch(ctx, accepts)
}

// taskInfos builds the Mesos tasks for the agent. If they start a new executor, it sets that executor's resources.
func (ao *agentOffers) taskInfos(executor *mesos.ExecutorInfo, labels []mesos.Label) []mesos.TaskInfo {
	if ao.newExecutor != nil {
		executor.Resources = ao.newExecutor
	}
	out := make([]mesos.TaskInfo, len(ao.tasks))
	for i, t := range ao.tasks {
		out[i] = mesos.TaskInfo{
			Name: t.Name, TaskID: mesos.TaskID{Value: strconv.FormatInt(t.ID, 10)}, AgentID: mesos.AgentID{Value: ao.agentID},
			Resources: t.resources, Executor: executor, Data: t.Data, Labels: &mesos.Labels{Labels: labels},
		}
	}
	return out
}

// commitIntents commits the intents of all tasks of the plan, in as many entries as they need, and returns the IDs of
// the tasks that may be launched. A new executor is committed in the same entry as its first task.
func (f *finePolicy) commitIntents(
	ctx context.Context, a *fsm.App, plan *finePlan, descriptions map[string]executorDescription,
) (map[string]bool, error) {
	var launches []*fsmpb.ExecutorLaunch
	executors := make(map[uint64]*fsm.AgentExecutor) // by the task that starts them
	for _, ao := range plan.usable {
		if len(ao.tasks) == 0 {
			continue
		}
		firstTask := uint64(ao.tasks[0].ID)
		if ao.executor != nil {
			firstTask = ao.executor.First
		} else {
			resources, err := encodeResources(ao.newExecutor)
			if err != nil {
				return nil, err
			}
			executors[firstTask] = &fsm.AgentExecutor{
				AgentId: ao.agentID, First: firstTask, Cpus: f.fine.settings.AgentExecutorCores, MemMib: f.fine.settings.MemoryMiB,
				Resources: resources, Fingerprint: descriptions[ao.agentID].fingerprint,
			}
		}
		for _, t := range ao.tasks {
			// Open the task before the commit. If the session ends without learning the outcome, the next one compares
			// the open tasks with the state, and reports those that were never launched.
			f.fine.reporter.openLaunched(t.ID)
			launches = append(launches, &fsmpb.ExecutorLaunch{
				Number: uint64(t.ID), AgentId: ao.agentID, Host: ao.host, Cpus: t.CPUs, MemMib: t.MemoryMiB, Name: t.Name,
				Executor: firstTask,
				Key:      fsmpb.Clip(t.Key, MaxTaskKey), Gpus: int64(t.GPUs), Ports: t.ports,
			})
		}
	}
	// The state machine accepts only ascending task IDs, across all agents.
	slices.SortFunc(launches, func(a, b *fsmpb.ExecutorLaunch) int { return cmp.Compare(a.Number, b.Number) })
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
	f.fine.metrics.Launches.Add(float64(len(committed)))
	return committed, nil
}

// commitChunk commits one entry of intents, and adds the accepted ones to committed. It reports each task that the
// state machine has rejected as lost.
func (f *finePolicy) commitChunk(ctx context.Context, body *fsmpb.LaunchTasks, committed map[string]bool) error {
	began := time.Now()
	r, err := f.session.Writer().Write(ctx, fsmpb.NumberLaunchTasks, body)
	if err != nil {
		return fmt.Errorf("commit launch intents: %w", err)
	}
	f.fine.metrics.IntentSeconds.Observe(time.Since(began).Seconds())
	for i, l := range body.Launches {
		// If the whole command was rejected, there are no results for the single launches.
		launchErr := fsm.ResultError(r)
		if i < len(r.Launches) {
			launchErr = fsm.ResultError(&fsmpb.Result{Code: r.Launches[i].Code, Message: r.Launches[i].Message})
		}
		if launchErr == nil {
			committed[strconv.FormatUint(l.Number, 10)] = true
			continue
		}
		f.fine.cfg.Logger.Info("launch was overtaken", "task", l.Number, "outcome", launchErr)
		if l.Key != "" { // a Program ignores updates, so show the error in its status
			f.fine.setProblem(fmt.Errorf("the launch of %.100q was refused; see the log: %w", l.Key, launchErr))
		}
		f.fine.reporter.reportEnd(int64(l.Number), TaskUpdate{ExecutorID: l.AgentId, State: mesosutil.TaskLost, Message: launchErr.Error()})
	}
	return nil
}
