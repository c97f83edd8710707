package dispatcher

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/agenthealth"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher/driverplan"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file has the leader's side of the question why a driver waits. Only the leader sees offers and makes plans, so
// the other nodes send it an explainRequest (see explain_service.go), and Leader.Answer responds. The methods run on
// the goroutines of such requests, beside the engine's session, and work on snapshots of the state and the agents.

const (
	// askTimeout is the timeout for a question to the leader.
	askTimeout = time.Second
	// usualOfferDelay is how long Mesos usually takes to offer free room.
	usualOfferDelay = 2 * time.Second
)

// explainRequest is what a node asks the leader: why a driver or an application waits, or what would become of a
// submission. Its fields select the kind of question, and thereby the type of the response. It travels as JSON between
// nodes that may run different releases, so its keys must not change.
type explainRequest struct {
	// Mesos asks why the leader is not subscribed. The response is a string.
	Mesos bool `json:"mesos,omitempty"`
	// Spared asks which tasks the end of the pause would kill. The response is an api.ResumePlan.
	Spared bool `json:"spared,omitempty"`
	// Driver asks why the driver with this id waits. The response is an api.Placement.
	Driver string `json:"driver,omitempty"`
	// Drivers asks why each of several drivers waits. The response maps ids to reasons.
	Drivers []string `json:"drivers,omitempty"`
	// Impossible asks for the drivers that no known agent could ever run. The response is the same kind of map. With
	// Drivers, it is about those; a leader of 0.9.0 ignores them.
	Impossible bool `json:"impossible,omitempty"`
	// App asks why the application with this id gets no more executors. The response is an api.Placement.
	App string `json:"app,omitempty"`
	// Spec is an encoded submission, which is explained as if User had just submitted it.
	Spec []byte `json:"spec,omitempty"`
	User string `json:"user,omitempty"`
	// Fresh asks for a response that is based on new offers.
	Fresh bool `json:"fresh,omitempty"`
	// Times asks for the times of a schedule.
	Times *timesRequest `json:"times,omitempty"`
}

// Answer responds to the nodes' questions about what only the leader knows. Pass it to raftstore.Config.Answer. It is
// safe for concurrent use.
func (l *Leader) Answer(ctx context.Context, data []byte) ([]byte, error) {
	var q explainRequest
	if err := json.Unmarshal(data, &q); err != nil {
		return nil, fmt.Errorf("cannot decode the request from another node: %w", err)
	}
	response, err := l.respond(ctx, q)
	if err != nil {
		return nil, err
	}
	return json.Marshal(response)
}

// respond returns the response to q, whose type depends on the kind of question.
func (l *Leader) respond(ctx context.Context, q explainRequest) (any, error) {
	switch {
	case q.Mesos:
		if err := l.engine.Status().Err; err != nil {
			return err.Error(), nil
		}
		return "", nil
	case q.Spared:
		return l.sparedPlan(), nil
	case q.Times != nil:
		return l.scheduleTimes(q.Times)
	case q.App != "" && l.svc.cfg.ExplainApp == nil:
		return nil, errors.New("this node hosts no applications")
	case q.App != "":
		return l.svc.cfg.ExplainApp(q.App)
	case q.Impossible:
		found := l.impossibleDrivers(ctx, q.Drivers)
		return found, ctx.Err() // otherwise, a part would pass for the whole
	case len(q.Drivers) > 0:
		return l.reasons(ctx, q.Drivers), nil
	}
	if q.Fresh {
		l.refreshOffers(ctx)
	}
	// A submission is represented by a driver without an id, at the end of the queue.
	d := &fsm.Driver{Seq: math.MaxUint64, Spec: q.Spec, User: q.User}
	if q.Driver != "" {
		var found bool
		if d, found = l.svc.state.Driver(q.Driver); !found {
			return nil, ErrNotFound
		}
	}
	p, err := l.explain(ctx, d)
	if err != nil {
		return nil, err
	}
	return l.svc.redactPlacement(d, p), nil
}

