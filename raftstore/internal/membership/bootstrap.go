package membership

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// A cluster is founded once, by the first node in Config.Peers, after every other
// node has reported that its directory is empty too: a node that doesn't answer
// may hold the data. The founder starts alone, with all others as members without
// a vote, and then admits them like any other node; see admission.go. The cluster
// starts with the lowest version that any of them has reported.
//
// A first start may fail at any point. Until the first entry is in the log, the
// founder starts over; after that, it continues from the log.

const bootstrapEvery = 100 * time.Millisecond

// startFounding waits for a sole founder's first attempt, because callers count on a single node to lead right after its start.
func (m *Manager) startFounding(ctx context.Context) {
	ctx, tried := context.WithTimeout(ctx, m.foundingDelay()+m.probeTimeout()) // the disk may hang
	defer tried()
	m.node.Background.Go(func() { m.bootstrapWhenReady(tried) })
	if len(m.cfg.Peers) == 1 {
		<-ctx.Done()
	}
}

// bootstrapWhenReady founds the cluster as soon as possible. It also returns once this node is
// admitted to an existing one. It calls tried after each attempt.
func (m *Manager) bootstrapWhenReady(tried func()) {
	defer tried()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		select {
		case <-m.node.Stopped:
			cancel()
		case <-ctx.Done():
		}
	}()
	retry.Sleep(ctx, m.foundingDelay())
	for ctx.Err() == nil {
		if m.dir.Info().Status() == storage.StatusMember {
			return
		}
		common, err := m.probeFounders(ctx)
		if err == nil {
			err = m.bootstrap(ctx, common)
		}
		previous := m.bootstrapErr.Swap(&err)
		if err != nil && ctx.Err() == nil && (previous == nil || *previous == nil || (*previous).Error() != err.Error()) {
			m.node.Logger.Warn("raftstore: cannot create a new cluster yet", "why", err)
		}
		if err == nil {
			m.awaitLeading(ctx)
		}
		tried()
		retry.Sleep(ctx, bootstrapEvery)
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

// commonGround is what a cluster is founded with.
type commonGround struct{ version, dataFormat uint32 }

// probeFounders returns what all nodes in the list support. It fails unless all the others are empty too.
func (m *Manager) probeFounders(ctx context.Context) (commonGround, error) {
	lowest := commonGround{m.cfg.Version, foundingFormat(m.cfg.Formats)}
	for _, p := range m.cfg.Peers {
		if p.ID == m.node.ID {
			continue
		}
		h, err := m.monitor.Probe(ctx, p)
		switch {
		case errors.Is(err, errs.ErrRefused):
			return lowest, fmt.Errorf("%s refuses this node, which may have to be joined to its cluster: %w", p.ID, err)
		case err != nil:
			return lowest, fmt.Errorf("%s does not answer and may hold a cluster's data: %w", p.ID, err)
		case !h.Empty:
			return lowest, fmt.Errorf("%s already belongs to a cluster; this node waits for its leader", p.ID)
		case h.Bootstrapper != m.node.ID:
			return lowest, fmt.Errorf("%s lists %q as the first node, not %s; all nodes need the same list", p.ID, h.Bootstrapper, m.node.ID)
		}
		lowest.version = min(lowest.version, h.Version)
		lowest.dataFormat = min(lowest.dataFormat, foundingFormat(h.Formats))
	}
	return lowest, m.checkNotCalled()
}

// beginFounding gives the node a cluster of its own, unless it has just been admitted to one.
func (m *Manager) beginFounding(common commonGround) error {
	m.entering.Lock()
	defer m.entering.Unlock()
	if m.dir.Info().Status() == storage.StatusMember {
		return errors.New("this node has been admitted to a cluster")
	}
	return m.dir.Update(func(info *storage.NodeInfo) {
		info.Bootstrapping, info.Version = true, common.version
		info.DataFormat = 0 // an earlier attempt may have had other founders
		info.RaiseDataFormat(common.dataFormat)
		if info.Cluster == "" {
			info.Cluster = format.NewClusterID()
		}
	})
}

func (m *Manager) bootstrap(ctx context.Context, common commonGround) error {
	if err := m.beginFounding(common); err != nil {
		return err
	}
	if m.node.Raft.LastIndex() == 0 {
		// raft refuses to bootstrap if an attempt that failed has left its term behind.
		if err := m.votes.ResetTerm(); err != nil {
			return err
		}
		if err := m.node.WaitFuture(m.node.Raft.BootstrapCluster(firstMembers(m.node.ID, m.cfg.Peers))); err != nil {
			return err
		}
	}
	if err := m.dir.Update((*storage.NodeInfo).BecomeMember); err != nil {
		return err
	}
	m.node.Logger.Info("raftstore: founded a cluster", "cluster", m.dir.Info().Cluster, "nodes", len(m.cfg.Peers))
	// The others are recorded as non-voters on the founder's disk, which is the only one that counts so far.
	// Admit them now; the leader admits any that miss this call.
	var calls sync.WaitGroup
	for _, p := range m.cfg.Peers {
		if p.ID != m.node.ID {
			calls.Go(func() {
				_, _ = m.peers.Call(ctx, p, "Admit", wire.Request{Cluster: m.dir.Info().Cluster, Version: 1, DataFormat: m.DataFormat()})
			})
		}
	}
	calls.Wait()
	m.participate()
	return nil
}

// firstMembers returns the configuration in which only the founder votes.
func firstMembers(founder string, peers []raftnode.Peer) (c raft.Configuration) {
	for _, p := range peers {
		srv := raft.Server{ID: raft.ServerID(p.ID), Address: raft.ServerAddress(p.Addr)}
		if p.ID != founder {
			srv.Suffrage = raft.Nonvoter
		}
		c.Servers = append(c.Servers, srv)
	}
	return c
}

// AwaitInitialVoters waits until enough founders of a new cluster have a vote, and its data format is in the log.
func (m *Manager) AwaitInitialVoters(ctx context.Context) bool {
	for {
		_, _, changed := m.node.Leadership.Watch()
		if !m.Bootstrapping() && !m.switchWasLost() {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// Bootstrapping reports whether this may be a new cluster in which not enough founders have a vote.
func (m *Manager) Bootstrapping() bool {
	c := m.cfg.Metadata()
	return c == nil && m.dir.Info().Cluster != "" || c != nil && c.InitialVoters > 0
}
