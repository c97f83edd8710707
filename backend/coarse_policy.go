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
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/mesossize"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload/fetch"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// launchesPerStep bounds one log entry.
const launchesPerStep = 256

// waitForGPUs is how long offers with GPUs are waited for. Some masters send them to everyone.
const waitForGPUs = time.Second

// coarsePolicy gets executors for an application.
type coarsePolicy struct {
	app     *application
	session *framework.Session

	launching     bool // since localitySince
	localitySince time.Time
	largest       Room      // the most of each resource that was free on one agent
	noGPUs        time.Time // since when a resource profile has needed GPUs and none were offered
	shuffles      *shuffles
}

func newCoarsePolicy(app *application, s *framework.Session) *coarsePolicy {
	return &coarsePolicy{app: app, session: s, shuffles: newShuffles(app)}
}

// Subscribed has nothing to do: the state says what is wanted.
func (*coarsePolicy) Subscribed(context.Context) error { return nil }

// StatusCommitted has nothing to do: the changes say what became of an executor.
func (*coarsePolicy) StatusCommitted(*mesos.TaskStatus, *fsmpb.StatusResult) {}

// HandleFailure forgets an agent that is lost. Mesos reports each of its tasks as well.
func (p *coarsePolicy) HandleFailure(e scheduler.EventFailure) {
	if e.ExecutorID == "" {
		p.app.forget(e.AgentID)
	}
}

// Drain tells the driver about the maintenance, so that it can drain its executors.
func (p *coarsePolicy) Drain(ctx context.Context, agents map[string]time.Time) (bool, error) {
	body := &fsmpb.AnnounceMaintenance{AppId: p.app.cfg.AppID}
	p.app.cfg.State.View().Live(p.app.cfg.AppID, func(e *fsm.Executor) bool {
		if at, leaves := agents[e.AgentID]; leaves && e.MaintenanceMs != at.UnixMilli() {
			body.Agents = append(body.Agents, &fsmpb.Maintenance{AgentId: e.AgentID, StartMs: at.UnixMilli()})
		}
		return true
	})
	if len(body.Agents) == 0 { // it knows
		return true, nil
	}
	if err := p.app.needs(fsm.NumberAnnounceMaintenance.Since()); err != nil {
		p.app.cfg.Logger.Warn("cannot notify the driver of upcoming agent maintenance", "error", err)
		return false, nil
	}
	r, err := p.session.Writer().Write(ctx, fsm.NumberAnnounceMaintenance, body)
	if err != nil {
		return false, fmt.Errorf("commit the maintenance of agents: %w", err)
	}
	return !fsm.Code(r.Code).Refused(), nil // refused: it was stopped meanwhile
}

// Close withdraws the demand, and ends the registrations with shuffle services.
func (p *coarsePolicy) Close() {
	// This only saves wake-ups: the planner reads the demand for executors from the state, and skips refused applications.
	p.app.wantNothing()
	p.shuffles.close()
}

// Rescan registers the application with the shuffle services of its agents: those of
// executors that have ended keep files that others read.
func (p *coarsePolicy) Rescan() {
	if a, found := p.app.app(); found {
		for _, g := range a.Agents {
			p.shuffles.on(g.Id, g.Host, a.Framework.ID)
		}
	}
	p.app.cfg.State.View().Live(p.app.cfg.AppID, func(e *fsm.Executor) bool {
		p.noteRunning(e)
		return true
	})
	p.session.Revive()
}

func (p *coarsePolicy) noteRunning(e *fsm.Executor) {
	if e.State == fsm.ExecutorRunning {
		p.shuffles.on(e.AgentID, e.Host, e.FrameworkID)
	}
}

// Changed notes what makes offers useful again.
func (p *coarsePolicy) Changed(ctx context.Context, c *fsm.Change) error {
	if !p.app.own(c) {
		return nil
	}
	if c.Executor != nil {
		p.executorChanged(c.Executor)
		return nil
	}
	switch c.Event {
	case "totals":
		p.session.Revive()
		return p.app.cfg.failpoint(ctx, FailTotalsCommitted)
	case "admit":
		p.session.Revive()
	}
	return nil
}

func (p *coarsePolicy) executorChanged(e *fsm.Executor) {
	p.noteRunning(e)
	if e.State.Terminal() || p.app.settings.replacesEarly(e) {
		p.session.Revive() // it may have to be replaced
	}
	if e.State.Terminal() {
		a, found := p.app.app()
		if found && e.State == fsm.ExecutorFailed && a.Excluded(e.AgentID, "", p.app.cfg.LogTime().UnixMilli()) != nil {
			p.app.cfg.Logger.Warn("Excluding Mesos agent " + e.AgentID + " due to too many failures; is Spark installed on it?")
		}
	}
}

