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

// Authorize returns nil if the caller may open a connection of this kind.
func (m *Manager) Authorize(c network.Caller) error {
	if !m.participating.Load() {
		// This node has no member list, or an outdated one. All that other nodes can do is admit it.
		if c.Kind == network.KindRPC || c.Kind == network.KindLiveness {
			return nil
		}
		if err := m.CheckAdmitted(); err != nil {
			return err
		}
		// If it acknowledged entries now, the others would remember them, and it would
		// then conclude that it has lost data.
		return fmt.Errorf("%w: it is starting", errs.ErrNotAdmitted)
	}
	own := m.dir.Info().Cluster
	if c.Protocol < network.ProtocolVersion && own != "" {
		return fmt.Errorf("%w: %s", errs.ErrTooOld, c.ID)
	}
	if err := m.CheckFormatOf(c.ID); err != nil {
		return err
	}
	end := m.node.Position() // before the members, which then include all who had joined by there
	members := m.node.Servers()
	known := slices.ContainsFunc(members, func(srv raft.Server) bool { return string(srv.ID) == c.ID })
	switch same := own != "" && c.Cluster == own; {
	case known, len(members) == 0 && c.Cluster == own: // just admitted: the member list arrives with the log
		return nil
	case same && m.Replaying():
		return nil
	case same && (end.Before(c.Log) || !m.cfg.MembersCommitted()):
		// It may have joined while this node was down, or its removal may yet be undone.
		if listed, denied := m.askAbout(c); listed || (!denied && end.Before(c.Log)) {
			return nil
		}
	case same && c.Log != format.Position{}:
		return fmt.Errorf("%w: %s is no longer a member", errs.ErrRemoved, c.ID)
	}
	return fmt.Errorf("%w: %q is not a member of this cluster", errs.ErrUntrusted, c.ID)
}

// askAbout reports whether another member lists the caller as a member, and if not, whether one of them would know.
// A member that is behind the caller may have missed its join too.
func (m *Manager) askAbout(c network.Caller) (listed, denied bool) {
	if !m.node.Gate.Enter() {
		return false, true // a node that is stopping lets nobody in
	}
	defer m.node.Gate.Leave()
	ctx, cancel := context.WithTimeout(context.Background(), m.probeTimeout())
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

// RecordRemoval is called when a member has refused this node as a non-member. The
// node counts as removed until its log grows, since only members receive entries.
func (m *Manager) RecordRemoval() {
	if m.removed.Swap(new(m.node.Position())) == nil {
		m.node.Logger.Error("raftstore: this node is no longer part of the cluster", "error", m.removal())
	}
}

// removal returns errs.ErrRemoved with advice if this node was removed, or else nil.
func (m *Manager) removal() error {
	if at := m.removed.Load(); at == nil || *at != m.node.Position() {
		return nil
	}
	return fmt.Errorf("%w: %s is no longer a member; %s", errs.ErrRemoved, m.node.ID, m.cfg.JoinHelp)
}