// reasons returns what blocks each driver's launch, by id, ignoring the drivers ahead of it. It leaves out the drivers
// that are unknown or cannot be explained, and those that it has not reached when ctx is done.
func (l *Leader) reasons(ctx context.Context, ids []string) map[string]string {
	out := make(map[string]string, len(ids))
	e := l.newExplainer()
	for _, id := range ids {
		if ctx.Err() != nil {
			break
		}
		if d, found := l.svc.state.Driver(id); found {
			if p, err := l.explainWait(d, e); err == nil {
				out[id] = l.svc.redact(d.Spec, p.Reason)
			}
		}
	}
	return out
}

// explain returns what blocks a driver's launch, and how many drivers are ahead of it. A driver without an id stands
// for a submission. The steps can be slow on a long queue, so explain checks ctx between them.
func (l *Leader) explain(ctx context.Context, d *fsm.Driver) (api.Placement, error) {
	if err := ctx.Err(); err != nil {
		return api.Placement{}, err
	}
	if d.ID == "" {
		desc, err := l.svc.Description(d)
		if err != nil {
			return api.Placement{}, err
		}
		queue, priority := l.svc.queueOf(desc)
		d = &fsm.Driver{
			Seq: d.Seq, Spec: d.Spec, User: d.User, Queue: queue, Priority: priority,
			Cores: desc.Cores, MemMiB: desc.MemoryMiB + desc.OverheadMiB,
		}
	}
	e := l.newExplainer() // may wait for other requests
	if err := ctx.Err(); err != nil {
		return api.Placement{}, err
	}
	p, err := l.explainWait(d, e)
	if err != nil || p.Never || d.Held() || l.svc.state.View().HeldByPause(d) || !l.engine.Status().Subscribed {
		return p, err // the driver's position in the queue is irrelevant
	}
	if err := ctx.Err(); err != nil {
		return api.Placement{}, err
	}
	if turn := e.plan().TurnBefore(d); turn != "" {
		p.Reason += "; " + turn
	}
	var ahead string
	if p.Ahead, ahead = l.queue.Ahead(e.view, d, e.now); ahead != "" {
		p.Reason += "; " + ahead
	}
	return p, nil
}

// explainer is the snapshot of the state and the agents from which one request explains any number of drivers.
type explainer struct {
	view   *fsm.View
	now    time.Time // log time
	agents *driverplan.Agents
	hold   planner.Hold         // the current offer hold, or zero
	plan   func() *planner.Plan // makes the plan on first use
}

// newExplainer takes a snapshot of the state, the agents and the offer hold.
func (l *Leader) newExplainer() *explainer {
	v, agents, plan := l.board.PlanForExplanation()
	e := &explainer{view: v, now: l.svc.cfg.LogTime(), agents: l.agentCache.ForSnapshot(agents), plan: sync.OnceValue(plan)}
	if hold := l.hold.Load(); hold != nil && hold.Until.After(e.now) {
		e.hold = *hold
	}
	return e
}

// explainWait returns what keeps a driver from being launched, apart from its position in the queue. Where there are
// several obstacles, the more fundamental one is reported: first those of the driver itself, then the leader's
// connection to Mesos, then limits and quotas, and last the room on the agents.
func (l *Leader) explainWait(d *fsm.Driver, e *explainer) (api.Placement, error) {
	if e.view.HeldByPause(d) && !d.Run.Uncertain {
		return api.Placement{Reason: query.ExplainPause(e.view)}, nil
	}
	if d.Replacing {
		return api.Placement{Reason: explainReplacing(e.view, d)}, nil
	}
	if d.Run.Held || d.Run.Uncertain {
		return api.Placement{Reason: explainHeldRun(e.view, d)}, nil
	}
	if reason := query.DescribeOfflineFile(e.view, d.User, d.Spec, d.Files); reason != "" {
		return api.Placement{Reason: reason}, nil
	}
	need, err := l.needs.get(d)
	if err != nil {
		return api.Placement{}, err
	}
	hold := e.hold
	if hold.DriverID == d.ID { // an agent that is held for this driver is no obstacle to it
		hold = planner.Hold{}
	}
	p := l.mainObstacle(d, e, need, hold)
	if d.Due() > e.now.UnixMilli() {
		p.Reason = "not due before " + time.UnixMilli(d.NotBeforeMs).UTC().Format("15:04:05 UTC") + "; " + p.Reason
	}
	return p, nil
}

