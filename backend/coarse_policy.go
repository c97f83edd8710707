package backend

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesossize"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/fetch"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// This file keeps an application's executors at the requested totals. In each step of the engine, Place decides on the
// offers (coarse_decide.go), commits an intent for each executor, and only then sends ACCEPT. What is wanted and what
// is running are both in the replicated state, so a new leader needs nothing from its predecessor's policy.

// launchesPerStep is the maximum number of executors that one step launches. Their intents are committed as one log
// entry.
const launchesPerStep = 256

// gpuOfferTimeout is how long to wait for an offer with GPUs before resubscribing to ask for them. Some masters send
// such offers to every framework, which makes that unnecessary.
const gpuOfferTimeout = time.Second

// rebuildAfter is how long an application asks for no room after its tasks could not be built. Otherwise, the board would keep
// room for it, and have it try again at once.
const rebuildAfter = 30 * time.Second

// coarsePolicy is the framework.Policy of coarse-grained mode. It lasts for one session of the engine, and only the
// session's goroutine uses it, so it has no lock.
type coarsePolicy struct {
	app     *application
	session *framework.Session

	launching     bool      // see offerPlan.Launching
	localitySince time.Time // see offerPlan.LocalitySince
	largest       Room      // the maximum of each resource in any one offer so far
	noGPUsSince   time.Time // when a profile began to wait for an offer with GPUs; zero if none does
	rebuildAt     time.Time // see rebuildAfter
	shuffles      *shuffleRegistrations
}

func newCoarsePolicy(app *application, s *framework.Session) *coarsePolicy {
	return &coarsePolicy{app: app, session: s, shuffles: newShuffleRegistrations(app)}
}

// Subscribed does nothing, because Place reads what is wanted from the state.
func (*coarsePolicy) Subscribed(context.Context) error { return nil }

// StatusCommitted does nothing, because Changed learns from the state what has become of an executor.
func (*coarsePolicy) StatusCommitted(*mesos.TaskStatus, *fsmpb.StatusResult) {}

// HandleFailure forgets an agent that is lost. Its executors need no handling here, because Mesos also sends a status
// for each.
func (p *coarsePolicy) HandleFailure(e scheduler.EventFailure) {
	if e.ExecutorID == "" {
		p.app.forgetAgent(e.AgentID)
	}
}

// Drain commits the start of maintenance for the agents that have executors. The driver learns of it from the state,
// and can then decommission them. Drain reports whether the state has all of these times.
func (p *coarsePolicy) Drain(ctx context.Context, agents map[string]time.Time) (bool, error) {
	body := &fsmpb.AnnounceMaintenance{AppId: p.app.cfg.AppID}
	for e := range liveOf(p.app.cfg.State.View(), p.app.cfg.AppID) {
		if at, leaves := agents[e.AgentID]; leaves && e.MaintenanceMs != at.UnixMilli() {
			body.Agents = append(body.Agents, &fsmpb.Maintenance{AgentId: e.AgentID, StartMs: at.UnixMilli()})
		}
	}
	if len(body.Agents) == 0 { // nothing new to announce
		return true, nil
	}
	r, err := p.session.Writer().Write(ctx, fsmpb.NumberAnnounceMaintenance, body)
	if err != nil {
		return false, fmt.Errorf("commit the maintenance of agents: %w", err)
	}
	return !fsm.Code(r.Code).Refused(), nil // rejected if the application has been stopped meanwhile
}

// Close withdraws the application's request from the planner, and ends the registrations with shuffle services.
func (p *coarsePolicy) Close() {
	// This only saves wake-ups: the planner reads the demand for executors from the state, and skips applications that
	// Mesos has refused.
	p.app.withdrawRequest()
	p.shuffles.close()
}

// Rescan registers the application with the shuffle services of its agents, and revives offers. It includes the agents
// whose executors have ended, because other executors still read the files there.
func (p *coarsePolicy) Rescan() {
	if a, found := p.app.current(); found {
		for _, agent := range a.Agents {
			p.shuffles.register(agent.Id, agent.Host, a.Framework.ID)
		}
	}
	for e := range liveOf(p.app.cfg.State.View(), p.app.cfg.AppID) {
		p.registerIfRunning(e)
	}
	p.session.Revive()
}

