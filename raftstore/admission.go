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
func (s *Store) checkAdmitted() error {
	m := s.dir.info()
	switch now := m.standing(); {
	case now == member:
		return s.removal()
	case now == outsider:
		return fmt.Errorf("%w: it has lost data", ErrNotAdmitted)
	case len(s.cfg.Peers) > 0 && s.cfg.Peers[0].ID != s.cfg.NodeID:
		return fmt.Errorf("%w: its data directory is empty; it is waiting for %s to found the cluster, or for a leader to admit it", ErrNotAdmitted, s.cfg.Peers[0].ID)
	}
	if missing := s.missing.Load(); missing != nil && *missing != nil {
		return fmt.Errorf("%w: it will found one once all nodes are up: %w", ErrNotAdmitted, *missing)
	}
	return fmt.Errorf("%w: its data directory is empty; it is waiting to be joined to a cluster", ErrNotAdmitted)
}

// admit handles the Admit call, which a leader makes once it has committed this node as a non-voter.
func (s *Store) admit(a admission) error {
	m := s.dir.info()
	switch {
	case m.Cluster != "" && m.Cluster != a.Cluster:
		return fmt.Errorf("%w: %s belongs to cluster %s and not to %s; give it an empty data directory",
			ErrWrongCluster, s.cfg.NodeID, m.Cluster, a.Cluster)
	case a.Version > s.cfg.Version:
		return fmt.Errorf("%w: it needs command version %d, but this release has %d", ErrTooOld, a.Version, s.cfg.Version)
	case m.standing() == member:
		return nil
	}
	err := s.dir.update(func(m *nodeMeta) {
		m.Cluster, m.Version = a.Cluster, max(m.Version, a.Version)
		m.join()
	})
	if err != nil {
		return err
	}
	s.log.Info("raftstore: admitted to the cluster", "cluster", a.Cluster)
	s.begin()
	return nil
}

// begin starts raft's timers and lets other nodes' raft connect.
func (s *Store) begin() {
	s.checksums.Store(s.dir.info().Cluster != "")
	s.part.Store(true)
	s.handshake.change()
	err := s.reconfigure(func(c *raft.ReloadableConfig) {
		c.HeartbeatTimeout, c.ElectionTimeout = s.cfg.Profile.Heartbeat, s.cfg.Profile.Election
	})
	if err != nil {
		s.log.Error("raftstore: could not set the timers; restart this node", "error", err)
	}
	s.leadership.wake()
}

// recollectLimit bounds how long to wait for the other nodes to report what they remember.
const recollectLimit = time.Second

// recollect asks the other members whether this node once had a longer log. That
// happens when an old copy of its disk is restored.
func (s *Store) recollect(ctx context.Context, mine logPosition, members []raft.Server) error {
	ctx, cancel := context.WithTimeout(ctx, recollectLimit)
	defer cancel()
	for id, h := range s.askAll(ctx, members) {
		if mine.before(h.Remembers) {
			return s.dir.forget(s.log, fmt.Sprintf("its log ends at entry %d of term %d, and %s remembers entry %d of term %d",
				mine.Index, mine.Term, id, h.Remembers.Index, h.Remembers.Term))
		}
	}
	return nil
}

// enter makes the node take part in the cluster if it is a member. Otherwise, it starts founding a cluster if
// this node is the first of the peers.
func (s *Store) enter(ctx context.Context) error {
	if s.dir.info().standing() == member {
		if err := s.recollect(ctx, s.position(), s.servers()); err != nil {
			return err
		}
		s.handshake.change()
	}
	switch s.dir.info().standing() {
	case member:
		s.begin()
	case newcomer, founder:
		if len(s.cfg.Peers) > 0 && s.cfg.Peers[0].ID == s.cfg.NodeID {
			s.bg.Go(s.found)
		}
	}
	return nil
}
