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

// This file has the requests with which any node finds out why a driver waits, or would wait. They ask the leader (see
// explain.go), with a short timeout. The responses are only advice, so a leader that does not respond makes none of
// these requests fail.

// Waiting explains what a driver waits for, or returns nil if it is not waiting. A running driver may
// wait for its first executor from the nodes. It asks the leader and takes a second at most.
func (s *Service) Waiting(ctx context.Context, d *fsm.Driver) *api.Placement {
	switch d.State {
	case fsm.DriverQueued, fsm.DriverRetrying:
		p := s.askPlacement(ctx, explainRequest{Driver: d.ID})
		return &p
	case fsm.DriverRunning:
		app := appWithoutExecutor(s.state.View(), d.Current())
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

// appWithoutExecutor returns the id of the attempt's latest application that is running without an executor, or "".
func appWithoutExecutor(v *fsm.View, attempt *fsm.Attempt) (id string) {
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
	if s.ask(ctx, explainRequest{Drivers: ids, Impossible: len(ids) == 0}, &reasons) != nil { // an older leader doesn't know the question
		return nil
	}
	return reasons
}

// WaitingApp explains why an application gets no more executors, or returns nil if it wants none.
// It asks the leader and takes a second at most.
func (s *Service) WaitingApp(ctx context.Context, id string) *api.Placement {
	p := s.askPlacement(ctx, explainRequest{App: id})
	if p.Reason == "" {
		return nil
	}
	return &p
}

// MesosProblem asks the leader why it is not subscribed to Mesos, which takes a second at most. It
// returns "" if that is unknown.
func (s *Service) MesosProblem(ctx context.Context) (reason string) {
	_ = s.ask(ctx, explainRequest{Mesos: true}, &reason) // an older leader doesn't know the question
	return reason
}

// askPlacement asks the leader a question whose response is an api.Placement. If that fails, the placement's reason
// says why.
func (s *Service) askPlacement(ctx context.Context, q explainRequest) api.Placement {
	var p api.Placement
	if err := s.ask(ctx, q, &p); err != nil {
		p.Reason = "unknown, because the leader does not answer: " + err.Error()
		if errors.Is(err, raftstore.ErrNoLeader) {
			p.Reason = "no leader is known, and only a leader launches drivers"
			if reason := s.log.Status().Waiting; reason != "" {
				p.Reason += ": " + reason
			}
		}
	}
	return p
}

// ask sends q to the leader, which may be this node, and decodes the result of Leader.Answer into response. It takes at
// most askTimeout.
func (s *Service) ask(ctx context.Context, q explainRequest, response any) error {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	data, err := json.Marshal(q)
	if err != nil {
		return err
	}
	if data, err = s.log.Ask(ctx, data); err != nil {
		return err
	}
	return json.Unmarshal(data, response)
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
	out := api.DryRun{
		Warnings:  make([]string, 0, len(warnings)),
		Placement: s.askPlacement(ctx, explainRequest{Spec: cmd.Spec, User: user, Fresh: true}),
	}
	for _, w := range warnings {
		out.Warnings = append(out.Warnings, w.String())
	}
	if w := s.adviseOnLimits(d, cmd); w != "" {
		out.Warnings = append(out.Warnings, w)
	}
	return out, nil
}

const (
	// adviceTTL is how long the warning for a shape of submission is cached.
	adviceTTL = 10 * time.Second
	// maxAdviceEntries limits the number of cached shapes.
	maxAdviceEntries = 1000
	// maxAdviceBytes limits the total size of the cached shapes and warnings. At either limit, the cache is emptied.
	maxAdviceBytes = 4 << 20
)

// adviceCache remembers whether any agent could run each shape of driver (see placement.Need.Shape), so that thousands
// of similar submissions cause only one question to the leader.
type adviceCache struct {
	mu      sync.Mutex // protects the fields below; not held while the leader is asked
	entries map[adviceKey]cachedWarning
	bytes   int  // the approximate size of the texts in entries
	asking  bool // a submission is waiting for the leader
}

// adviceKey identifies a shape of driver. Most drivers need nothing but amounts, which are cheaper to compare, so shape
// is set only for those with ports or constraints.
type adviceKey struct {
	amounts launch.Amounts
	shape   string
}

// cachedWarning is the result of advise, which may be "", and the time when it was computed.
type cachedWarning struct {
	text string
	at   time.Time
}

// advise returns a warning if no known agent could ever run a driver that was just submitted, and otherwise "". spec is
// the encoding of d.
//
// The warning is best effort. Only one submission at a time waits for the leader, and the others meanwhile make do with
// an expired entry or none.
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
	w, found := a.entries[key]
	if a.asking || (found && now.Sub(w.at) < adviceTTL) {
		a.mu.Unlock()
		return w.text
	}
	a.asking = true
	a.mu.Unlock()
	w = cachedWarning{at: now}
	var p api.Placement
	if s.ask(ctx, explainRequest{Spec: spec}, &p) == nil && p.Never {
		w.text = "no known agent could ever run this driver: " + p.Reason
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	size := len(key.shape) + len(w.text)
	a.bytes += size
	if a.entries == nil || len(a.entries) >= maxAdviceEntries || a.bytes > maxAdviceBytes {
		a.entries, a.bytes = make(map[adviceKey]cachedWarning), size
	}
	a.entries[key], a.asking = w, false
	return w.text
}

// adviseOnLimits returns a warning if a driver that was just submitted is larger than a limit of its queue or
// user, or leaves no room for an executor there.
func (s *Service) adviseOnLimits(d *launch.Description, cmd *fsmpb.SubmitDriver) string {
	if !s.state.HasQuotas() {
		return ""
	}
	v, driver := s.state.View(), &fsm.Driver{Queue: cmd.Queue, User: cmd.User, Cores: cmd.Cores, MemMiB: cmd.MemMib}
	if need, err := s.submittedNeed(d, cmd); err == nil {
		if reason := need.TooLarge(v, driver); reason != "" {
			return "this driver cannot be launched: " + reason
		}
	}
	return ""
}

// submittedNeed is like needOf, but good only for comparisons with limits. If cmd has the size of the first executor,
// it uses that instead of parsing the executor's settings again.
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