// registerIfRunning registers the application with the shuffle service on an executor's agent, if the executor is
// running.
func (p *coarsePolicy) registerIfRunning(e *fsm.Executor) {
	if e.State == fsm.ExecutorRunning {
		p.shuffles.register(e.AgentID, e.Host, e.FrameworkID)
	}
}

// Changed revives offers after a change that may call for a launch: new totals, a host that is admitted again, or an
// executor that needs a replacement.
func (p *coarsePolicy) Changed(ctx context.Context, c *fsm.Change) error {
	if !p.app.isOwnChange(c) {
		return nil
	}
	if c.Executor != nil {
		p.executorChanged(c.Executor)
		return nil
	}
	switch c.Event {
	case "totals":
		p.session.Revive()
		return p.app.cfg.failpoint(ctx, framework.FailTotalsCommitted)
	case "admit":
		p.session.Revive()
	}
	return nil
}

// executorChanged handles a change of one of the application's executors.
func (p *coarsePolicy) executorChanged(e *fsm.Executor) {
	p.registerIfRunning(e)
	if e.State.Terminal() || p.app.settings.replacesEarly(e) {
		p.session.Revive() // it may have to be replaced
	}
	if e.State.Terminal() {
		a, found := p.app.current()
		if found && e.State == fsm.ExecutorFailed && a.Excluded(e.AgentID, "", p.app.cfg.LogTime().UnixMilli()) != nil {
			p.app.cfg.Logger.Warn("Excluding Mesos agent " + e.AgentID + " due to too many failures; is Spark installed on it?")
		}
	}
}

// Place launches executors on the current offers, and returns whether the application wants more. Offers are revived
// only while executors are missing. Spark, by contrast, revives them whenever an executor ends, and never when the
// total is raised.
func (p *coarsePolicy) Place(ctx context.Context) (framework.Demand, error) {
	if err := p.app.commitOptions(ctx, p.session.Writer()); err != nil {
		return framework.DemandNone, err
	}
	a, found := p.app.current()
	if !found {
		return framework.DemandNone, nil
	}
	if wait := p.rebuildAt.Sub(p.app.cfg.Clock()); wait > 0 {
		p.app.withdrawRequest()
		p.session.Decline(wait, framework.OfferIDs(p.session.Offers())...)
		p.session.WakeIn(wait)
		return framework.DemandNone, nil
	}
	sit := offerSituation{
		App: a, Settings: p.app.settings, Offers: p.session.Offers(), Now: p.app.cfg.LogTime(),
		Launching: p.launching, LocalitySince: p.localitySince, MaxLaunches: launchesPerStep,
		Live: slices.Collect(liveOf(p.app.cfg.State.View(), a.ID)),
	}
	d := newDecision(sit)
	resp := p.app.requestRoom(p.session, d.request())
	if len(sit.Offers) > 0 {
		if d.wantsAny() && p.app.mustAwaitMaster(p.session) {
			return framework.DemandPending, nil
		}
		if err := p.useOffers(ctx, sit); err != nil {
			return framework.DemandNone, err
		}
	}
	// d was counted before this step's launches. Committing them causes another step, which withdraws the demand if it
	// is met.
	if a.Stopped || !d.wantsAny() || d.cores >= p.app.settings.maxCores {
		p.app.trimAgents()
		return framework.DemandNone, nil
	}
	if resp.Blocked { // the board wakes the engine when the limits allow more
		return framework.DemandNone, nil
	}
	return framework.DemandNow, p.resubscribeForGPUs(d)
}

// resubscribeForGPUs returns framework.ErrResubscribe if a resource profile has lacked GPUs for gpuOfferTimeout, and
// the subscription does not ask for them. That ends the session, and the next one subscribes with the capability for
// GPUs.
func (p *coarsePolicy) resubscribeForGPUs(d *decision) error {
	lacksGPUExecutors := func(t *fsm.ProfileTotal) bool { return t.Gpus > 0 && d.live[t.Profile] < t.Total }
	if p.largest.GPUs > 0 || p.app.subscribedForGPUs() || !slices.ContainsFunc(d.totals, lacksGPUExecutors) {
		p.noGPUsSince = time.Time{}
		return nil
	}
	now := p.app.cfg.Clock()
	if p.noGPUsSince.IsZero() {
		p.noGPUsSince = now
	}
	remaining := p.noGPUsSince.Add(gpuOfferTimeout).Sub(now)
	if remaining <= 0 {
		return framework.ErrResubscribe
	}
	p.session.WakeIn(remaining)
	return nil
}

