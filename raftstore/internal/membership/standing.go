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

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// A majority is not enough to serve: the cluster may have been replaced (replaced.go), or founded by mistake (callers.go).

// standing is what decides whether this node's cluster may serve.
type standing struct {
	clearUntil atomic.Pointer[time.Time] // spares commands the lock; nil if the node may not serve
	changed    chan struct{}             // holds a value if watchStanding has work

	mu          sync.Mutex
	service     service
	listenUntil time.Time // after an outage, a recovered node gets this long to be heard
	recoveries  []storage.Recovery
	unsaved     bool // node.json lacks a change of them
}

func (s *standing) init(timers liveness.Timers, disk *storage.Storage) {
	s.changed = make(chan struct{}, 1)
	s.service = service{outage: observeEvery + 10*timers.Election, slack: 2 * timers.Lease, periods: slices.Clone(disk.Served.Earlier)}
	s.recoveries = disk.Dir.Info().Recoveries()
}

func (s *standing) wake() {
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

const (
	observeEvery = time.Second
	listenEvery  = 5 * time.Millisecond
)

// MayServe returns nil if this node may act as the leader. After an outage, it first waits briefly for the members that are missing.
func (m *Manager) MayServe(ctx context.Context) error {
	if until := m.standing.clearUntil.Load(); until != nil && time.Until(*until) > 0 {
		return nil
	}
	for {
		listens, err := m.review()
		if err != nil {
			return fmt.Errorf("%w: not executed: %w", errs.ErrNoLeader, err)
		}
		if !listens {
			return nil
		}
		if !retry.Sleep(ctx, listenEvery) {
			return fmt.Errorf("%w: not executed: %w", errs.ErrNoLeader, ctx.Err())
		}
	}
}

// AwaitStanding waits until MayServe succeeds. It returns false if ctx ends first.
func (m *Manager) AwaitStanding(ctx context.Context) bool {
	for m.MayServe(ctx) != nil {
		if !retry.Sleep(ctx, maintainEvery) {
			return false
		}
	}
	return true
}

// review brings the standing up to date. The node may serve unless it still listens, or there is an objection.
func (m *Manager) review() (listens bool, objection error) {
	s := &m.standing
	s.mu.Lock()
	defer s.mu.Unlock()
	if at, ok := m.leaderSeen(); ok && s.service.note(at) {
		s.listenUntil = time.Now().Add(liveness.MaxRedial + m.callTime())
	}
	listens = time.Now().Before(s.listenUntil) && slices.ContainsFunc(m.node.Servers(), m.isMissing)
	if !listens {
		s.listenUntil = time.Time{}
	}
	objection = cmp.Or(m.judge(), m.checkNotMistaken())
	if listens || objection != nil {
		s.clearUntil.Store(nil)
	} else {
		s.clearUntil.Store(new(s.service.seen.Add(s.service.outage)))
	}
	return listens, objection
}

// callTime is the time allowed for another node's call to arrive, once it has dialed.
func (m *Manager) callTime() time.Duration { return min(m.cfg.Profile.Heartbeat/2, time.Second/2) }

// leaderSeen returns when this node last knew that there was a leader, if that was just now.
func (m *Manager) leaderSeen() (at time.Time, ok bool) {
	if m.node.IsLeader() {
		return time.Now(), true
	}
	at = m.node.Raft.LastContact()
	return at, m.node.Leader().ID != "" && time.Since(at) < 2*m.cfg.Profile.Heartbeat
}

// isMissing reports whether a member's data may have been recovered, because it is not here with them.
func (m *Manager) isMissing(srv raft.Server) bool {
	st, _ := m.monitor.Member(string(srv.ID))
	present := st.Up && !st.Hello.LostData && time.Since(st.Contact) < 2*liveness.EchoEvery
	return !present && string(srv.ID) != m.node.ID
}

// watchStanding runs until the node stops. It waits neither for the disk nor for other nodes.
func (m *Manager) watchStanding() {
	for {
		ep, _, changed := m.node.Leadership.Watch()
		if listens, objection := m.review(); ep != nil && (listens || objection != nil) {
			m.node.RenewEpoch() // the next one waits in AwaitStanding
		}
		m.callWanted()
		if len(m.openRecoveries()) > 0 {
			m.once("decide", m.decide)
		}
		select {
		case <-changed:
		case <-m.standing.changed:
		case <-time.After(observeEvery):
		case <-m.node.Stopped:
			return
		}
	}
}

// once runs a task in the background, unless one with the same key is still running.
func (m *Manager) once(key any, task func()) {
	if _, running := m.tasks.LoadOrStore(key, true); !running {
		m.node.Background.Go(func() {
			defer m.tasks.Delete(key)
			task()
		})
	}
}

// SaveStanding writes what the next start must know. If that fails, the next call tries again.
func (m *Manager) SaveStanding() {
	m.saving.Lock()
	defer m.saving.Unlock()
	s := &m.standing
	s.mu.Lock()
	periods, recoveries := slices.Clone(s.service.periods), slices.Clone(s.recoveries)
	unsaved := s.unsaved
	s.unsaved = false
	s.mu.Unlock()
	m.served.Save(periods)
	if unsaved && m.dir.Update(func(info *storage.NodeInfo) { info.SetRecoveries(recoveries) }) != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.unsaved = true
	}
}
