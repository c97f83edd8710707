package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// This file decides whether a recovery has replaced this node's cluster. DESIGN.md has the rules.

// appealTime is how long a running node asks the other members for a reason to go on. It serves nothing meanwhile.
const appealTime = 2 * time.Second

// isOpen reports whether a recovery claims to replace this node's cluster, and nothing speaks against that so far.
func (m *Manager) isOpen(r storage.Recovery) bool {
	return !r.Void && r.OldCluster == m.dir.Info().Cluster
}

func (m *Manager) openRecoveries() []storage.Recovery {
	return slices.DeleteFunc(m.Recoveries(), func(r storage.Recovery) bool { return !m.isOpen(r) })
}

// judge voids the recoveries that do not count, and returns errs.ErrReplaced if one does. The caller has locked the standing.
func (m *Manager) judge() (err error) {
	s := &m.standing
	for i, r := range s.recoveries {
		if !m.isOpen(r) {
			continue
		}
		end := m.node.Position() // before the members, which then include all who had joined by there
		_, member := m.node.Server(r.Node)
		switch {
		case r.Node == m.node.ID && !r.Moved:
			m.void(i, "it was made from a copy of this node's data")
		case !member && !end.Before(r.Log): // otherwise, this node may have missed its join
			m.void(i, "that node is not a member")
		case s.service.outlasted(r):
			m.void(i, keptServing)
		case !s.service.mayOutlast(r.At):
			if last := m.node.Raft.LastIndex(); r.StoppedAt != last {
				s.recoveries[i].StoppedAt, s.unsaved = last, true
			}
			err = fmt.Errorf("%w: %s was recovered at about %s, while cluster %s was not serving; the data in %s is kept; "+
				"move it away and join this node to the recovered cluster, or revive this node if the recovery was a mistake",
				errs.ErrReplaced, r.Node, r.At.UTC().Format("2006-01-02 15:04:05 UTC"), r.OldCluster, m.dir.Path)
		}
	}
	return err
}

// Reinstate voids all recoveries so far, including those that this node has yet to hear of. The cluster must have a leader.
func (m *Manager) Reinstate() {
	_, _ = m.review() // notes that leader
	m.standing.mu.Lock()
	m.standing.service.coverThePast()
	m.standing.mu.Unlock()
	m.saveStanding()
}

const keptServing = "the cluster has kept serving"

// void needs the standing to be locked.
func (m *Manager) void(i int, why string) {
	s := &m.standing
	s.recoveries[i].Void, s.unsaved = true, true
	r := s.recoveries[i]
	m.node.Logger.Warn("raftstore: a recovery does not replace the old cluster", "recovered", r.Node, "cluster", r.OldCluster, "why", why)
}

// checkNotReplaced is for a node that is starting, and has probed the other members.
func (m *Manager) checkNotReplaced(ctx context.Context) error {
	m.exchangeWithAll(ctx, m.takeWanted())
	if _, err := m.review(); errors.Is(err, errs.ErrReplaced) {
		m.exchangeWithAll(ctx, m.otherMembers())
	}
	if _, err := m.review(); errors.Is(err, errs.ErrReplaced) {
		m.saveStanding()
		return err
	}
	return nil
}

// decide returns once all open recoveries are void, or the node stops.
func (m *Manager) decide() {
	ctx := m.node.Gate.Ctx
	for began := time.Now(); len(m.openRecoveries()) > 0; {
		m.proveService(ctx)
		m.exchangeWithAll(ctx, m.otherMembers())
		_, err := m.review()
		m.saveStanding()
		if errors.Is(err, errs.ErrReplaced) && time.Since(began) >= appealTime && ctx.Err() == nil {
			m.cfg.Stop(err)
			return
		}
		if !retry.Sleep(ctx, announceEvery) {
			return
		}
	}
}

// proveService settles recoveries that are too recent for the record of service, by having a majority confirm the leader.
func (m *Manager) proveService(ctx context.Context) {
	known := len(m.Recoveries())
	if _, err := m.review(); err != nil || m.cfg.ConfirmLeader(ctx) != nil {
		return
	}
	s := &m.standing
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, r := range s.recoveries[:known] {
		if m.isOpen(r) && s.service.mayOutlast(r.At) {
			m.void(i, keptServing)
		}
	}
}
