package raftstore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func peersOf(nodes []*node) (peers []raftstore.Peer) {
	for _, n := range nodes {
		peers = append(peers, raftstore.Peer{ID: n.ID, Addr: n.Addr})
	}
	return peers
}

// wantCommands checks a node's state after a linearizable read.
func wantCommands(t *testing.T, c *cluster, n *node, want string) {
	t.Helper()
	c.Try("a read on "+n.ID, func(ctx context.Context) error {
		_, err := n.Store().Linearize(ctx)
		return err
	})
	if got := bytes.Join(n.Inside().all(), []byte(" ")); string(got) != want {
		t.Fatalf("%s has %q, want %q", n.ID, got, want)
	}
}

// With 50 entries, the node's state is at a higher index than the new leader's whole log.
func TestARecoveredNodeDropsWhatTheNewLeaderLacks(t *testing.T) {
	t.Parallel()
	for _, uncommitted := range []int{1, 50} {
		t.Run(fmt.Sprint(uncommitted), func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				c := virtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.SnapshotRetain = 1 }})
				c.Leader().Propose([]byte("before"))
				c.Applied()
				for _, n := range c.Nodes {
					n.Crash()
				}
				ahead := c.Nodes[0]
				if err := raftstore.AppendOffline(ahead.Dir, "uncommitted", uncommitted); err != nil {
					t.Fatal(err)
				}
				for _, n := range c.Nodes {
					if err := raftstore.RecoverPeers(n.Dir, "", &list{}, peersOf(c.Nodes)); err != nil {
						t.Fatal(err)
					}
				}
				c.Nodes[1].Start()
				c.Nodes[2].Start()
				leader := c.Leader()
				leader.Propose([]byte("after"))
				want := string(bytes.Join(leader.Inside().all(), []byte(" ")))
				for range 2 {
					ahead.Start()
					wantCommands(t, c, ahead, want)
					ahead.Crash()
				}
			})
		})
	}
}

// The leader's snapshot is still the one from the recovery, in which this node is the only member.
func TestARecoveredNodeThatLosesItsDiskDoesNotElectItself(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var onlySnapshots atomic.Bool
		c := virtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			cfg.Hooks.Disk = func(op raftstore.DiskOp, write func() error) error {
				if cfg.NodeID == "n1" && op.Kind == "append" && onlySnapshots.Load() {
					return errors.New("not yet")
				}
				return write()
			}
		}})
		c.Leader().Propose([]byte("before"))
		c.Applied()
		for _, n := range c.Nodes {
			n.Crash()
		}
		survivor := c.Nodes[0]
		assert.ErrorIs(t, "the recovery", raftstore.RecoverPeers(survivor.Dir, "", &list{}, peersOf(c.Nodes[:1])), nil)
		survivor.Start()
		for range 2 {
			n := c.Add()
			c.Try("a join", func(ctx context.Context) error {
				return survivor.Store().Join(ctx, raftstore.Peer{ID: n.ID, Addr: n.Addr}, true)
			})
		}
		survivor.Propose([]byte("after"))

		survivor.Crash()
		assert.ErrorIs(t, "emptying the disk", os.RemoveAll(survivor.Dir), nil)
		onlySnapshots.Store(true)
		c.Leader()
		survivor.Start()
		c.Until("the snapshot to arrive", func() bool { return survivor.Store().Status().SnapshotAt > 0 })
		survivor.Crash()
		onlySnapshots.Store(false)
		c.Network.Isolate(survivor.Addr)
		survivor.Start()
		time.Sleep(time.Minute)
		if st := survivor.Store().Status(); st.Role != raftstore.Follower {
			t.Fatalf("with the members %+v, it has become a %s", st.Members, st.Role)
		}
		c.Network.Heal()
		wantCommands(t, c, survivor, "before after")
		survivor.Lead()
	})
}

func TestRecoveredNodesBecomeAnotherClusterInALaterTerm(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{})
		c.Leader().Propose([]byte("before"))
		c.Applied()
		old := c.Leader().Store().Status()
		for _, n := range c.Nodes {
			n.Crash()
		}
		recovered := func(n *node, peers []raftstore.Peer) (cluster string) {
			assert.ErrorIs(t, "the recovery", raftstore.RecoverPeers(n.Dir, "", &list{}, peers), nil)
			info, err := raftstore.Inspect(n.Dir, "")
			assert.ErrorIs(t, "the inspection", err, nil)
			return info.Cluster
		}
		peers := peersOf(c.Nodes)
		first := recovered(c.Nodes[0], peers)
		slices.Reverse(peers)
		if second := recovered(c.Nodes[1], peers); first == old.Cluster || second != first {
			t.Fatalf("the cluster %s has become %s and %s, want one new id", old.Cluster, first, second)
		}
		// The third node has other members each time, or is alone, as a copy of it could be.
		ids := []string{old.Cluster, first}
		for _, members := range [][]raftstore.Peer{peers[:2], {peers[0], peers[2]}, peers, peers[:1], peers[:1]} {
			id := recovered(c.Nodes[2], members)
			if slices.Contains(ids, id) {
				t.Errorf("a recovery with %v gives the id of another cluster", members)
			}
			ids = append(ids, id)
		}
		c.Nodes[0].Start()
		c.Nodes[1].Start()
		if st := c.Leader().Store().Status(); st.Cluster != first || st.Term < old.Term+1000 {
			t.Errorf("it runs as %s in term %d, want %s in a term that no old node can have reached", st.Cluster, st.Term, first)
		}
	})
}

func TestTheToolsForAStoppedNodeReadItsWholeLog(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{Nodes: 1})
		n := c.Leader()
		assert.ErrorIs(t, "the restore", n.Store().RestoreSnapshot(c.Ctx(), listArchive(t, "", "restored")), nil)
		n.Propose([]byte("later"))
		term := n.Store().Status().Term
		n.Stop()
		if raftstore.RecoverPeers(n.Dir, "", &list{}, []raftstore.Peer{{ID: "other", Addr: "other"}}) == nil {
			t.Error("the node was recovered into a cluster without itself")
		}
		if info, err := raftstore.Inspect(n.Dir, ""); len(info.Members) != 1 || info.LastTerm != term || !info.UncommittedUncertain {
			t.Errorf("got %+v, %v; want one member, and a log that ends in term %d", info, err, term)
		}
		var exported list
		if err := raftstore.ExportSnapshot(n.Dir, "", "", &exported, io.Discard); err != nil || len(exported.all()) != 2 {
			t.Errorf("the export has %q, %v", exported.all(), err)
		}
		assert.ErrorIs(t, "the recovery", raftstore.RecoverPeers(n.Dir, "", &recoveringList{}, peersOf(c.Nodes)), nil)
		n.Start()
		wantCommands(t, c, n, "restored later recovered")
	})
}