// Place launches executors on the current offers. Unlike it, Spark revives offers whenever an executor
// ends, whether it is to be replaced or not, and never when the total is raised.
func (p *coarsePolicy) Place(ctx context.Context) (framework.Demand, error) {
	if err := p.app.commitOptions(ctx, p.session.Writer()); err != nil {
		return framework.DemandNone, err
	}
	a, found := p.app.app()
	if !found {
		return framework.DemandNone, nil
	}
	sit := Situation{
		App: a, Settings: p.app.settings, Offers: p.session.Offers(), Now: p.app.cfg.LogTime(),
		Launching: p.launching, LocalitySince: p.localitySince, MaxLaunches: launchesPerStep,
		Live: liveOf(p.app.cfg.State.View(), a.ID),
	}
	d := newDecision(sit)
	answer := p.app.ask(p.session, d.want())
	if len(sit.Offers) > 0 {
		if d.wantsAny() && p.app.awaitsMaster(p.session) {
			return framework.DemandPending, nil
		}
		if err := p.use(ctx, sit); err != nil {
			return framework.DemandNone, err
		}
	}
	if a.Stopped || !d.wantsAny() || d.cores >= p.app.settings.MaxCores {
		p.app.trimAgents()
		return framework.DemandNone, nil
	}
	if answer.Blocked {
		return framework.DemandNone, nil
	}
	return framework.DemandNow, p.askForGPUs(d)
}

// askForGPUs ends the session if a resource profile needs GPUs and Mesos offers none, because
// the subscription does not ask for them.
func (p *coarsePolicy) askForGPUs(d *decision) error {
	needed := func(t *fsm.ProfileTotal) bool { return t.Gpus > 0 && d.live[t.Profile] < t.Total }
	if p.largest.GPUs > 0 || p.app.subscribedForGPUs() || !slices.ContainsFunc(d.totals, needed) {
		p.noGPUs = time.Time{}
		return nil
	}
	now := p.app.cfg.Clock()
	if p.noGPUs.IsZero() {
		p.noGPUs = now
	}
	left := p.noGPUs.Add(waitForGPUs).Sub(now)
	if left <= 0 {
		return framework.ErrResubscribe
	}
	p.session.WakeIn(left)
	return nil
}

func (p *coarsePolicy) use(ctx context.Context, sit Situation) error {
	p.app.cfg.Logger.Debug(fmt.Sprintf("Received %d resource offers.", len(sit.Offers)))
	p.measure(sit.Offers)
	var plan Plan
	member := p.app.member.Load()
	member.BeginGrant(sit.App, func(allowed planner.Allowance) planner.Grant {
		sit.allowed = allowed
		plan = Decide(sit)
		return planner.Grant{Launches: plan.intents()}
	})
	defer member.EndGrant()
	p.launching, p.localitySince = plan.Launching, plan.LocalitySince
	p.app.remember(&plan)
	p.tally(sit.App, sit.Live, plan)
	p.app.yield(sit.allowed, &plan)
	p.app.decline(ctx, p.session, plan.Declines)
	if err := p.launch(ctx, sit.App, plan); err != nil {
		return err
	}
	if !plan.Retry.IsZero() {
		p.session.ReviveIn(plan.Retry.Sub(sit.Now)) // the refusal of these offers may last longer
	}
	if slices.ContainsFunc(plan.Declines, func(d Decline) bool { return d.Reason == ReasonBatch }) {
		p.session.Revive()
	}
	return nil
}

func (p *coarsePolicy) measure(offers []mesos.Offer) {
	for i := range offers {
		free := roomIn(offers[i].Resources)
		p.largest = Room{max(p.largest.Cores, free.Cores), max(p.largest.MemMiB, free.MemMiB), max(p.largest.GPUs, free.GPUs)}
	}
}

// tally counts what held offers back, and finds out whether an executor is too large for
// every agent, or executors failed on all that have room.
func (p *coarsePolicy) tally(a *fsm.App, live []*fsm.Executor, plan Plan) {
	p.app.holdBack(plan.Declines)
	p.app.setProblem(nil)
	if len(plan.Accepts) > 0 {
		return
	}
	other := func(d Decline) bool { return d.Reason != ReasonExcluded && d.Reason != ReasonMaintenance }
	if len(plan.Declines) > 0 && !slices.ContainsFunc(plan.Declines, other) {
		p.app.setProblem(ErrAllExcluded)
		return
	}
	set := p.app.settings
	for _, t := range a.Totals {
		if slices.ContainsFunc(live, func(e *fsm.Executor) bool { return e.Profile == t.Profile }) {
			continue // it fits, although a new leader may have seen only full agents
		}
		if n, _ := set.smallestExecutor(t); p.app.member.Load().KnowsAgentFor(n) {
			continue
		}
		need, most := set.need(t), p.largest
		need.cores = max(need.cores, 1)
		if t.Total > 0 && (float64(need.cores) > most.Cores || float64(need.mem) > most.MemMiB || float64(need.gpus) > most.GPUs) {
			p.app.setProblem(&OversizedError{t.Profile, need.cores, need.mem, most.Cores, most.MemMiB, need.gpus, most.GPUs})
			return
		}
	}
}

