package dispatcher

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/driverplan"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

const (
	// askLimit is the timeout for a question to the leader.
	askLimit = time.Second
	// offeredWithin is how long Mesos usually takes to offer free room.
	offeredWithin = 2 * time.Second
)

// explainRequest is what a node asks the leader: why a driver or an application waits, or what would
// become of a submission.
type explainRequest struct {
	// Mesos asks why the leader is not subscribed.
	Mesos  bool   `json:"mesos,omitempty"`
	Driver string `json:"driver,omitempty"`
	// Drivers asks why each of several drivers is waiting. The answer maps ids to reasons.
	Drivers []string `json:"drivers,omitempty"`
	// Impossible asks for the drivers that no known agent could ever run. The answer is the same kind of map.
	Impossible bool   `json:"impossible,omitempty"`
	App        string `json:"app,omitempty"`
	Spec       []byte `json:"spec,omitempty"`
	User       string `json:"user,omitempty"` // who would submit Spec
	// Fresh asks for an answer that is based on new offers.
	Fresh bool `json:"fresh,omitempty"`
	// Times asks for the times of a schedule.
	Times *timesRequest `json:"times,omitempty"`
}

// Answer answers other nodes' questions about what only the leader knows; see raftstore.Config.Answer.
func (l *Leader) Answer(ctx context.Context, data []byte) ([]byte, error) {
	var q explainRequest
	if err := json.Unmarshal(data, &q); err != nil {
		return nil, fmt.Errorf("cannot decode the request from another node: %w", err)
	}
	if q.Mesos {
		if err := l.engine.Status().Err; err != nil {
			return json.Marshal(err.Error())
		}
		return json.Marshal("")
	}
	if q.Times != nil {
		times, err := l.times(q.Times)
		if err != nil {
			return nil, err
		}
		return json.Marshal(times)
	}
	if q.App != "" {
		if l.svc.cfg.ExplainApp == nil {
			return nil, errors.New("this node hosts no applications")
		}
		p, err := l.svc.cfg.ExplainApp(q.App)
		if err != nil {
			return nil, err
		}
		return json.Marshal(p)
	}
	if q.Impossible {
		return json.Marshal(l.impossible(ctx))
	}
	if len(q.Drivers) > 0 {
		return json.Marshal(l.reasons(ctx, q.Drivers))
	}
	if q.Fresh {
		l.refreshOffers(ctx)
	}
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
	return json.Marshal(l.svc.redactPlacement(d, p))
}

// reasons returns what blocks each driver's launch, ignoring the drivers ahead of it.
func (l *Leader) reasons(ctx context.Context, ids []string) map[string]string {
	out, sharing := make(map[string]string, len(ids)), l.explainer()
	for _, id := range ids {
		if ctx.Err() != nil {
			break
		}
		if d, found := l.svc.state.Driver(id); found {
			if p, err := l.holdsBack(d, sharing); err == nil {
				out[id] = l.svc.redact(d.Spec, p.Reason)
			}
		}
	}
	return out
}

// explain returns what blocks a driver's launch, and how many drivers are ahead of it. It stops
// between its steps once the caller has gone.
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
		d = &fsm.Driver{Seq: d.Seq, Spec: d.Spec, User: d.User, Queue: queue, Priority: priority, Cores: desc.Cores, MemMiB: desc.MemoryMiB + desc.OverheadMiB}
	}
	sharing := l.explainer() // may wait for other requests
	if err := ctx.Err(); err != nil {
		return api.Placement{}, err
	}
	p, err := l.holdsBack(d, sharing)
	if err != nil || p.Never || d.Held() || !l.engine.Status().Subscribed {
		return p, err // its position in the queue is irrelevant
	}
	if err := ctx.Err(); err != nil {
		return api.Placement{}, err
	}
	var ahead string
	if p.Ahead, ahead = l.queue.Ahead(sharing.view, d, sharing.now); ahead != "" {
		p.Reason += "; " + ahead
	}
	return p, nil
}