// useOffers decides on the offers in sit, declines the unused ones, and launches executors on the rest.
func (p *coarsePolicy) useOffers(ctx context.Context, sit offerSituation) error {
	p.app.cfg.Logger.Debug(fmt.Sprintf("Received %d resource offers.", len(sit.Offers)))
	p.observeOffers(sit.Offers)
	var plan offerPlan
	// Decide inside a grant: from then until EndGrant, the planner counts the launches as if they were committed, so
	// that no other job is given the same room.
	member := p.app.member.Load()
	member.BeginGrant(sit.App, func(allowed planner.Allowance) planner.Grant {
		sit.allowed, sit.member = allowed, member
		plan = decideOffers(sit)
		return planner.Grant{Launches: plan.intents()}
	})
	defer member.EndGrant()
	p.launching, p.localitySince = plan.Launching, plan.LocalitySince
	p.app.rememberAgents(&plan)
	p.updateStatus(sit.App, sit.Live, plan)
	p.app.yieldClaimedAgents(sit.allowed, &plan)
	p.app.decline(ctx, p.session, plan.Declines)
	if err := p.launch(ctx, sit.App, plan); err != nil {
		return err
	}
	if !plan.Retry.IsZero() {
		p.session.ReviveIn(plan.Retry.Sub(sit.Now)) // the refusal of these offers may last longer
	}
	// Offers that were declined only because of launchesPerStep are needed again at once.
	if slices.ContainsFunc(plan.Declines, func(d declinedOffer) bool { return d.Reason == framework.ReasonBatch }) {
		p.session.Revive()
	}
	return nil
}

// observeOffers updates p.largest.
func (p *coarsePolicy) observeOffers(offers []mesos.Offer) {
	for i := range offers {
		free := roomIn(offers[i].Resources)
		p.largest = Room{max(p.largest.Cores, free.Cores), max(p.largest.MemMiB, free.MemMiB), max(p.largest.GPUs, free.GPUs)}
	}
}

// updateStatus counts a plan's declined offers. If the plan launches nothing, it also sets the application's problem
// when all offered agents are excluded, or when an executor is too large for every agent.
func (p *coarsePolicy) updateStatus(a *fsm.App, live []*fsm.Executor, plan offerPlan) {
	p.app.countDeclines(plan.Declines)
	p.app.setProblem(nil)
	if len(plan.Accepts) > 0 {
		return
	}
	hasOtherReason := func(d declinedOffer) bool {
		return d.Reason != framework.ReasonExcluded && d.Reason != framework.ReasonMaintenance
	}
	if len(plan.Declines) > 0 && !slices.ContainsFunc(plan.Declines, hasOtherReason) {
		p.app.setProblem(ErrAllExcluded)
		return
	}
	settings := p.app.settings
	for _, t := range a.Totals {
		if slices.ContainsFunc(live, func(e *fsm.Executor) bool { return e.Profile == t.Profile }) {
			continue // a live executor proves that the profile fits, even if this leader has seen only full agents
		}
		if n, _ := settings.smallestExecutor(t); p.app.member.Load().KnowsAgentFor(n) {
			continue
		}
		required, largest := settings.need(t), p.largest
		required.cores = max(required.cores, 1)
		if t.Total > 0 && (float64(required.cores) > largest.Cores ||
			float64(required.memMiB) > largest.MemMiB || float64(required.gpus) > largest.GPUs) {
			p.app.setProblem(&OversizedError{
				Profile: t.Profile, Cores: required.cores, MemMiB: required.memMiB, GPUs: required.gpus,
				LargestCores: largest.Cores, LargestMemMiB: largest.MemMiB, LargestGPUs: largest.GPUs,
			})
			return
		}
	}
}

