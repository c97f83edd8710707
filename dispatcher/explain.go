package dispatcher

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/driverplan"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/schedulequery"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/placement"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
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

// whyReplacing says what a driver that is fsm.Driver.Replacing waits for.
func whyReplacing(v *fsm.View, d *fsm.Driver) string {
	old := v.Predecessors(d)
	if len(old) == 0 { // the view is newer than d
		return "the drivers that it replaces have just ended"
	}
	why := fmt.Sprintf("it replaces %s, which has not ended yet", old[0].ID)
	if st := old[0].LastStatus(); st != nil && fsm.TaskState(st.State) == fsm.TaskUnreachable {
		why += " and whose agent is unreachable"
	}
	if len(old) > 1 {
		why += ", and " + wording.Count(float64(len(old)-1), "other driver")
	}
	return why
}

// whyHeld says what a run that is fsm.Run.Held waits for.
func whyHeld(v *fsm.View, d *fsm.Driver) string {
	if d.Run.Uncertain {
		return "it may have run after the restored backup was made, so it continues only if Mesos still has it"
	}
	if s, found := v.Schedule(d.Run.Schedule); found {
		if s.HoldsBackfill() && d.Run.Kind == fsm.RunBackfill {
			return fmt.Sprintf("its backfill is on hold until schedule %s is resumed", s.Name)
		}
		for _, other := range schedulequery.Runs(v, s) {
			if !other.State.Terminal() && !other.Run.Held {
				return fmt.Sprintf("run %s has not ended, and the overlap rule of its schedule is %s", other.ID, s.Overlap)
			}
		}
	}
	return "other runs of schedule " + d.Run.Schedule + " go first"
}

// redactPlacement redacts an explanation, which quotes the driver's constraints and role.
func (s *Service) redactPlacement(d *fsm.Driver, p api.Placement) api.Placement {
	p.Reason, p.HeldBack = s.redact(d.Spec, p.Reason), slices.Clone(p.HeldBack)
	for i := range p.HeldBack {
		p.HeldBack[i].Needs = s.redact(d.Spec, p.HeldBack[i].Needs)
	}
	return p
}

// queueScanLimit is how much of the queue is searched for drivers that could never be launched.
const queueScanLimit = 2000

// impossible returns the drivers in the queue that no known agent could ever run or that are larger than
// a limit, and why. Only a subscribed leader knows any.
func (l *Leader) impossible(ctx context.Context) map[string]string {
	if !l.engine.Status().Subscribed {
		return nil
	}
	found := make(map[string]string)
	known, now := l.answers.About(l.board.Agents()), l.svc.cfg.LogTime()
	l.findImpossible(known, func(d *fsm.Driver, need *placement.Need, tooLarge string) bool {
		if found[d.ID] = tooLarge; tooLarge == "" {
			found[d.ID] = l.svc.redact(d.Spec, known.Explain(onAgent(need), planner.Hold{}, now).Reason)
		}
		return ctx.Err() == nil
	})
	return found
}

// countImpossible counts the same drivers, which is much cheaper than explaining them.
func (l *Leader) countImpossible() (n int) {
	if l.engine.Status().Subscribed {
		l.findImpossible(l.answers.About(l.board.Agents()), func(*fsm.Driver, *placement.Need, string) bool {
			n++
			return true
		})
	}
	return n
}

// findImpossible visits those drivers until visit returns false. tooLarge is "" if no agent could run the driver.
func (l *Leader) findImpossible(known *driverplan.Agents, visit func(d *fsm.Driver, need *placement.Need, tooLarge string) bool) {
	v := l.svc.state.View()
	for _, d := range sampleOfQueue(v) {
		need, err := l.needs.of(d)
		if err != nil {
			continue // it will be rejected
		}
		never, tooLarge := known.Never(onAgent(need)), ""
		if !never && v.HasQuotas() {
			tooLarge = need.TooLarge(v, d)
		}
		if (never || tooLarge != "") && !visit(d, need, tooLarge) {
			return
		}
	}
}

// sampleOfQueue returns the first queued drivers of each group in turns, so that a long paused queue doesn't
// hide the others.
func sampleOfQueue(v *fsm.View) (sample []*fsm.Driver) {
	var next []*fsm.Driver
	v.Groups(func(first *fsm.Driver, _ int) bool {
		next = append(next, first)
		return len(next) < queueScanLimit
	})
	for len(next) > 0 && len(sample) < queueScanLimit {
		sample = append(sample, next...)
		for i, d := range next {
			next[i] = v.NextInGroup(d)
		}
		next = slices.DeleteFunc(next, func(d *fsm.Driver) bool { return d == nil })
	}
	return sample[:min(len(sample), queueScanLimit)]
}

const (
	// refreshEvery is the minimum time between two requests for offers on behalf of dry runs.
	refreshEvery = time.Second
	// refreshLimit is how long a dry run waits for those offers. A full cluster sends none.
	refreshLimit = askLimit / 2
)

// freshOffers lets dry runs wait for new offers. It is safe for concurrent use.
type freshOffers struct {
	wanted atomic.Bool

	mu      sync.Mutex
	askedAt time.Time     // when they were last wanted
	arrived chan struct{} // closed by the next offers; nil unless they were asked for
}

// refreshOffers asks Mesos for new offers and waits briefly for them, because an idle leader gets none.
func (l *Leader) refreshOffers(ctx context.Context) {
	if !l.engine.Status().Subscribed {
		return
	}
	arrived := l.fresh.ask(l.svc.cfg.Clock())
	if arrived == nil {
		return
	}
	l.engine.Wake()
	select {
	case <-arrived:
	case <-ctx.Done():
	case <-time.After(refreshLimit):
	}
}

// ask returns a channel that the next offers close, or nil if offers have been asked for and received
// just now.
func (a *freshOffers) ask(now time.Time) <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	if now.Sub(a.askedAt).Abs() >= refreshEvery {
		a.askedAt = now
		a.wanted.Store(true)
		if a.arrived == nil {
			a.arrived = make(chan struct{})
		}
	}
	return a.arrived
}

func (a *freshOffers) received() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.arrived != nil {
		close(a.arrived)
		a.arrived = nil
	}
}