// mainObstacle describes the room on the agents for a driver that is ready to be launched. A more fundamental obstacle
// replaces the reason.
func (l *Leader) mainObstacle(d *fsm.Driver, e *explainer, need *driverplan.Need, hold planner.Hold) api.Placement {
	needs := need.ForPlanner()
	wait := e.plan().WaitOf(d, &needs)
	p := e.agents.Explain(need, hold, e.now)
	if problem := l.executorProblem(e.agents, need); problem != "" && !p.Never {
		p = api.Placement{Reason: problem, Agents: p.Agents, Never: true}
	}
	overQuota := driverplan.DescribeLimitWait(e.view, d, &needs, wait)
	switch st := l.engine.Status(); {
	case !st.Subscribed:
		return withReason(p, wording.NotSubscribed(st.Err))
	case d.Seq <= l.unreconciledSeq.Load() && !unchangedSinceRestore(d):
		return withReason(p, "the new leader is waiting for Mesos to report which tasks are running")
	case d.Seq <= l.unreconciledSeq.Load():
		return withReason(p,
			"after the restore of a backup, the driver may still run: some agents have not registered with the new Mesos master yet")
	case l.spared.mayRun.Load() && d.WaitsForUnknownTasks():
		return withReason(p, "a task that the cluster has forgotten may be the same job, so it waits until such tasks have ended; "+
			"if the cluster is paused, 'ha-dispatcher cluster resume' lists them; otherwise, Mesos is being asked to kill them")
	case overQuota != "" && p.Never: // raising the limit would not help, so report both
		return withReason(p, p.Reason+"; "+overQuota)
	case overQuota != "" && (p.Agents > 0 || wait.Cause != planner.FirmGuarantee): // without agents, no guarantee is to blame
		return api.Placement{Reason: overQuota}
	case wait.AvoidsAgents:
		return withReason(p, strings.TrimPrefix(driverplan.DescribeAgentWait(&needs, wait)+"; "+explainFailedLaunch(d), "; "))
	case wait.Exclusion != nil && p.Fits > 0:
		return withReason(p, cmp.Or(driverplan.DescribeAgentWait(&needs, wait), "waiting for room")+"; "+explainExclusion(wait.Exclusion))
	case p.Fits > 0: // there is room, so say why the driver doesn't get it
		return withReason(p, cmp.Or(driverplan.DescribeAgentWait(&needs, wait), e.explainMissingOffer(d, need, p), p.Reason))
	}
	return withReason(p, cmp.Or(p.Reason, wording.NoOffer(l.svc.cfg.Role)))
}

// withReason returns p with another reason.
func withReason(p api.Placement, reason string) api.Placement {
	p.Reason = reason
	return p
}

// explainMissingOffer returns the reason for a driver that seems to fit some agents and still waits: Mesos does not
// offer their room. It returns "" if the driver has waited less than usualOfferDelay, or if it is a submission and that
// room has been seen within that time.
func (e *explainer) explainMissingOffer(d *fsm.Driver, n *driverplan.Need, p api.Placement) string {
	cutoff := e.now.Add(-usualOfferDelay)
	if d.ID == "" && e.agents.SawRoomSince(n, e.hold, cutoff) {
		return ""
	}
	if d.ID != "" && time.UnixMilli(max(d.WaitingSince(), d.Due())).After(cutoff) {
		return ""
	}
	// Mesos tells no framework when it drains an agent, and the master is only asked if a plan wants its list.
	return fmt.Sprintf("waiting for Mesos to offer the room that was last seen on %d of %d agents; "+
		"another framework may have taken it, or the agent may have been drained", p.Fits, p.Agents)
}

