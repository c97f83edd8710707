package raftstore

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// A node that may have lost acknowledged data must not vote: it could help elect a leader that lacks
// committed entries. A node with an empty directory may be new or may have lost its disk, and there is no way
// to tell which. So it stays out of the cluster, refusing raft's connections and keeping its timers off,
// until a leader has committed it as a non-voter and tells it so. The node then catches up and is promoted
// like any new member.
//
// Such a node doesn't bootstrap a cluster on its own either: see founding.go.

// neverTimeout is the raft timeout of a node that is not admitted. It is too long to ever fire.
const neverTimeout = 1000 * time.Hour

// admission is what a leader tells a node that it admits.
type admission struct {
	Cluster string
	Version uint32
}

// checkAdmitted returns nil if this node is admitted to a cluster, or else the reason why not.
func (m *membership) checkAdmitted() error {
	info := m.dir.info()
	switch now := info.standing(); {
	case now == member:
		return m.removal()
	case now == outsider:
		return fmt.Errorf("%w: it has lost data", xErrNotAdmitted)
	case len(m.cfg.Peers) > 0 && m.cfg.Peers[0].ID != m.id:
		return fmt.Errorf("%w: its data directory is empty; it is waiting for %s to found the cluster, or for a leader to admit it", xErrNotAdmitted, m.cfg.Peers[0].ID)
	}
	if missing := m.missing.Load(); missing != nil && *missing != nil {
		return fmt.Errorf("%w: it will found one once all nodes are up: %w", xErrNotAdmitted, *missing)
	}
	return fmt.Errorf("%w: its data directory is empty; it is waiting to be joined to a cluster", xErrNotAdmitted)
}

// admit handles the Admit call, which a leader makes once it has committed this node as a non-voter.
func (m *membership) admit(a admission) error {
	info := m.dir.info()
	switch {
	case info.Cluster != "" && info.Cluster != a.Cluster:
		return fmt.Errorf("%w: %s belongs to cluster %s and not to %s; give it an empty data directory",
			xErrWrongCluster, m.id, info.Cluster, a.Cluster)
	case a.Version > m.cfg.Version:
		return fmt.Errorf("%w: it needs command version %d, but this release has %d", xErrTooOld, a.Version, m.cfg.Version)
	case info.standing() == member:
		return nil
	}
	err := m.dir.update(func(info *nodeMeta) {
		info.Cluster, info.Version = a.Cluster, max(info.Version, a.Version)
		info.join()
	})
	if err != nil {
		return err
	}
	m.log.Info("raftstore: admitted to the cluster", "cluster", a.Cluster)
	m.begin()
	return nil
}

// begin starts raft's timers and lets other nodes' raft connect.
func (m *membership) begin() {
	m.part.Store(true)
	m.mesh.renewHello()
	err := m.reconfigure(func(c *raft.ReloadableConfig) {
		c.HeartbeatTimeout, c.ElectionTimeout = m.cfg.Profile.Heartbeat, m.cfg.Profile.Election
	})
	if err != nil {
		m.log.Error("raftstore: could not set the timers; restart this node", "error", err)
	}
	m.leadership.wake()
}

// recollectLimit bounds how long to wait for the other nodes to report what they remember.
const recollectLimit = time.Second

// recollect asks the other members whether this node once had a longer log. That
// happens when an old copy of its disk is restored.
func (m *membership) recollect(ctx context.Context, mine logPosition, members []raft.Server) error {
	ctx, cancel := context.WithTimeout(ctx, recollectLimit)
	defer cancel()
	for id, h := range m.mesh.askAll(ctx, members) {
		if mine.before(h.Remembers) {
			return m.dir.forget(m.log, fmt.Sprintf("its log ends at entry %d of term %d, and %s remembers entry %d of term %d",
				mine.Index, mine.Term, id, h.Remembers.Index, h.Remembers.Term))
		}
	}
	return nil
}

// enter makes the node take part in the cluster if it is a member. Otherwise, it starts founding a cluster if
// this node is the first of the peers.
func (m *membership) enter(ctx context.Context) error {
	if m.dir.info().standing() == member {
		if err := m.recollect(ctx, m.position(), m.servers()); err != nil {
			return err
		}
		m.mesh.renewHello()
	}
	switch m.dir.info().standing() {
	case member:
		m.begin()
	case newcomer, founder:
		if len(m.cfg.Peers) > 0 && m.cfg.Peers[0].ID == m.id {
			m.bg.Go(m.found)
		}
	}
	return nil
}
