package dispatcher

import (
	"context"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/placement"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
)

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
