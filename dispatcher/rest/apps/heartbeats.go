package apps

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/heartbeat"
)

// heartbeats commits the heartbeats of applications' drivers. A commit per request would cost more than the
// request itself, so each application gets at most one per quarter of its failover timeout. Commits run in the
// background, because there may be no leader for a while, and then many are due at once.
type heartbeats struct {
	host Host
	ctx  context.Context
	end  context.CancelFunc

	mu      sync.Mutex
	byApp   map[string]commitState
	running sync.WaitGroup
}

type commitState struct {
	lastCommitted time.Time // when the last one was committed; zero if none yet
	busy          bool      // a commit is in progress
}

const (
	// maxHeartbeats limits the applications tracked. A heartbeat of an untracked application is committed
	// immediately.
	maxHeartbeats = 20_000
	// defaultFailoverTimeout stands in for a failover timeout that is not known.
	defaultFailoverTimeout = time.Minute
)

func newHeartbeats(h Host) *heartbeats {
	s := &heartbeats{host: h, byApp: make(map[string]commitState)}
	s.ctx, s.end = context.WithCancel(context.Background())
	return s
}

// record notes a heartbeat and commits it if one is due, or if the driver was away.
func (s *heartbeats) record(st *api.AppStatus) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.byApp[st.ID]
	due := st.DriverAway() || time.Since(g.lastCommitted) >= commitInterval(st)
	if g.busy || !due || s.ctx.Err() != nil {
		return
	}
	g.busy = true
	s.set(st.ID, g)
	// After a failure, the next heartbeat tries again. Copy the id, because the caller may change st.
	id := st.ID
	s.running.Go(func() { _ = s.commit(s.ctx, id) })
}

// recordDisconnect commits that a driver has disconnected. If that fails, its failover timeout still
// applies.
func (s *heartbeats) recordDisconnect(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() == nil {
		s.running.Go(func() { _ = s.host.Away(s.ctx, id) })
	}
}

// commit commits a heartbeat and waits for the result.
func (s *heartbeats) commit(ctx context.Context, id string) error {
	err := s.host.Heard(ctx, id)
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.byApp[id]
	g.busy = false
	var refused *fsm.RefusedError
	if err == nil || errors.As(err, &refused) { // even a refusal means that the log was reached
		g.lastCommitted = time.Now()
	}
	s.set(id, g)
	return err
}

func (s *heartbeats) set(id string, g commitState) {
	if _, known := s.byApp[id]; !known && len(s.byApp) >= maxHeartbeats {
		for other, o := range s.byApp {
			if !o.busy {
				delete(s.byApp, other)
			}
		}
	}
	s.byApp[id] = g
}

// lastCommitted returns when this node last committed a heartbeat for the application, or the zero time.
func (s *heartbeats) lastCommitted(id string) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byApp[id].lastCommitted
}

func (s *heartbeats) stop() {
	s.mu.Lock() // so that record cannot start a commit concurrently with wait
	defer s.mu.Unlock()
	s.end()
}

func (s *heartbeats) wait() { s.running.Wait() }

func commitInterval(st *api.AppStatus) time.Duration {
	return heartbeat.CommitInterval(timeoutOrDefault(timeoutOf(st.FailoverTimeoutMs)))
}

func timeoutOf(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }

func timeoutOrDefault(timeout time.Duration) time.Duration {
	if timeout <= 0 {
		return defaultFailoverTimeout
	}
	return timeout
}
