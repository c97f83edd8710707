package membership

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// Winning an election is not enough for a leader to serve. A recovery may have replaced its cluster (replaced.go), or
// the cluster may have been bootstrapped by accident (foreign_calls.go). This file combines those checks into CheckMayServe,
// and runs the two goroutines that keep their inputs current: watchServingState in memory, and persistLoop on disk.

// servingState holds the inputs and the latest result of the decision whether this node's cluster may serve.
type servingState struct {
	// clearedAt lets CheckMayServe skip mu for each command. It is nil if the latest update has found that the node may not
	// serve. Otherwise, it is when a leader was last seen, and the result holds for as long as no outage can have
	// followed.
	clearedAt atomic.Pointer[instant]
	changed   chan struct{} // wakes watchServingState; has a buffer of one

	mu          sync.Mutex // guards the fields below, and is not held during writes or calls to other nodes
	service     serviceTracker
	listenUntil time.Time          // after an outage, a recovered node has until then to announce itself
	recoveries  []storage.Recovery // append-only, so an index stays valid
	unsaved     bool               // recoveries has a change that node.json lacks
}

// init loads what the previous process has saved.
func (s *servingState) init(timers liveness.Timers, disk *storage.Storage) {
	s.changed = make(chan struct{}, 1)
	s.service = serviceTracker{
		outageAfter: observeInterval + 10*timers.Election, slack: 2 * timers.Lease, periods: slices.Clone(disk.ServiceHistory.Previous),
	}
	s.recoveries = disk.Dir.Info().Recoveries()
}