// explainer explains any number of drivers from one view of the state and of the agents.
type explainer struct {
	view   *fsm.View
	now    time.Time
	agents *driverplan.Agents
	hold   planner.Hold
	plan   func() *planner.Plan
}

func (l *Leader) explainer() *explainer {
	v, agents, plan := l.board.PlanForExplanation()
	e := &explainer{view: v, now: l.svc.cfg.LogTime(), agents: l.answers.About(agents), plan: sync.OnceValue(plan)}
	if hold := l.hold.Load(); hold != nil && hold.Until.After(e.now) {
		e.hold = *hold
	}
	return e
}

func (l *Leader) holdsBack(d *fsm.Driver, sharing *explainer) (api.Placement, error) {
	if d.Replacing {
		return api.Placement{Reason: whyReplacing(sharing.view, d)}, nil
	}
	if d.Run.Held || d.Run.Uncertain {
		return api.Placement{Reason: whyHeld(sharing.view, d)}, nil
	}
	if why := query.OfflineFile(sharing.view, d.User, d.Spec, d.Files); why != "" {
		return api.Placement{Reason: why}, nil
	}
	need, err := l.needs.of(d)
	if err != nil {
		return api.Placement{}, err
	}
	hold := sharing.hold
	if hold.DriverID == d.ID {
		hold = planner.Hold{}
	}
	needs := forPlanner(need)
	wait := sharing.plan().WaitOf(d, &needs)
	p, overQuota := sharing.agents.Explain(onAgent(need), hold, sharing.now), driverplan.UnderLimit(sharing.view, d, &needs, wait)
	switch st := l.engine.Status(); {
	case !st.Subscribed:
		p.Reason = wording.NotSubscribed(st.Err)
	case d.Seq <= l.unreconciled.Load() && !unchangedSinceRestore(d):
		p.Reason = "the new leader is waiting for Mesos to report which tasks are running"
	case d.Seq <= l.unreconciled.Load():
		p.Reason = "after the restore of a backup, the driver may still run: some agents have not registered with the new Mesos master yet"
	case overQuota != "" && p.Never:
		p.Reason += "; " + overQuota
	case overQuota != "":
		p = api.Placement{Reason: overQuota}
	case p.Fits > 0:
		p.Reason = cmp.Or(driverplan.OnAgents(&needs, wait), sharing.notOffered(d, onAgent(need), p), p.Reason)
	case p.Reason == "":
		p.Reason = wording.NoOffer(l.svc.cfg.Role)
	}
	if d.Due() > sharing.now.UnixMilli() {
		p.Reason = "not due before " + time.UnixMilli(d.NotBeforeMs).UTC().Format("15:04:05 UTC") + "; " + p.Reason
	}
	return p, nil
}

// notOffered says that Mesos does not offer the room that agents seem to have for a driver. It returns "" if the driver
// has hardly waited, or if a dry run has just seen that room.
func (e *explainer) notOffered(d *fsm.Driver, n driverplan.Need, p api.Placement) string {
	lately := e.now.Add(-offeredWithin)
	if d.ID == "" && e.agents.SawRoomSince(n, e.hold, lately) {
		return ""
	}
	if d.ID != "" && time.UnixMilli(max(d.WaitingSince(), d.Due())).After(lately) {
		return ""
	}
	return fmt.Sprintf("waiting for Mesos to offer the room that was last seen on %d of %d agents; another framework may have taken it",
		p.Fits, p.Agents)
}

// Waiting explains what a driver waits for, or returns nil if it is not waiting. A running driver may
// wait for its first executor from the nodes. It asks the leader and takes a second at most.
func (s *Service) Waiting(ctx context.Context, d *fsm.Driver) *api.Placement {
	switch d.State {
	case fsm.DriverQueued, fsm.DriverRetrying:
		p := s.placement(ctx, explainRequest{Driver: d.ID})
		return &p
	case fsm.DriverRunning:
		app := withoutExecutor(s.state.View(), d.Current())
		if app == "" {
			return nil
		}
		p := s.WaitingApp(ctx, app)
		if p != nil {
			p.Reason = "no executor yet: " + p.Reason
		}
		return p
	}
	return nil
}

