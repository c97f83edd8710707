package dispatcher

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/placement"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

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

// MesosProblem asks the leader why it is not subscribed to Mesos, which takes a second at most. It
// returns "" if that is unknown.
func (s *Service) MesosProblem(ctx context.Context) (why string) {
	_ = s.ask(ctx, explainRequest{Mesos: true}, &why) // an older leader cannot answer
	return why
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

const (
	// adviceFor is how long the warning for a shape of submission is cached.
	adviceFor = 10 * time.Second
	// adviceKept limits the number of cached shapes.
	adviceKept = 1000
	// adviceBytes limits the text of those shapes and their warnings.
	adviceBytes = 4 << 20
)

// advice caches whether any agent could run each shape of driver, so that thousands of similar submissions cause
// only one question to the leader.
type advice struct {
	mu     sync.Mutex
	known  map[adviceKey]warning
	bytes  int
	asking bool // one submission at a time waits for the leader
}

// adviceKey identifies a shape of driver. Most need nothing but amounts, which are cheaper to compare.
type adviceKey struct {
	amounts launch.Amounts
	shape   string
}

type warning struct {
	text string
	at   time.Time
}

// advise returns a warning if no known agent could ever run a driver that was just submitted.
func (s *Service) advise(ctx context.Context, d *launch.Description, spec []byte) string {
	r, err := d.Requirements()
	if err != nil {
		return "" // it will be rejected
	}
	key := adviceKey{amounts: r.Amounts()}
	if len(r.Ports)+len(r.Constraints) > 0 {
		key.shape = placement.NewNeed(r).Shape
	}
	now := s.cfg.Clock()
	a := &s.advice
	a.mu.Lock()
	w, found := a.known[key]
	if a.asking || found && now.Sub(w.at) < adviceFor {
		a.mu.Unlock()
		return w.text
	}
	a.asking = true
	a.mu.Unlock()
	w = warning{at: now}
	var p api.Placement
	if s.ask(ctx, explainRequest{Spec: spec}, &p) == nil && p.Never {
		w.text = "no known agent could ever run this driver: " + p.Reason
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	size := len(key.shape) + len(w.text)
	if a.bytes += size; a.known == nil || len(a.known) >= adviceKept || a.bytes > adviceBytes {
		a.known, a.bytes = make(map[adviceKey]warning), size
	}
	a.known[key], a.asking = w, false
	return w.text
}

// adviseOnLimits returns a warning if a driver that was just submitted is larger than a limit of its queue or
// user, or leaves no room for an executor there.
func (s *Service) adviseOnLimits(d *launch.Description, cmd *fsmpb.SubmitDriver) string {
	if !s.state.HasQuotas() {
		return ""
	}
	v, w := s.state.View(), &fsm.Driver{Queue: cmd.Queue, User: cmd.User, Cores: cmd.Cores, MemMiB: cmd.MemMib}
	if need, err := s.submittedNeed(d, cmd); err == nil {
		if why := need.TooLarge(v, w); why != "" {
			return "this driver cannot be launched: " + why
		}
	}
	return ""
}

// submittedNeed is needOf for comparisons with limits. If the command has the size of the executor, it doesn't
// parse the executor's settings again.
func (s *Service) submittedNeed(d *launch.Description, cmd *fsmpb.SubmitDriver) (*placement.Need, error) {
	if cmd.ExecutorMemMib == 0 {
		return s.needOf(d)
	}
	need, err := placement.NeedOf(d)
	if err == nil {
		need.Executor = placement.NewNeed(launch.Requirements{CPUs: cmd.ExecutorCores, MemMiB: float64(cmd.ExecutorMemMib)})
	}
	return need, err
}
