package membership

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// A node that may have lost acknowledged data must not vote, because it could help elect a leader that lacks committed
// entries. A node with an empty directory may be new or may have lost its disk, and there is no way to tell which. So
// both are admitted in the same way:
//
//   - The node stays out of the cluster. It rejects raft's connections, and keeps raft's timers off.
//   - A leader commits a configuration in which the node has no vote, and only then calls Admit on it.
//   - The node receives the log. It takes no part in elections until it has replayed the log up to its admission.
//   - Once the node has caught up, the leader promotes it; see maintenance.go.
//
// Such a node doesn't bootstrap a cluster on its own either; see bootstrap.go. intended_cluster.go says which cluster may admit it.

// DisabledTimeout is raft's heartbeat and election timeout on a node that must not campaign. It is too long to fire in
// practice.
const DisabledTimeout = 1000 * time.Hour

// Admission is what a leader tells a node that it admits.
type Admission struct {
	Cluster string          // the cluster's ID
	Version uint32          // the cluster's command set
	Log     format.Position // the end of the leader's log; zero during a bootstrap

	DataFormat uint32 // the cluster's data format
}

// CheckAdmitted returns nil if this node is a member of a cluster. Otherwise, it returns errs.ErrNotAdmitted or
// errs.ErrRemoved, with an explanation for the operator.
func (m *Manager) CheckAdmitted() error {
	info := m.dir.Info()
	switch info.Status() {
	case storage.StatusMember:
		return cmp.Or(m.removalError(), m.checkNotAccidentalBootstrap())
	case storage.StatusDataLost:
		if c := m.recentForeignCall(); c != nil {
			return fmt.Errorf("%w: it has lost the data of cluster %s, and %v; %s", errs.ErrNotAdmitted, info.Cluster, c, howToRejoin)
		}
		return fmt.Errorf("%w: it has lost data", errs.ErrNotAdmitted)
	}
	return fmt.Errorf("%w%s", m.explainEmpty(), m.describeRefusal())
}

// explainEmpty returns errs.ErrNotAdmitted, with what this empty node is waiting for.
func (m *Manager) explainEmpty() error {
	if len(m.cfg.Peers) > 0 && m.cfg.Peers[0].ID != m.node.ID {
		return fmt.Errorf("%w: its data directory is empty; it is waiting for %s to found the cluster, or for a leader to admit it",
			errs.ErrNotAdmitted, m.cfg.Peers[0].ID)
	}
	if err := m.checkNoForeignCall(); err != nil {
		return fmt.Errorf("%w: %w", errs.ErrNotAdmitted, err)
	}
	if err := m.bootstrapErr.Load(); err != nil && *err != nil {
		return fmt.Errorf("%w: it will create a new cluster once all nodes are up: %w", errs.ErrNotAdmitted, *err)
	}
	return fmt.Errorf("%w: its data directory is empty; it is waiting to be joined to a cluster", errs.ErrNotAdmitted)
}

// Admit makes this node a member. A leader calls it once the node is a non-voter in a committed configuration. The
// admission is durable when Admit returns nil, and repeating it has no effect.
func (m *Manager) Admit(a Admission) error {
	if err := m.checkIntendedCluster(a.Cluster); err != nil {
		return err
	}
	m.admitMu.Lock()
	defer m.admitMu.Unlock()
	info := m.dir.Info()
	switch {
	case info.Cluster != "" && info.Cluster != a.Cluster:
		return fmt.Errorf("%w: %s belongs to cluster %s and not to %s; stop it, move its data directory away and start it again",
			errs.ErrWrongCluster, m.node.ID, info.Cluster, a.Cluster)
	case a.Version > m.cfg.Version:
		return fmt.Errorf("%w: it needs command version %d, but this release has %d", errs.ErrTooOld, a.Version, m.cfg.Version)
	case info.Status() == storage.StatusMember:
		return nil
	}
	// The node has lost its term along with its data, and could help a deposed leader to a majority. So it must adopt
	// the leader's term before it accepts any entry.
	if a.Log.Term > 0 {
		if err := m.cfg.RaiseTerm(a.Log.Term); err != nil {
			return err
		}
	}
	err := m.dir.Update(func(info *storage.NodeInfo) {
		info.Cluster, info.Version = a.Cluster, max(info.Version, a.Version)
		info.BecomeMember()
		info.AdmittedAt = a.Log
		info.RaiseDataFormat(a.DataFormat)
	})
	if err != nil {
		return err
	}
	m.node.Logger.Info("raftstore: admitted to the cluster", "cluster", a.Cluster)
	m.participate()
	return nil
}

// participate lets other nodes' raft connect, and starts raft's timers as soon as this node may campaign, which is once
// it is not Replaying.
func (m *Manager) participate() {
	m.participating.Store(true)
	m.monitor.RenewHello()
	startTimers := func() {
		m.node.SetTimeouts(m.cfg.Profile.Timeouts(false))
		m.node.Leadership.Notify()
	}
	if !m.Replaying() {
		startTimers()
		return
	}
	m.node.Leadership.Notify()
	m.node.Background.Go(func() {
		for retry.Sleep(m.node.Gate.Ctx, maintainInterval) {
			if !m.Replaying() {
				startTimers()
				return
			}
		}
	})
}

// Replaying reports whether this node has yet to receive the log up to its admission. Its list of members is then one
// from the past, in which it may be the only voter, and the leader no member at all. So it must neither campaign nor
// vote.
func (m *Manager) Replaying() bool {
	admitted := m.dir.Info().AdmittedAt
	return admitted != format.Position{} && m.node.Position().Before(admitted)
}

// MemberUntil returns the position up to which this node knows that it has been a member. That is the end of its own
// log, or of the leader's log at its admission if that is later. Only a node with at least that much log can tell it
// that it was removed.
func (m *Manager) MemberUntil() format.Position {
	return m.node.Position().Max(m.dir.Info().AdmittedAt)
}

// detectRollback records a loss of data if this node's files, or another member, show that it once had a longer log
// than ownEnd. That happens when an old copy of its disk is restored. Members that don't respond in time are skipped.
func (m *Manager) detectRollback(ctx context.Context, ownEnd format.Position, members []raft.Server) error {
	if m.dir.Info().LostTail {
		if len(members) > 1 { // nobody could admit a sole member again, so it carries on
			return m.dir.RecordDataLoss(m.node.Logger, "its log lacks entries that were synced, as in a copy of a running node; "+
				"if the other voters are no majority, recover the node with the longest log")
		}
		if err := m.dir.Update(func(info *storage.NodeInfo) { info.LostTail = false }); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, m.cfg.Profile.ProbeTimeout())
	defer cancel()
	// The others may rightly remember a later position than ownEnd, from before an admission or a truncation.
	latestKnown := m.MemberUntil().Max(m.dir.Info().MaxTruncated)
	for id, h := range m.monitor.ProbeAll(ctx, members) {
		if latestKnown.Before(h.CallerLog) {
			return m.dir.RecordDataLoss(m.node.Logger, fmt.Sprintf("its log ends at entry %d of term %d, but %s has seen it reach entry %d "+
				"of term %d",
				ownEnd.Index, ownEnd.Term, id, h.CallerLog.Index, h.CallerLog.Term))
		}
	}
	return nil
}