// withoutExecutor returns the id of an attempt's latest application if it has no executor, or "".
func withoutExecutor(v *fsm.View, attempt *fsm.Attempt) (id string) {
	for _, a := range query.Applications(v, attempt) {
		if !a.Stopped && len(a.AgentExecutors) == 0 {
			id = a.ID
		}
	}
	v.Live(id, func(*fsm.Executor) bool {
		id = ""
		return false
	})
	return id
}

// Reasons returns what each of these drivers is waiting for, if the leader responds within a second.
// Without ids, it covers the queued drivers that no known agent could ever run.
func (s *Service) Reasons(ctx context.Context, ids []string) (reasons map[string]string) {
	if s.ask(ctx, explainRequest{Drivers: ids, Impossible: len(ids) == 0}, &reasons) != nil { // an older leader cannot answer
		return nil
	}
	return reasons
}

// WaitingApp explains why an application gets no more executors, or returns nil if it wants none.
// It asks the leader and takes a second at most.
func (s *Service) WaitingApp(ctx context.Context, id string) *api.Placement {
	p := s.placement(ctx, explainRequest{App: id})
	if p.Reason == "" {
		return nil
	}
	return &p
}

// placement asks the leader for a placement. If that fails, the error becomes the reason.
func (s *Service) placement(ctx context.Context, q explainRequest) api.Placement {
	var p api.Placement
	if err := s.ask(ctx, q, &p); err != nil {
		p.Reason = "unknown, because the leader does not answer: " + err.Error()
		if errors.Is(err, raftstore.ErrNoLeader) {
			p.Reason = "no leader is known, and only a leader launches drivers"
			if why := s.log.Status().Waiting; why != "" {
				p.Reason += ": " + why
			}
		}
	}
	return p
}

func (s *Service) ask(ctx context.Context, q explainRequest, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	data, err := json.Marshal(q)
	if err != nil {
		return err
	}
	if data, err = s.log.Ask(ctx, data); err != nil {
		return err
	}
	return json.Unmarshal(data, answer)
}

// MesosProblem asks the leader why it is not subscribed to Mesos, which takes a second at most. It
// returns "" if that is unknown.
func (s *Service) MesosProblem(ctx context.Context) (why string) {
	_ = s.ask(ctx, explainRequest{Mesos: true}, &why) // an older leader cannot answer
	return why
}

// DryRun checks a submission and returns what would happen to it. It returns the same errors as
// Submit, except those about a full queue.
func (s *Service) DryRun(ctx context.Context, sub launch.Submission) (api.DryRun, error) {
	return s.DryRunAs(ctx, sub, "")
}

// DryRunAs is like DryRun, but also applies the limit of the user who would submit.
func (s *Service) DryRunAs(ctx context.Context, sub launch.Submission, user string) (api.DryRun, error) {
	d, warnings, err := launch.Describe(s.cfg.Launch, sub)
	if err != nil {
		return api.DryRun{}, err
	}
	cmd, err := s.submission(d)
	if err != nil {
		return api.DryRun{}, err
	}
	cmd.User = user
	if err := s.checkAccess(ctx, cmd); err != nil {
		return api.DryRun{}, err
	}
	out := api.DryRun{Warnings: make([]string, 0, len(warnings)), Placement: s.placement(ctx, explainRequest{Spec: cmd.Spec, User: user, Fresh: true})}
	for _, w := range warnings {
		out.Warnings = append(out.Warnings, w.String())
	}
	if w := s.adviseOnLimits(d, cmd); w != "" {
		out.Warnings = append(out.Warnings, w)
	}
	return out, nil
}
