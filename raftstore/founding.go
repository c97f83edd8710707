package raftstore

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/util/retry"
)

// A cluster is founded once, by the first node in Config.Peers, after every other
// node has reported that its directory is empty too: a node that doesn't answer
// may hold the data. The founder starts alone, with all others as members without
// a vote, and then admits them like any other node; see admission.go.
//
// A first start may fail at any point. Until the first entry is in the log, the
// founder starts over; after that, it continues from the log.

const foundEvery = 100 * time.Millisecond

// found founds the cluster as soon as possible. It also returns once this node is
// admitted to an existing one.
func (s *Store) found() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		select {
		case <-s.stopped:
			cancel()
		case <-ctx.Done():
		}
	}()
	for ctx.Err() == nil {
		if s.dir.info().standing() == member {
			return
		}
		missing := s.othersEmpty(ctx)
		if missing == nil {
			missing = s.bootstrap(ctx)
		}
		said := s.missing.Swap(&missing)
		if missing != nil && ctx.Err() == nil && (said == nil || *said == nil || (*said).Error() != missing.Error()) {
			s.log.Warn("raftstore: cannot found a cluster yet", "why", missing)
		}
		retry.Sleep(ctx, foundEvery)
	}
}

// othersEmpty returns nil if all other nodes in the list are empty too.
func (s *Store) othersEmpty(ctx context.Context) error {
	for _, p := range s.cfg.Peers {
		if p.ID == s.cfg.NodeID {
			continue
		}
		h, err := s.ask(ctx, p)
		switch {
		case errors.Is(err, ErrRefused):
			return fmt.Errorf("%s refuses this node, which may have to be joined to its cluster: %w", p.ID, err)
		case err != nil:
			return fmt.Errorf("%s does not answer and may hold a cluster's data: %w", p.ID, err)
		case !h.Empty:
			return fmt.Errorf("%s already belongs to a cluster; this node waits for its leader", p.ID)
		case h.Founder != s.cfg.NodeID:
			return fmt.Errorf("%s lists %q as the first node, not %s; all nodes need the same list", p.ID, h.Founder, s.cfg.NodeID)
		}
	}
	return nil
}

func (s *Store) bootstrap(ctx context.Context) error {
	err := s.dir.update(func(m *nodeMeta) {
		m.Founding, m.Version = true, s.cfg.Version
		if m.Cluster == "" {
			m.Cluster = newClusterID()
		}
	})
	if err != nil {
		return err
	}
	s.checksums.Store(true)
	if s.raft.LastIndex() == 0 {
		// raft refuses to bootstrap if an attempt that failed has left its term behind.
		if err := s.files.votes.SetUint64([]byte(keyTerm), 0); err != nil {
			return err
		}
		if err := s.raft.BootstrapCluster(firstMembers(s.cfg.NodeID, s.cfg.Peers)).Error(); err != nil {
			return err
		}
	}
	if err := s.dir.update((*nodeMeta).join); err != nil {
		return err
	}
	s.log.Info("raftstore: founded a cluster", "cluster", s.dir.info().Cluster, "nodes", len(s.cfg.Peers))
	// The others are recorded as non-voters on the founder's disk, which is the only one that counts so far.
	// Admit them now; the leader admits any that miss this call.
	var told sync.WaitGroup
	for _, p := range s.cfg.Peers {
		if p.ID != s.cfg.NodeID {
			told.Go(func() {
				_, _ = s.peers.call(ctx, p, "Admit", request{Cluster: s.dir.info().Cluster, Version: 1})
			})
		}
	}
	told.Wait()
	s.begin()
	return nil
}

func firstMembers(founder string, peers []Peer) raft.Configuration {
	c := configuration(peers)
	for i := range c.Servers {
		if string(c.Servers[i].ID) != founder {
			c.Servers[i].Suffrage = raft.Nonvoter
		}
	}
	return c
}

// awaitFounders waits until enough founders of a new cluster have a vote.
func (s *Store) awaitFounders(ctx context.Context) bool {
	for {
		_, _, changed := s.leadership.watch()
		if !s.founding() {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// founding reports whether this may be a new cluster in which not enough founders have a vote.
func (s *Store) founding() bool {
	c := s.fsm.metadata.Load()
	return c == nil && s.dir.info().Cluster != "" || c != nil && c.Founders > 0
}
