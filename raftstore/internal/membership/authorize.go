package membership

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
)

// Authorize returns nil if the caller may open a connection of the kind that it asks for.
//
// In general, only members may connect. But a caller that this node does not know may either have been removed, or have
// joined while this node was down. The caller's log position tells the two cases apart; see "Removed nodes" in
// DESIGN.md. Authorize returns errs.ErrCallerRemoved only for a removal that is committed.
func (m *Manager) Authorize(c network.Caller) error {
	if err := m.monitor.Refusal(c.ID); err != nil {
		return err
	}
	if !m.participating.Load() {
		// This node has no member list, or an outdated one. All that other nodes can do is admit it.
		if c.Kind == network.KindRPC || c.Kind == network.KindLiveness {
			return m.checkIntendedCluster(c.Cluster)
		}
		if err := m.CheckAdmitted(); err != nil {
			return err
		}
		// This member is still checking for lost data. If it acknowledged entries meanwhile, the others would report a
		// longer log than the one that it started with, and it would conclude that it has lost data.
		return fmt.Errorf("%w: it is starting", errs.ErrNotAdmitted)
	}
	localCluster := m.dir.Info().Cluster
	// Read the position first, so that members includes every node that had joined up to there.
	end := m.node.Position()
	members := m.node.Servers()
	isMember := slices.ContainsFunc(members, func(srv raft.Server) bool { return string(srv.ID) == c.ID })
	switch sameCluster := localCluster != "" && c.Cluster == localCluster; {
	case isMember, len(members) == 0 && c.Cluster == localCluster: // a node that was just admitted gets its member list with the log
		return nil
	case sameCluster && m.Replaying(): // this node's member list is outdated
		return nil
	case sameCluster && (end.Before(c.Log) || !m.cfg.MembersCommitted()):
		// The caller may have joined while this node was down, or its removal may yet be undone.
		if listed, denied := m.lookUpMembership(c); listed || (!denied && end.Before(c.Log)) {
			return nil
		}
	case sameCluster && c.Log != format.Position{}: // this node's log is at least as long, and its members are committed
		return fmt.Errorf("%w: %s is no longer a member", errs.ErrCallerRemoved, c.ID)
	}
	return fmt.Errorf("%w: %q is not a member of this cluster", errs.ErrUntrusted, c.ID)
}

// lookUpMembership asks the other members about a caller that this node does not know. listed means that one of them
// lists the caller as a member. Otherwise, denied means that some node would know if it were one: the leader, or a
// member that has applied as much as the caller has stored. A member that is behind the caller may have missed its
// joining too.
func (m *Manager) lookUpMembership(c network.Caller) (listed, denied bool) {
	if !m.node.Gate.Enter() {
		return false, true // a node that is stopping lets nobody in
	}
	defer m.node.Gate.Leave()
	ctx, cancel := context.WithTimeout(context.Background(), m.cfg.Profile.ProbeTimeout())
	defer cancel()
	denied = m.node.IsLeader()
	for _, h := range m.monitor.ProbeAll(ctx, m.node.Servers()) {
		if slices.Contains(h.Members, c.ID) {
			return true, false
		}
		denied = denied || h.IsLeader || (!h.LostData && h.Applied >= c.Log.Index)
	}
	return false, denied
}

// RecordRemoval is called when a member has rejected this node as a non-member. The node counts as removed until its
// log changes, since only members receive entries.
func (m *Manager) RecordRemoval() {
	if m.removedAt.Swap(new(m.node.Position())) == nil {
		m.node.Logger.Error("raftstore: this node is no longer part of the cluster", "error", m.removalError())
	}
}

// removalError returns errs.ErrRemoved, with advice, if this node counts as removed. Otherwise, it returns nil.
func (m *Manager) removalError() error {
	if at := m.removedAt.Load(); at == nil || *at != m.node.Position() {
		return nil
	}
	return fmt.Errorf("%w: %s is no longer a member; %s", errs.ErrRemoved, m.node.ID, m.cfg.JoinHelp)
}