// launch builds the tasks of a plan, commits their intents, and then sends ACCEPT for those that the state machine has
// accepted. If the leader dies after the commit, its successor finds the intents and asks Mesos what has become of
// them.
func (p *coarsePolicy) launch(ctx context.Context, a *fsm.App, plan offerPlan) error {
	if len(plan.Accepts) == 0 {
		return nil
	}
	tasks, err := p.buildTasks(a, plan)
	if err != nil {
		p.app.cfg.Logger.Error("cannot build the Mesos tasks that launch executors", "error", err)
		p.app.setProblem(err)
		p.rebuildAt = p.app.cfg.Clock().Add(rebuildAfter)
		p.session.WakeIn(0)
		for _, accept := range plan.Accepts {
			p.session.Decline(p.app.settings.refuse.Offer, accept.OfferID)
		}
		return nil
	}
	uploads := make(map[string]bool) // the tasks that fetch files from the nodes
	for _, task := range slices.Concat(tasks...) {
		uploads[task.TaskID.Value] = slices.ContainsFunc(task.Command.GetURIs(), fetch.IsUpload)
	}
	// An offer can be accepted only once. The executors that don't fit into its call are dropped from the plan before
	// the commit, and wait for the next offer.
	accepts := make([]framework.Accept, len(plan.Accepts))
	for i := range plan.Accepts {
		accept, fitting := &plan.Accepts[i], countFitting(tasks[i], mesossize.MaxBatch)
		accepts[i] = framework.Accept{
			OfferIDs: []string{accept.OfferID}, AgentID: accept.AgentID, Host: accept.Host, Tasks: tasks[i][:fitting],
			RefuseFor: framework.DefaultRefusal, More: fitting < len(tasks[i]),
		}
		accept.Launches = accept.Launches[:fitting]
		slices.Reverse(accepts[i].Tasks) // Spark puts each new task in front
	}
	committed, err := p.commitIntents(ctx, a, plan, uploads)
	if err != nil {
		return err
	}
	for i := range accepts {
		accepts[i].Tasks = committedTasks(accepts[i].Tasks, committed)
	}
	return p.session.Launch(ctx, accepts)
}

// buildTasks returns the Mesos tasks for each of a plan's accepts. It runs before the intents are committed, so that
// none is committed for a task that cannot be built.
func (p *coarsePolicy) buildTasks(a *fsm.App, plan offerPlan) ([][]mesos.TaskInfo, error) {
	out := make([][]mesos.TaskInfo, len(plan.Accepts))
	for i, acc := range plan.Accepts {
		for n := range acc.Launches {
			t, err := p.app.settings.taskInfo(&acc.Launches[n], &acc, &a.Framework, p.app.build.command)
			if err == nil {
				err = checkStartable(&t)
			}
			if err != nil {
				return nil, err
			}
			out[i] = append(out[i], t)
		}
	}
	return out, nil
}

// intents returns the launches of a plan in the form that the log stores, ordered by executor number.
func (p *offerPlan) intents() (all []*fsmpb.ExecutorLaunch) {
	for _, acc := range p.Accepts {
		for _, l := range acc.Launches {
			all = append(all, &fsmpb.ExecutorLaunch{
				Number: l.Number, Profile: l.Profile, AgentId: acc.AgentID, Host: acc.Host, Cores: l.Cores, MemMib: l.MemMiB,
				Gpus: l.GPUs,
			})
		}
	}
	slices.SortFunc(all, func(a, b *fsmpb.ExecutorLaunch) int { return cmp.Compare(a.Number, b.Number) })
	return all
}

// commitIntents commits the intents of a plan as one entry, and returns the IDs of the tasks that may be launched. The
// state machine checks each intent again, and may reject it, for example if the total or a limit has been lowered since
// the decision. uploads tells, by task ID, which executors fetch uploaded files.
func (p *coarsePolicy) commitIntents(ctx context.Context, a *fsm.App, plan offerPlan, uploads map[string]bool) (map[string]bool, error) {
	body := &fsmpb.LaunchExecutors{AppId: a.ID, Launches: plan.intents()}
	for _, l := range body.Launches {
		l.Uploads = uploads[strconv.FormatUint(l.Number, 10)]
	}
	began := time.Now()
	r, err := p.session.Writer().Write(ctx, fsmpb.NumberLaunchExecutors, body)
	if err != nil {
		return nil, fmt.Errorf("commit launch intents: %w", err)
	}
	p.app.metrics.IntentSeconds.Observe(time.Since(began).Seconds())
	committed := make(map[string]bool)
	for i, l := range r.Launches {
		if fsm.Code(l.Code).Refused() {
			p.app.cfg.Logger.Info("launch was overtaken", "executor", body.Launches[i].Number, "outcome", l.Message)
			continue
		}
		committed[strconv.FormatUint(body.Launches[i].Number, 10)] = true
	}
	p.app.metrics.Launches.Add(float64(len(committed)))
	return committed, nil
}
