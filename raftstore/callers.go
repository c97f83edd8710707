package raftstore

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
)

// mayCall returns nil if the caller may open a connection of this kind.
func (m *membership) mayCall(c caller) error {
	if !m.part.Load() {
		// This node has no member list, or an outdated one. All that other nodes can do is admit it.
		if c.kind != kindRaft {
			return nil
		}
		if err := m.checkAdmitted(); err != nil {
			return err
		}
		// If it acknowledged entries now, the others would remember them, and it would
		// then conclude that it has lost data.
		return fmt.Errorf("%w: it is starting", xErrNotAdmitted)
	}
	own := m.dir.info().Cluster
	if c.protocol < protocolVersion && own != "" {
		return fmt.Errorf("%w: %s", xErrTooOld, c.id)
	}
	members := m.servers()
	known := slices.ContainsFunc(members, func(srv raft.Server) bool { return string(srv.ID) == c.id })
	switch same := own != "" && c.cluster == own; {
	case known, len(members) == 0 && c.cluster == own: // just admitted: the member list arrives with the log
		return nil
	case same && m.position().before(c.log):
		if m.othersKnow(c.id) { // it joined while this node was down
			return nil
		}
	case same && c.log != logPosition{}:
		return fmt.Errorf("%w: %s is no longer a member", xErrRemoved, c.id)
	}
	return fmt.Errorf("%w: %q is not a member of this cluster", xErrUntrusted, c.id)
}

// othersKnow reports whether any other member lists id as a member.
func (m *membership) othersKnow(id string) bool {
	if !m.gate.enter() {
		return false
	}
	defer m.gate.leave()
	ctx, cancel := context.WithTimeout(context.Background(), recollectLimit)
	defer cancel()
	for _, h := range m.mesh.askAll(ctx, m.servers()) {
		if slices.Contains(h.Members, id) {
			return true
		}
	}
	return false
}

// noteRemoval is called when a member has refused this node as a non-member. The
// node counts as removed until its log grows, since only members receive entries.
func (m *membership) noteRemoval() {
	if m.removed.Swap(new(m.position())) == nil {
		m.log.Error("raftstore: this node is no longer part of the cluster", "error", m.removal())
	}
}

// removal returns xErrRemoved with advice if this node was removed, or else nil.
func (m *membership) removal() error {
	if at := m.removed.Load(); at == nil || *at != m.position() {
		return nil
	}
	return fmt.Errorf("%w: %s is no longer a member; %s", xErrRemoved, m.id, m.cfg.JoinHelp)
}
