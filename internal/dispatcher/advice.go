package dispatcher

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher/driverplan"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file checks a driver and its first executor, for submissions, dry runs and schedules alike. Mistakes in the settings
// are refused. A job that no agent could run, or that a limit could never hold, only gets a warning, because those change.

// review returns the need of a driver, or the first of its mistakes. stored is the description that the cluster has
// accepted earlier, or nil. A mistake that it has too is only added to the warnings.
func (s *Service) review(d, stored *launch.Description, warnings []launch.Warning) (*driverplan.Need, []launch.Warning, error) {
	need, err := s.needOf(d)
	if err != nil {
		return nil, nil, err
	}
	for m := range s.mistakes(d, need) {
		if stored != d && (stored == nil || !slices.Contains(stored.Properties, launch.KV{Key: m.Key, Value: d.Property(m.Key)})) {
			m.Key = wording.Truncate(m.Key)
			return nil, nil, m
		}
		if !slices.ContainsFunc(warnings, func(w launch.Warning) bool { return w.Key == m.Key }) {
			warnings = append(warnings, launch.Warning{Key: m.Key, Text: m.Reason})
		}
	}
	return need, warnings, nil
}

// mistakes yields the unknown properties of the dispatcher that d has, an empty queue, and a malformed setting of its executors.
// launch.Describe lets them pass, because migrated drivers may have them.
func (s *Service) mistakes(d *launch.Description, need *driverplan.Need) iter.Seq[*launch.InvalidError] {
	return func(yield func(*launch.InvalidError) bool) {
		for _, p := range d.Properties {
			problem := sparkconf.CheckProperty(p.Key, p.Value)
			if problem != "" && !yield(&launch.InvalidError{Key: p.Key, Reason: problem}) {
				return
			}
		}
		if need.FirstExecutor == nil {
			_, err := s.firstExecutorOf(d)
			if invalid, ok := errors.AsType[*launch.InvalidError](err); ok {
				yield(invalid)
			}
		}
	}
}

// advise returns the warnings about the chances of the driver that cmd submits.
func (s *Service) advise(ctx context.Context, need *driverplan.Need, cmd *fsmpb.SubmitDriver) []string {
	warnings := []string{s.adviseOnAgents(ctx, need, cmd.Spec), s.adviseOnLimits(need, cmd)}
	return slices.DeleteFunc(warnings, func(w string) bool { return w == "" })
}

const (
	// adviceTTL is how long the warning for a shape of submission is cached.
	adviceTTL = 10 * time.Second
	// maxAdviceEntries limits the number of cached shapes.
	maxAdviceEntries = 1000
	// maxAdviceBytes limits the total size of the cached shapes and warnings. At either limit, the cache is emptied.
	maxAdviceBytes = 4 << 20
)

// adviceCache remembers whether any agent could run each shape of job (see driverplan.Need.Key), so that thousands
// of similar submissions cause only one question to the leader.
type adviceCache struct {
	mu      sync.Mutex // protects the fields below; not held while the leader is asked
	entries map[string]cachedWarning
	bytes   int  // the approximate size of the texts in entries
	asking  bool // a call of adviseOnAgents is waiting for the leader
}

// cachedWarning is the result of adviseOnAgents, which may be "", and the time when it was computed.
type cachedWarning struct {
	text string
	at   time.Time
}

// adviseOnAgents returns a warning if no known agent could ever run a driver or its first executor, and otherwise "". spec is
// the driver's encoded description.
//
// The warning is best effort. Only one submission at a time waits for the leader, and the others meanwhile make do with
// an expired entry or none.
func (s *Service) adviseOnAgents(ctx context.Context, need *driverplan.Need, spec []byte) string {
	key, now := need.Key(), s.cfg.Clock()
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
	size := len(key) + len(w.text)
	a.bytes += size
	if a.entries == nil || len(a.entries) >= maxAdviceEntries || a.bytes > maxAdviceBytes {
		a.entries, a.bytes = make(map[string]cachedWarning), size
	}
	a.entries[key] = w
	a.asking = false
	return w.text
}

// adviseOnLimits returns a warning if a driver that was just submitted is larger than a limit of its queue or
// user, or leaves no room for an executor there.
func (s *Service) adviseOnLimits(need *driverplan.Need, cmd *fsmpb.SubmitDriver) string {
	if !s.state.HasQuotas() {
		return ""
	}
	driver := &fsm.Driver{Queue: cmd.Queue, User: cmd.User, Cores: cmd.Cores, MemMiB: cmd.MemMib}
	if reason := need.TooLarge(s.state.View(), driver); reason != "" {
		return "this driver cannot be launched: " + reason
	}
	return ""
}