// wake makes watchServingState run another pass. It never blocks.
func (s *servingState) wake() {
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

const (
	observeInterval    = time.Second          // between two passes of watchServingState, unless something changes
	savesPerSync       = 4                    // saves of the service history per observeInterval, while a member is missing
	listenPollInterval = 5 * time.Millisecond // how often a waiting CheckMayServe checks again
)

// CheckMayServe returns nil if this node may act as the leader, or else an error that wraps errs.ErrNoLeader. After an
// outage or a restart, it first waits briefly, so that a recovered node can announce itself.
func (m *Manager) CheckMayServe(ctx context.Context) error {
	if seen := m.serving.clearedAt.Load(); seen != nil && seen.within(m.serving.service.outageAfter) {
		return nil
	}
	for {
		wait, err := m.updateServingState()
		if err != nil {
			return fmt.Errorf("%w: not executed: %w", errs.ErrNoLeader, err)
		}
		if !wait {
			return nil
		}
		if !retry.Sleep(ctx, listenPollInterval) {
			return fmt.Errorf("%w: not executed: %w", errs.ErrNoLeader, ctx.Err())
		}
	}
}

// AwaitMayServe waits until CheckMayServe succeeds. It returns false if ctx ends first.
func (m *Manager) AwaitMayServe(ctx context.Context) bool {
	for m.CheckMayServe(ctx) != nil {
		if !retry.Sleep(ctx, maintainInterval) {
			return false
		}
	}
	return true
}

// updateServingState brings the servingState up to date, and decides whether the node may serve. An error means that
// it must not. Without an error, wait means that it is too early to tell.
func (m *Manager) updateServingState() (wait bool, err error) {
	s := &m.serving
	s.mu.Lock()
	defer s.mu.Unlock()
	s.service.detectOutage()
	// A new period of service follows an outage, during which a member may have been recovered.
	if at, ok := m.lastLeaderContact(); ok && s.service.observeLeader(at, m.node.Raft.CurrentTerm()) {
		s.listenUntil = time.Now().Add(liveness.MaxRedialBackoff + m.callAllowance())
	}
	s.service.observeActivity(m.cfg.LatestActivity())
	m.recordProgress()
	// A member that is present has not been recovered, so listening can end early if none is missing.
	wait = time.Now().Before(s.listenUntil) && slices.ContainsFunc(m.node.Servers(), m.isMissing)
	if !wait {
		s.listenUntil = time.Time{}
	}
	wait = wait || m.justRestarted() || (m.conflictingCall() != nil && !m.hasReplayed())
	err = cmp.Or(m.evaluateRecoveries(), m.checkNotAccidentalBootstrap())
	if wait || err != nil {
		s.clearedAt.Store(nil)
	} else {
		s.clearedAt.Store(new(s.service.seen))
	}
	return wait, err
}

// recordProgress records, in the recoveries, that this node's cluster has had a leader, and that it has applied new
// commands. The old cluster's nodes compare that with their own history. The caller holds serving.mu.
func (m *Manager) recordProgress() {
	s := &m.serving
	activity := m.cfg.LatestActivity()
	for i, r := range s.recoveries {
		if r.Started.IsZero() && s.service.isOngoing() {
			s.recoveries[i].Started, s.unsaved = time.Now(), true
		}
		if !r.HadActivity && r.OldCluster != m.dir.Info().Cluster && activity != nil && activity.Term > r.Log.Term {
			s.recoveries[i].HadActivity, s.unsaved = true, true
		}
	}
}

// justRestarted reports whether this member has been listening too briefly for the announcement of a recovery to have
// reached it. It must wait even if no member is missing: if the whole cluster has moved to new addresses, the old hosts
// still find each other. A sole member is exempt. What counts is whether it started alone, or a join would interrupt
// its leadership.
func (m *Manager) justRestarted() bool {
	return m.startIndex > 0 && time.Since(m.cfg.ListeningSince) < liveness.MaxRefusedBackoff+m.callAllowance()/2 && !m.startedAlone.Load()
}

// lastLeaderContact returns when this node last knew that there was a leader, which may be itself. ok is false unless
// that was within the last two heartbeat timeouts.
func (m *Manager) lastLeaderContact() (at time.Time, ok bool) {
	if m.node.IsLeader() {
		return time.Now(), true
	}
	at = m.node.Raft.LastContact()
	return at, m.node.Leader().ID != "" && time.Since(at) < 2*m.cfg.Profile.Heartbeat
}

// isMissing reports whether another member's data may have been recovered, because the member is unreachable or has
// lost its data.
func (m *Manager) isMissing(srv raft.Server) bool {
	state, _ := m.monitor.Member(string(srv.ID))
	present := state.Up && !state.Hello.LostData && time.Since(state.LastContact) < 2*liveness.EchoInterval
	return !present && string(srv.ID) != m.node.ID
}

// watchServingState keeps the servingState up to date until the node stops, and ends the leader's epoch if it may not
// serve. It waits neither for the disk nor for other nodes, but starts background tasks for that.
func (m *Manager) watchServingState() {
	for {
		ep, _, changed := m.node.Leadership.Watch()
		if wait, err := m.updateServingState(); ep != nil && (wait || err != nil) {
			m.node.Leadership.RenewEpoch() // the next epoch waits in AwaitMayServe
		}
		m.startDueExchanges()
		if len(m.pendingRecoveries()) > 0 {
			m.goExclusive("decide", m.resolveRecoveries)
		}
		select {
		case <-changed:
		case <-m.serving.changed:
		case <-time.After(retry.UntilTick(observeInterval)):
		case <-m.node.Stopped:
			return
		}
	}
}

// persistLoop saves the servingState regularly until the node stops. A member that is missing may be recovered at any
// moment, and the service history must then be able to prove that the cluster was serving. So in that case it is saved
// more often, and synced.
func (m *Manager) persistLoop() {
	for round := 1; retry.Tick(m.node.Gate.Ctx, observeInterval/savesPerSync); round++ {
		_, hasLeader := m.lastLeaderContact()
		atRisk := hasLeader && slices.ContainsFunc(m.node.Servers(), m.isMissing)
		due := round%savesPerSync == 0
		if atRisk || due {
			m.saveServingState()
		}
		if atRisk && due {
			m.history.Sync()
		}
	}
	m.saveServingState()
}

// saveServingState writes the service history and the recoveries, which the next start must know. If a write fails, the
// next call tries again.
func (m *Manager) saveServingState() {
	m.saveMu.Lock()
	defer m.saveMu.Unlock()
	_, _ = m.updateServingState() // to save the latest state
	s := &m.serving
	s.mu.Lock()
	periods, recoveries := slices.Clone(s.service.periods), slices.Clone(s.recoveries)
	unsaved := s.unsaved
	s.unsaved = false
	s.mu.Unlock()
	m.history.Save(periods)
	if unsaved && m.dir.Update(func(info *storage.NodeInfo) { info.SetRecoveries(recoveries) }) != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.unsaved = true
	}
}