// launch commits the intents of a plan and carries them out.
func (p *coarsePolicy) launch(ctx context.Context, a *fsm.App, plan Plan) error {
	if len(plan.Accepts) == 0 {
		return nil
	}
	tasks, err := p.tasks(a, plan)
	if err != nil {
		p.app.cfg.Logger.Error("cannot build the Mesos tasks that launch executors", "error", err)
		p.app.setProblem(err)
		for _, accept := range plan.Accepts {
			p.session.Decline(p.app.settings.Refuse.Offer, accept.OfferID)
		}
		return nil
	}
	uploads := make(map[string]bool) // the tasks that fetch files from the nodes
	for _, task := range slices.Concat(tasks...) {
		uploads[task.TaskID.Value] = slices.ContainsFunc(task.Command.GetURIs(), fetch.IsUpload)
	}
	accepts := make([]framework.Accept, len(plan.Accepts))
	for i := range plan.Accepts {
		acc, n := &plan.Accepts[i], fitting(tasks[i], mesossize.MaxBatch)
		accepts[i] = framework.Accept{
			OfferIDs: []string{acc.OfferID}, AgentID: acc.AgentID, Host: acc.Host, Tasks: tasks[i][:n], RefuseFor: framework.DefaultRefusal, More: n < len(tasks[i]),
		}
		acc.Launches = acc.Launches[:n]
		slices.Reverse(accepts[i].Tasks) // Spark puts each new task in front
	}
	committed, err := p.commit(ctx, a, plan, uploads)
	if err != nil {
		return err
	}
	for i := range accepts {
		accepts[i].Tasks = committedTasks(accepts[i].Tasks, committed)
	}
	return p.session.Launch(ctx, accepts)
}

// tasks builds the tasks before their intents are committed, so that none is committed for a task that
// cannot be built.
func (p *coarsePolicy) tasks(a *fsm.App, plan Plan) ([][]mesos.TaskInfo, error) {
	out := make([][]mesos.TaskInfo, len(plan.Accepts))
	for i, acc := range plan.Accepts {
		for n := range acc.Launches {
			t, err := p.app.settings.task(&acc.Launches[n], &acc, &a.Framework, p.app.cfg.Command)
			if err == nil {
				err = startable(&t)
			}
			if err != nil {
				return nil, err
			}
			out[i] = append(out[i], t)
		}
	}
	return out, nil
}

// intents returns the launches of a plan, by number.
func (p *Plan) intents() (all []*fsmpb.ExecutorLaunch) {
	for _, acc := range p.Accepts {
		for _, l := range acc.Launches {
			all = append(all, &fsmpb.ExecutorLaunch{
				Number: l.Number, Profile: l.Profile, AgentId: acc.AgentID, Host: acc.Host, Cores: l.Cores, MemMib: l.MemMiB, Gpus: l.GPUs,
			})
		}
	}
	slices.SortFunc(all, func(a, b *fsmpb.ExecutorLaunch) int { return cmp.Compare(a.Number, b.Number) })
	return all
}

// commit commits the intents of all accepts as one entry. It returns the ids of the
// tasks that may be launched.
func (p *coarsePolicy) commit(ctx context.Context, a *fsm.App, plan Plan, uploads map[string]bool) (map[string]bool, error) {
	body := &fsmpb.LaunchExecutors{AppId: a.ID, Launches: plan.intents()}
	for _, l := range body.Launches {
		l.Uploads = uploads[strconv.FormatUint(l.Number, 10)]
	}
	began := time.Now()
	r, err := p.session.Writer().Write(ctx, fsm.NumberLaunchExecutors, body)
	if err != nil {
		return nil, fmt.Errorf("commit launch intents: %w", err)
	}
	p.app.m.IntentSeconds.Observe(time.Since(began).Seconds())
	committed := make(map[string]bool)
	for i, l := range r.Launches {
		if fsm.Code(l.Code).Refused() {
			p.app.cfg.Logger.Info("launch was overtaken", "executor", body.Launches[i].Number, "outcome", l.Message)
			continue
		}
		committed[strconv.FormatUint(body.Launches[i].Number, 10)] = true
	}
	p.app.m.Launches.Add(float64(len(committed)))
	return committed, nil
}

func liveOf(v *fsm.View, appID string) (live []*fsm.Executor) {
	v.Live(appID, func(e *fsm.Executor) bool {
		live = append(live, e)
		return true
	})
	return live
}
