package raftstore

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/util/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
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
func (m *membership) found() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		select {
		case <-m.stopped:
			cancel()
		case <-ctx.Done():
		}
	}()
	for ctx.Err() == nil {
		if m.dir.info().standing() == member {
			return
		}
		missing := m.othersEmpty(ctx)
		if missing == nil {
			missing = m.bootstrap(ctx)
		}
		said := m.missing.Swap(&missing)
		if missing != nil && ctx.Err() == nil && (said == nil || *said == nil || (*said).Error() != missing.Error()) {
			m.log.Warn("raftstore: cannot found a cluster yet", "why", missing)
		}
		retry.Sleep(ctx, foundEvery)
	}
}

// othersEmpty returns nil if all other nodes in the list are empty too.
func (m *membership) othersEmpty(ctx context.Context) error {
	for _, p := range m.cfg.Peers {
		if p.ID == m.id {
			continue
		}
		h, err := m.mesh.ask(ctx, p)
		switch {
		case errors.Is(err, xErrRefused):
			return fmt.Errorf("%s refuses this node, which may have to be joined to its cluster: %w", p.ID, err)
		case err != nil:
			return fmt.Errorf("%s does not answer and may hold a cluster's data: %w", p.ID, err)
		case !h.Empty:
			return fmt.Errorf("%s already belongs to a cluster; this node waits for its leader", p.ID)
		case h.Founder != m.id:
			return fmt.Errorf("%s lists %q as the first node, not %s; all nodes need the same list", p.ID, h.Founder, m.id)
		}
	}
	return nil
}

func (m *membership) bootstrap(ctx context.Context) error {
	err := m.dir.update(func(info *nodeMeta) {
		info.Founding, info.Version = true, m.cfg.Version
		if info.Cluster == "" {
			info.Cluster = newClusterID()
		}
	})
	if err != nil {
		return err
	}
	if m.raft.LastIndex() == 0 {
		// raft refuses to bootstrap if an attempt that failed has left its term behind.
		if err := m.votes.resetTerm(); err != nil {
			return err
		}
		if err := m.raft.BootstrapCluster(firstMembers(m.id, m.cfg.Peers)).Error(); err != nil {
			return err
		}
	}
	if err := m.dir.update((*nodeMeta).join); err != nil {
		return err
	}
	m.log.Info("raftstore: founded a cluster", "cluster", m.dir.info().Cluster, "nodes", len(m.cfg.Peers))
	// The others are recorded as non-voters on the founder's disk, which is the only one that counts so far.
	// Admit them now; the leader admits any that miss this call.
	var told sync.WaitGroup
	for _, p := range m.cfg.Peers {
		if p.ID != m.id {
			told.Go(func() {
				_, _ = m.peers.call(ctx, p, "Admit", wire.Request{Cluster: m.dir.info().Cluster, Version: 1})
			})
		}
	}
	told.Wait()
	m.begin()
	return nil
}

// firstMembers returns the configuration in which only the founder votes.
func firstMembers(founder string, peers []xPeer) (c raft.Configuration) {
	for _, p := range peers {
		srv := raft.Server{ID: raft.ServerID(p.ID), Address: raft.ServerAddress(p.Addr)}
		if p.ID != founder {
			srv.Suffrage = raft.Nonvoter
		}
		c.Servers = append(c.Servers, srv)
	}
	return c
}

// awaitFounders waits until enough founders of a new cluster have a vote.
func (m *membership) awaitFounders(ctx context.Context) bool {
	for {
		_, _, changed := m.leadership.watch()
		if !m.founding() {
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
func (m *membership) founding() bool {
	c := m.cfg.Metadata()
	return c == nil && m.dir.info().Cluster != "" || c != nil && c.Founders > 0
}
