package clustertest

import (
	"bytes"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// corrupt changes a node's state behind the log's back.
func corrupt(n *Node) { n.Inside().Apply(raftstore.Entry{Data: []byte("only on " + n.ID)}) }

// verified runs Verify on a node, and returns the result for each member.
func verified(c *Cluster, n *Node) string {
	v, err := n.Store().Verify(c.Ctx())
	if err != nil {
		return err.Error()
	}
	var results []string
	for _, m := range v.Members {
		switch {
		case m.Differs:
			results = append(results, "differs")
		case m.Checksum == "":
			results = append(results, m.Skipped)
		default:
			results = append(results, "ok")
		}
	}
	return strings.Join(results, ", ")
}

func wantVerified(t *testing.T, c *Cluster, n *Node, want string) {
	t.Helper()
	if got := verified(c, n); got != want {
		t.Fatalf("%s found %q, want %q", n.ID, got, want)
	}
}

// differing returns the members that a node reports as different.
func differing[T any](n *storetest.Node[T]) string {
	var ids []string
	for _, m := range n.Store().Status().Members {
		if m.Differs && strings.Contains(m.Problem, "differ") {
			ids = append(ids, m.ID)
		}
	}
	return strings.Join(ids, " ")
}

func TestANodeThatDiffersIsNamedUntilItIsRepaired(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		metrics := Meters{}
		c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			metrics.Attach(cfg)
			cfg.VerifyInterval = 10 * time.Millisecond
		}})
		bad := c.Nodes[0]
		bad.Lead()
		Connected(t, c)
		corrupt(bad)
		for _, n := range c.Nodes {
			c.Until(n.ID+" to name the leader", func() bool { return differing(n) == "n1" })
		}
		if got := metrics.Sum(t, "ha_dispatcher_raftstore_state_differs"); got != 3 {
			t.Errorf("the metric adds up to %v, want 1 on each node", got)
		}
		c.NextLeader(bad)
		bad.Propose([]byte("it still works"))

		bad.Crash()
		wantVerified(t, c, c.Leader(), "it does not respond, ok, ok")
		if got := differing(c.Leader()); got != "n1" {
			t.Errorf("the next leader names %q, want n1", got)
		}
		if err := raftstore.Repair(bad.Dir, bad.ID); err != nil {
			t.Fatal(err)
		}
		bad.Start()
		c.Until("the finding to end", func() bool {
			return differing(c.Leader()) == "" && metrics.Sum(t, "ha_dispatcher_raftstore_state_differs") == 0
		})
	})
}

func TestOnlyTheNodeThatDiffersSavesNoBackups(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		c.Leader()
		c.Applied()
		corrupt(c.Nodes[0])
		wantVerified(t, c, c.Nodes[1], "differs, ok, ok")
		ready := func(n *Node) error {
			return nodeadmin.Replica{Store: n.Store(), Encrypts: func(string) (yes, known bool) { return false, true }}.Ready(c.Ctx())
		}
		assert.ErrorContains(t, ready(c.Nodes[0]), "its state may be wrong")
		assert.NoError(t, ready(c.Nodes[1]))
	})
}

func TestWithoutAMajorityThatAgreesAllNodesAreNamed(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		c.Leader()
		c.Applied()
		corrupt(c.Nodes[1])
		corrupt(c.Nodes[2])
		wantVerified(t, c, c.Nodes[1], "differs, differs, differs")
		c.Nodes[2].Crash()
		wantVerified(t, c, c.Nodes[0], "differs, differs, it does not respond")
	})
}

func TestVerifyWritesNothingAndSkipsOtherReleases(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			if cfg.NodeID == "n3" {
				cfg.Version = 2
			}
		}})
		leader := c.Leader()
		c.Applied()
		corrupt(c.Nodes[2])
		before := leader.Store().Status().LastIndex
		wantVerified(t, c, c.Nodes[0], "ok, ok, it runs another release")
		wantVerified(t, c, c.Nodes[2], "it runs another release, it runs another release, ok")
		if after := leader.Store().Status().LastIndex; after != before {
			t.Errorf("the log grew from %d to %d entries", before, after)
		}
	})
}

