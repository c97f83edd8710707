package rest

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
)

// heartbeats commits the heartbeats of applications' drivers. A commit per request would cost more than the request
// itself, so record commits at most one per quarter of an application's failover timeout. These commits run in the
// background, because there may be no leader for a while, and then many are due at once.
type heartbeats struct {
	host   Applications
	ctx    context.Context // context of the background commits; canceled by stop
	cancel context.CancelFunc

	mu      sync.Mutex             // guards byApp, and orders the start of goroutines with stop
	byApp   map[string]commitState // by application id
	running sync.WaitGroup         // the background commits
}

// commitState tracks this node's heartbeat commits for one application.
type commitState struct {
	lastCommitted time.Time // when the last heartbeat was committed; zero if none was
	inProgress    bool      // a background commit is in progress
}

const (
	// maxTrackedApps is the size at which the idle entries of byApp are dropped. Forgetting an application is harmless:
	// its next heartbeat is committed at once.
	maxTrackedApps = 20_000
	// defaultFailoverTimeout stands in for a failover timeout that is not known.
	defaultFailoverTimeout = time.Minute
)

// newHeartbeats returns heartbeats that commit through host. The caller must call stop.
func newHeartbeats(host Applications) *heartbeats {
	hb := &heartbeats{host: host, byApp: make(map[string]commitState)}
	hb.ctx, hb.cancel = context.WithCancel(context.Background())
	return hb
}

// record reports a sign of life from an application's driver, and doesn't block. It starts a commit in the background
// if none is in progress, and either one is due or the driver counts as away.
func (hb *heartbeats) record(st *api.AppStatus) {
	hb.mu.Lock()
	defer hb.mu.Unlock()
	state := hb.byApp[st.ID]
	due := st.DriverAway() || time.Since(state.lastCommitted) >= commitInterval(st)
	if state.inProgress || !due || hb.ctx.Err() != nil {
		return
	}
	state.inProgress = true
	hb.setLocked(st.ID, state)
	// After a failure, the next heartbeat tries again. Copy the id, because the caller may change st.
	id := st.ID
	hb.running.Go(func() { _ = hb.commit(hb.ctx, id) })
}

// recordDisconnect commits in the background that a driver has disconnected, so that it gets no new executors. If the
// commit fails, the driver's failover timeout still applies.
func (hb *heartbeats) recordDisconnect(id string) {
	hb.mu.Lock()
	defer hb.mu.Unlock()
	if hb.ctx.Err() == nil {
		hb.running.Go(func() { _ = hb.host.Away(hb.ctx, id) })
	}
}

// commit commits a heartbeat and waits for the result.
func (hb *heartbeats) commit(ctx context.Context, id string) error {
	err := hb.host.Heard(ctx, id)
	hb.mu.Lock()
	defer hb.mu.Unlock()
	state := hb.byApp[id]
	state.inProgress = false
	if err == nil || errors.As(err, new(*fsm.RefusedError)) { // even a refusal means that the log was reached
		state.lastCommitted = time.Now()
	}
	hb.setLocked(id, state)
	return err
}

// setLocked stores an application's state. If the map is full, it first drops all entries without a commit in progress,
// which is the only way that ended applications leave it. The caller holds mu.
func (hb *heartbeats) setLocked(id string, state commitState) {
	if _, known := hb.byApp[id]; !known && len(hb.byApp) >= maxTrackedApps {
		maps.DeleteFunc(hb.byApp, func(_ string, other commitState) bool { return !other.inProgress })
	}
	hb.byApp[id] = state
}

// lastCommitted returns when this node last committed a heartbeat for the application, or the zero time.
func (hb *heartbeats) lastCommitted(id string) time.Time {
	hb.mu.Lock()
	defer hb.mu.Unlock()
	return hb.byApp[id].lastCommitted
}

// stop cancels the background commits, and prevents new ones.
func (hb *heartbeats) stop() {
	hb.mu.Lock() // so that record cannot start a commit concurrently with wait
	defer hb.mu.Unlock()
	hb.cancel()
}

// wait waits until the background commits have ended.
func (hb *heartbeats) wait() { hb.running.Wait() }

// commitInterval returns the time after which the application's next heartbeat is due to be committed.
func commitInterval(st *api.AppStatus) time.Duration {
	return spark.HeartbeatCommitInterval(failoverTimeoutOf(st))
}

// failoverTimeoutOf returns an application's failover timeout, or defaultFailoverTimeout if it is not set.
func failoverTimeoutOf(st *api.AppStatus) time.Duration {
	if timeout := time.Duration(st.FailoverTimeoutMs) * time.Millisecond; timeout > 0 {
		return timeout
	}
	return defaultFailoverTimeout
}