// explainExclusion says why a driver cannot use an agent.
func explainExclusion(x *fsm.AgentExclusion) string {
	agent := "agent " + cmp.Or(x.Host, x.AgentId)
	switch {
	case x.Paused:
		return strings.TrimSuffix(agent+" is paused: "+x.Reason, ": ")
	case x.Team != "":
		return agent + " is avoided for a few minutes, because this team's jobs keep failing there"
	}
	return agent + " is excluded, because jobs keep failing there; see 'ha-dispatcher agents --excluded'"
}

// explainFailedLaunch returns the reason for a driver that avoids the agents on which its launches have failed.
func explainFailedLaunch(d *fsm.Driver) string {
	failed := agenthealth.FailedLaunches(d)
	if len(failed) == 0 {
		return "waiting a moment for room on another agent than the one on which it has failed"
	}
	retryAt := query.Time(max(d.NotBeforeMs, d.ChangedMs)).Add(agenthealth.Patience(len(failed)))
	wanted := "another agent"
	if len(failed) == agenthealth.MaxRelaunches {
		wanted += " for its last launch, if possible one that is known to work"
	}
	return fmt.Sprintf("waiting for room on %s, because the launch on %s failed: %s; it may use any agent again from %s, "+
		"or at once if you kill and resubmit it", wanted,
		cmp.Or(failed[0].AgentHost, failed[0].AgentID), query.AttemptFailure(failed[0]), retryAt.Format("2006-01-02 15:04 UTC"))
}

// explainReplacing returns the reason for a driver that waits for the drivers that it replaces; see
// fsm.Driver.Replacing.
func explainReplacing(v *fsm.View, d *fsm.Driver) string {
	old := v.Predecessors(d)
	if len(old) == 0 { // the view is newer than d
		return "the drivers that it replaces have just ended"
	}
	// Its id would tell the readers of d what that driver is called.
	if queue := query.Queue(old[0]); queue != query.Queue(d) && v.Quota(queue, "").GetPrivate() {
		return "it replaces a driver in a private queue, which has not ended yet"
	}
	reason := fmt.Sprintf("it replaces %s, which has not ended yet", old[0].ID)
	if old[0].AwaitsAgent() {
		reason += " and waits for its agent " + query.SilentAgent(old[0])
	}
	if len(old) > 1 {
		reason += ", and " + wording.Count(float64(len(old)-1), "other driver")
	}
	return reason
}

// explainHeldRun returns the reason for a run that its schedule holds back, or that is uncertain after a restore; see
// fsm.Run.
func explainHeldRun(v *fsm.View, d *fsm.Driver) string {
	if d.Run.Uncertain {
		return "it may have run after the restored backup was made, so it continues only if Mesos still has it"
	}
	if s, found := v.Schedule(d.Run.Schedule); found {
		if s.HoldsBackfill() && d.Run.Kind == fsmpb.RunBackfill {
			return fmt.Sprintf("its backfill is on hold until schedule %s is resumed", s.Name)
		}
		for _, other := range query.ScheduleRuns(v, s) {
			if !other.State.Terminal() && !other.Run.Held {
				return fmt.Sprintf("run %s has not ended, and the overlap rule of its schedule is %s", other.ID, s.Overlap)
			}
		}
	}
	return "other runs of schedule " + d.Run.Schedule + " go first"
}

// redactPlacement redacts an explanation, which quotes the driver's constraints and role.
func (s *Service) redactPlacement(d *fsm.Driver, p api.Placement) api.Placement {
	p.Reason = s.redact(d.Spec, p.Reason)
	p.HeldBack = slices.Clone(p.HeldBack)
	for i := range p.HeldBack {
		p.HeldBack[i].Needs = s.redact(d.Spec, p.HeldBack[i].Needs)
	}
	return p
}
