package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// A recovery is meant for a cluster that has lost its majority for good. If the old cluster comes back all the same,
// only one of the two may serve. This file makes that decision on the nodes of the old cluster.
//
// A recovery of this node's cluster is pending until some node finds a reason why the old cluster should go on, and
// marks it as void. That flag is never reset, and spreads to the other nodes. A pending recovery that the cluster
// cannot outlast first keeps the node from serving, and then stops it. "Replaced clusters" in DESIGN.md lists the
// reasons.

// voidTimeout is how long a running node that has been replaced asks the other members for a reason to void the
// recovery, before it stops. It serves nothing meanwhile.
const voidTimeout = 2 * time.Second

// isPending reports whether r is a recovery of this node's cluster that has not been voided.
func (m *Manager) isPending(r storage.Recovery) bool {
	return !r.Void && r.OldCluster == m.dir.Info().Cluster
}

func (m *Manager) pendingRecoveries() []storage.Recovery {
	return slices.DeleteFunc(m.Recoveries(), func(r storage.Recovery) bool { return !m.isPending(r) })
}

// evaluateRecoveries voids the pending recoveries for which this node knows a reason. It returns errs.ErrReplaced if
// a remaining one has replaced the cluster. A recovery stays undecided while the cluster may yet prove that it was
// serving at the time. The caller holds serving.mu.
func (m *Manager) evaluateRecoveries() (err error) {
	s := &m.serving
	for i, r := range s.recoveries {
		if !m.isPending(r) {
			continue
		}
		// Read the position first, so that the members include every node that had joined up to there.
		end := m.node.Position()
		_, member := m.node.Server(r.Node)
		switch served := s.service.voidReason(r); {
		case r.Node == m.node.ID && !r.Moved:
			m.voidRecovery(i, "a copy of the node's data was recovered, and the original is running")
		case !member && !end.Before(r.Log): // with a shorter log, this node may have missed its joining
			m.voidRecovery(i, "the recovered node had been removed from the old cluster")
		case served != "":
			m.voidRecovery(i, served)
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

// Reinstate voids all past recoveries, including those that this node has yet to hear of, by recording that the cluster
// has always served. The cluster must have a leader.
func (m *Manager) Reinstate() {
	_, _ = m.updateServingState() // makes the last period reach up to now
	m.serving.mu.Lock()
	m.serving.service.markAlwaysServed()
	m.serving.mu.Unlock()
	m.saveServingState()
}

// voidRecovery marks the recovery at index i as void. The caller holds serving.mu.
func (m *Manager) voidRecovery(i int, reason string) {
	s := &m.serving
	s.recoveries[i].Void, s.recoveries[i].VoidReason = true, reason
	s.unsaved = true
	r := s.recoveries[i]
	m.node.Logger.Warn("raftstore: a recovery does not replace the old cluster", "recovered", r.Node, "cluster", r.OldCluster, "why", reason)
}

// explainSecondCluster says why neither this cluster nor the one with the id other has stopped, if a recovery has made one
// from the other.
func (m *Manager) explainSecondCluster(other string) string {
	own := m.dir.Info().Cluster
	for _, r := range slices.Backward(m.Recoveries()) {
		role := "this cluster is the old one"
		if r.OldCluster == other {
			role = "this cluster is the recovered one"
		} else if r.OldCluster != own {
			continue
		}
		reason := cmp.Or(r.VoidReason, "its nodes' logs say why")
		if !r.Void {
			reason = "its nodes have yet to hear of it"
		}
		return fmt.Sprintf("%s, and the recovery of %s has not stopped the old cluster: %s", role, r.Node, reason)
	}
	return "this node knows of no recovery"
}

// checkNotReplaced returns errs.ErrReplaced if a recovery has replaced the cluster. It runs at startup, after the other
// members have been probed, and first asks those that know of recoveries. Before it gives up, it asks all members,
// because any of them may have voided the recovery.
func (m *Manager) checkNotReplaced(ctx context.Context) error {
	m.exchangeWithAll(ctx, m.takeDueExchanges())
	if _, err := m.updateServingState(); errors.Is(err, errs.ErrReplaced) {
		m.exchangeWithAll(ctx, m.otherMembers())
	}
	if _, err := m.updateServingState(); errors.Is(err, errs.ErrReplaced) {
		m.saveServingState()
		return err
	}
	return nil
}

// resolveRecoveries looks for reasons to void the pending recoveries, and returns once none is left. If the cluster
// still counts as replaced after voidTimeout, it stops the node.
func (m *Manager) resolveRecoveries() {
	ctx := m.node.Gate.Ctx
	for began := time.Now(); len(m.pendingRecoveries()) > 0; {
		m.voidIfLeaderConfirmed(ctx)
		m.exchangeWithAll(ctx, m.otherMembers())
		_, err := m.updateServingState()
		m.saveServingState()
		if errors.Is(err, errs.ErrReplaced) && time.Since(began) >= voidTimeout && ctx.Err() == nil {
			m.cfg.Stop(err)
			return
		}
		if !retry.Sleep(ctx, announceInterval) {
			return
		}
	}
}

// voidIfLeaderConfirmed settles the recoveries that are too recent for the service history. If a majority confirms the
// leader, and there has been no outage since before a recovery, the cluster has kept serving.
func (m *Manager) voidIfLeaderConfirmed(ctx context.Context) {
	// The confirmation proves nothing about a recovery that this node hears of after it has begun.
	knownCount := len(m.Recoveries())
	if _, err := m.updateServingState(); err != nil || m.cfg.ConfirmLeader(ctx) != nil {
		return
	}
	s := &m.serving
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, r := range s.recoveries[:knownCount] {
		if m.isPending(r) && s.service.mayOutlast(r.At) {
			m.voidRecovery(i, reasonWasServing)
		}
	}
}