func TestVerifyFindsACommonIndexDuringCommandsAndRestores(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		leader := c.Leader()
		var archive bytes.Buffer
		if err := leader.Store().SaveSnapshot(c.Ctx(), &archive); err != nil {
			t.Fatal(err)
		}
		for round := range 15 {
			var writers sync.WaitGroup
			for _, n := range c.Nodes {
				writers.Go(func() {
					for range 10 {
						_, _ = n.Store().Propose(c.Ctx(), []byte("x")) // a restore aborts some
					}
				})
			}
			writers.Go(func() {
				assert.ErrorIs(t, "the restore", leader.Store().RestoreSnapshot(c.Ctx(), bytes.NewReader(archive.Bytes())), nil)
			})
			got := verified(c, c.Nodes[round%3])
			writers.Wait()
			if got != "ok, ok, ok" {
				t.Fatalf("round %d found %q, want equal states", round, got)
			}
		}
	})
}

// slowHash is a list whose checksum is not done before the test says so.
type slowHash struct {
	List
	began  *atomic.Int32
	finish chan struct{}
}

type slowHashSnapshot struct {
	listSnapshot
	finish chan struct{}
}

func (m *slowHash) DeterministicSnapshot() (raftstore.Snapshot, error) {
	m.began.Add(1)
	return slowHashSnapshot{m.All(), m.finish}, nil
}

func (s slowHashSnapshot) Release() { <-s.finish }

func TestCommandsGoOnAndTheLeaderDiesDuringAComparison(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		var began atomic.Int32
		finish := make(chan struct{})
		c := storetest.New(t, func() *slowHash { return &slowHash{began: &began, finish: finish} },
			LAN(storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.VerifyInterval = -1 }}))
		leader := c.Leader()
		c.Applied()
		var v raftstore.Verification
		var err error
		var wg sync.WaitGroup
		asking, ctx := c.Others(leader)[0], c.Ctx()
		wg.Go(func() { v, err = asking.Store().Verify(ctx) })
		c.Until("all nodes to capture their states", func() bool { return began.Load() >= 3 })
		leader.Propose([]byte("meanwhile"))
		wg.Go(leader.Crash)
		c.NextLeader(leader).Propose([]byte("after the failover"))
		close(finish)
		if wg.Wait(); err != nil {
			t.Fatal(err)
		}
		for _, m := range v.Members {
			if m.Differs || (m.Skipped != "") != (m.ID == leader.ID) {
				t.Errorf("got %+v, want no difference, and only %s skipped", m, leader.ID)
			}
		}
	})
}

func TestVerifySkipsANodeThatLags(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		c.Nodes[0].Lead()
		c.Applied()
		c.Nodes[2].Disk.Hang()
		c.Nodes[0].Propose([]byte("x"))
		wantVerified(t, c, c.Nodes[2], "ok, ok, it is catching up")
	})
}

func TestVerifyNeedsADeterministicMachine(t *testing.T) {
	c := storetest.New(t, func() raftstore.Machine { return struct{ raftstore.Machine }{&List{}} }, storetest.Options{Nodes: 1})
	if _, err := c.Leader().Store().Verify(c.Ctx()); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("got %v, want ErrUnsupported", err)
	}
}

func TestNonVotersDoNotCountTowardTheMajority(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{Nodes: 1})
		leader := c.Leader()
		for range 2 {
			n := c.Add()
			if err := leader.Store().Join(c.Ctx(), raftstore.Peer{ID: n.ID, Addr: n.Addr}, false); err != nil {
				t.Fatal(err)
			}
		}
		c.Applied()
		corrupt(leader)
		wantVerified(t, c, leader, "ok, differs, differs")
	})
}
