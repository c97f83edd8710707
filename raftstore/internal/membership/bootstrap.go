package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// A cluster is bootstrapped once, by the first node in Config.Peers. That node waits until every other peer has
// reported that its directory is empty too, because a node that doesn't respond may hold a cluster's data. It then
// starts as the only voter, with all others as non-voters, and they are admitted and promoted like any other node; see
// admission.go. The cluster starts with the lowest command set that any peer has reported.
//
// A bootstrap may fail at any point. Until the first entry is in the log, the node starts over. After that, it
// continues from the log.

// bootstrapRetryInterval is the pause between two attempts to bootstrap.
const bootstrapRetryInterval = 100 * time.Millisecond

// startBootstrap begins to bootstrap in the background. If this node is the only peer, it also waits for the first
// attempt, because callers count on a single node to lead right after its start.
func (m *Manager) startBootstrap(ctx context.Context) {
	ctx, stopWaiting := context.WithTimeout(ctx, m.bootstrapDelay()+m.cfg.Profile.ProbeTimeout()) // the disk may hang
	defer stopWaiting()
	m.node.Background.Go(func() { m.bootstrapWhenReady(stopWaiting) })
	if len(m.cfg.Peers) == 1 {
		<-ctx.Done()
	}
}

// bootstrapWhenReady keeps trying to bootstrap the cluster until this node is a member, or stops. The node may also
// become a member by being admitted to an existing cluster. onAttempt is called after each attempt.
func (m *Manager) bootstrapWhenReady(onAttempt func()) {
	defer onAttempt()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		select {
		case <-m.node.Stopped:
			cancel()
		case <-ctx.Done():
		}
	}()
	retry.Sleep(ctx, m.bootstrapDelay())
	for ctx.Err() == nil {
		if m.dir.Info().Status() == storage.StatusMember {
			return
		}
		version, err := m.probeInitialPeers(ctx)
		if err == nil {
			err = m.bootstrap(ctx, version)
		}
		previous := m.bootstrapErr.Swap(&err)
		// Log each reason only once in a row.
		repeated := err != nil && previous != nil && *previous != nil && (*previous).Error() == err.Error()
		if err != nil && ctx.Err() == nil && !repeated {
			m.node.Logger.Warn("raftstore: cannot create a new cluster yet", "why", err)
		}
		if err == nil {
			m.awaitLeading(ctx)
		}
		onAttempt()
		retry.Sleep(ctx, bootstrapRetryInterval)
	}
}

// awaitLeading waits until this node is ready to serve as the leader, or ctx ends.
func (m *Manager) awaitLeading(ctx context.Context) {
	for {
		if ep, _, changed := m.node.Leadership.Watch(); ep != nil || m.node.WaitChange(ctx, changed) != nil {
			return
		}
	}
}

// probeInitialPeers returns the command set that all of Config.Peers support. It fails unless every other peer responds,
// is empty, and expects this node to bootstrap the cluster.
func (m *Manager) probeInitialPeers(ctx context.Context) (uint32, error) {
	lowest := m.cfg.Version
	for _, p := range m.otherPeers() {
		h, err := m.monitor.Probe(ctx, p)
		switch {
		case errors.Is(err, errs.ErrPeerTooOld):
			return lowest, err
		case errors.Is(err, errs.ErrRefused):
			return lowest, fmt.Errorf("%s refuses this node, which may have to be joined to its cluster: %w", p.ID, err)
		case err != nil:
			return lowest, fmt.Errorf("%s does not answer and may hold a cluster's data: %w", p.ID, err)
		case !h.Empty:
			return lowest, fmt.Errorf("%s already belongs to a cluster; this node waits for its leader", p.ID)
		case h.Awaited:
			return lowest, fmt.Errorf("the cluster of %s has other members, so this node waits for their leader; %s", p.ID, howToLeaveMembers)
		case h.Bootstrapper != m.node.ID:
			return lowest, fmt.Errorf("%s lists %q as the first node, not %s; all nodes need the same list", p.ID, h.Bootstrapper, m.node.ID)
		}
		lowest = min(lowest, h.Version)
	}
	return lowest, cmp.Or(m.checkNoIntendedCluster(ctx), m.checkNoForeignCall())
}

// recordBootstrap records the new cluster's ID and versions in node.json, unless this node has just been admitted to
// a cluster. A repeated attempt keeps the ID.
func (m *Manager) recordBootstrap(version uint32) error {
	m.admitMu.Lock()
	defer m.admitMu.Unlock()
	if m.dir.Info().Status() == storage.StatusMember {
		return errors.New("this node has been admitted to a cluster")
	}
	return m.dir.Update(func(info *storage.NodeInfo) {
		info.Bootstrapping, info.Version = true, version
		info.RaiseDataFormat(m.cfg.Oldest.DataFormat)
		if info.Cluster == "" {
			info.Cluster = format.NewClusterID()
		}
	})
}

// bootstrap makes one attempt to create the cluster. node.json says that a bootstrap is under way before the first
// entry is written, and the node becomes a member only afterward. So after a crash, the next start can tell from the
// log how far it got.
func (m *Manager) bootstrap(ctx context.Context, version uint32) error {
	if err := m.recordBootstrap(version); err != nil {
		return err
	}
	if m.node.Raft.LastIndex() == 0 {
		// raft refuses to bootstrap if an attempt that failed has left its term behind.
		if err := m.stable.ResetTerm(); err != nil {
			return err
		}
		if err := m.node.WaitFuture(m.node.Raft.BootstrapCluster(initialConfiguration(m.node.ID, m.cfg.Peers))); err != nil {
			return err
		}
	}
	if err := m.dir.Update((*storage.NodeInfo).BecomeMember); err != nil {
		return err
	}
	m.node.Logger.Info("raftstore: founded a cluster", "cluster", m.dir.Info().Cluster, "nodes", len(m.cfg.Peers))
	// The others are non-voters in a configuration that is committed, because this node is its only voter. So they can
	// be admitted right away. The leader admits any node that misses this call. The call names only command set 1,
	// and each node learns the real one from the metadata.
	var calls sync.WaitGroup
	for _, p := range m.otherPeers() {
		calls.Go(func() {
			_, _ = m.peers.Call(ctx, p, "Admit", peerrpc.Request{Cluster: m.dir.Info().Cluster, Version: 1, DataFormat: m.DataFormat()})
		})
	}
	calls.Wait()
	m.participate()
	return nil
}

// initialConfiguration returns raft's first configuration, which has all peers, but only bootstrapper as a voter.
func initialConfiguration(bootstrapper string, peers []raftnode.Peer) (c raft.Configuration) {
	for _, p := range peers {
		srv := raft.Server{ID: raft.ServerID(p.ID), Address: raft.ServerAddress(p.Addr)}
		if p.ID != bootstrapper {
			srv.Suffrage = raft.Nonvoter
		}
		c.Servers = append(c.Servers, srv)
	}
	return c
}
