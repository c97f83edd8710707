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
	cleared atomic.Pointer[instant] // service.seen, or nil if the node may not serve; spares commands the lock
	changed chan struct{}           // holds a value if watchStanding has work

	mu          sync.Mutex
	service     service
	listenUntil time.Time // after an outage, a recovered node gets this long to be heard
	recoveries  []storage.Recovery
	unsaved     bool // node.json lacks a change of them
}

func (s *standing) init(timers liveness.Timers, disk *storage.Storage) {
	s.changed = make(chan struct{}, 1)
	s.service = service{outage: observeEvery + 10*timers.Election, slack: 2 * timers.Lease, periods: slices.Clone(disk.ServiceHistory.Previous)}
	s.recoveries = disk.Dir.Info().Recoveries()
}

func (s *standing) wake() {
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

const (
	observeEvery   = time.Second
	recordsPerSync = 4 // while a member is missing
	listenEvery    = 5 * time.Millisecond
)

// MayServe returns nil if this node may act as the leader. After an outage, it first waits briefly for the members that are missing.
func (m *Manager) MayServe(ctx context.Context) error {
	if seen := m.standing.cleared.Load(); seen != nil && seen.within(m.standing.service.outage) {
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

// AwaitMayServe waits until MayServe succeeds. It returns false if ctx ends first.
func (m *Manager) AwaitMayServe(ctx context.Context) bool {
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
	s.service.noteOutage()
	if at, ok := m.leaderSeen(); ok && s.service.note(at, m.node.Raft.CurrentTerm()) {
		s.listenUntil = time.Now().Add(liveness.MaxRedialBackoff + m.callTime())
	}
	s.service.noteWork(m.cfg.LatestActivity())
	m.noteProgress()
	listens = time.Now().Before(s.listenUntil) && slices.ContainsFunc(m.node.Servers(), m.isMissing)
	if !listens {
		s.listenUntil = time.Time{}
	}
	listens = listens || m.justRestarted() || (m.mayBeMistaken() != nil && !m.hasReplayed())
	objection = cmp.Or(m.judge(), m.checkNotMistaken())
	if listens || objection != nil {
		s.cleared.Store(nil)
	} else {
		s.cleared.Store(new(s.service.seen))
	}
	return listens, objection
}

// noteProgress records how far this cluster has got since the recoveries that led to it. The caller has locked the standing.
func (m *Manager) noteProgress() {
	s, work := &m.standing, m.cfg.LatestActivity()
	for i, r := range s.recoveries {
		if r.Started.IsZero() && s.service.ongoing() {
			s.recoveries[i].Started, s.unsaved = time.Now(), true
		}
		if !r.HadActivity && r.OldCluster != m.dir.Info().Cluster && work != nil && work.Term > r.Log.Term {
			s.recoveries[i].HadActivity, s.unsaved = true, true
		}
	}
}

// justRestarted reports whether an announcement may not have reached this member yet. If all members have moved to new
// addresses, the old hosts find none missing. The members at the start count, or a join would end the leadership of a sole member.
func (m *Manager) justRestarted() bool {
	return m.logEnd > 0 && time.Since(m.cfg.ListeningSince) < liveness.MaxRefusedBackoff+m.callTime()/2 && !m.startedAlone.Load()
}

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
	present := st.Up && !st.Hello.LostData && time.Since(st.LastContact) < 2*liveness.EchoInterval
	return !present && string(srv.ID) != m.node.ID
}

// watchStanding runs until the node stops. It waits neither for the disk nor for other nodes.
func (m *Manager) watchStanding() {
	for {
		ep, _, changed := m.node.Leadership.Watch()
		if listens, objection := m.review(); ep != nil && (listens || objection != nil) {
			m.node.Leadership.RenewEpoch() // the next one waits in AwaitMayServe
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

// keepStanding saves the standing until the node stops. While a member is missing, it may be recovered at any moment. So
// the record of service must then be recent, and survive a power failure.
func (m *Manager) keepStanding() {
	for round := 1; retry.Sleep(m.node.Gate.Ctx, observeEvery/recordsPerSync); round++ {
		_, serves := m.leaderSeen()
		atRisk, due := serves && slices.ContainsFunc(m.node.Servers(), m.isMissing), round%recordsPerSync == 0
		if atRisk || due {
			m.saveStanding()
		}
		if atRisk && due {
			m.served.Sync()
		}
	}
	m.saveStanding()
}

// saveStanding writes what the next start must know. If that fails, the next call tries again.
func (m *Manager) saveStanding() {
	m.saving.Lock()
	defer m.saving.Unlock()
	_, _ = m.review() // only for the record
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
