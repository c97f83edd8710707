package clustertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestNodesCanJoinLeadAndBeRemoved(t *testing.T) {
	c := NewCluster(t, storetest.Options{TCP: true})
	ctx := c.Ctx()
	f := c.Others(c.Leader())[0]
	f.Propose([]byte("one"))

	joiner := c.Add()
	if err := f.Store().Join(ctx, raftstore.Peer{ID: "n5", Addr: joiner.Addr}, true); err == nil {
		t.Error("joined under a wrong id")
	}
	if err := f.Store().Join(ctx, raftstore.Peer{ID: "n4", Addr: joiner.Addr}, true); err != nil {
		t.Fatalf("join: %v", err)
	}
	if err := f.Store().Join(ctx, raftstore.Peer{ID: "n4", Addr: joiner.Addr}, true); err != nil {
		t.Errorf("join again: %v", err)
	}
	c.Same()
	if _, err := joiner.Store().Propose(ctx, []byte("two")); err != nil {
		t.Errorf("propose on the new node: %v", err)
	}
	Connected(t, c)

	Lead(c, joiner)
	if err := f.Store().Transfer(ctx, "nobody"); !errors.Is(err, raftstore.ErrUnknownMember) {
		t.Errorf("transfer to nobody: %v", err)
	}
	// The leader removes itself.
	if err := joiner.Store().Remove(ctx, "n4"); err != nil {
		t.Fatalf("remove: %v", err)
	}
	joiner.Crash()
	c.Nodes[0].Propose([]byte("three"))
	c.Same()
	if n := len(c.Leader().Store().Status().Members); n != 3 {
		t.Errorf("%d members after remove, want 3", n)
	}
}

func TestJoinRefusesOtherTimers(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) {
			if cfg.NodeID == "n2" {
				cfg.Profile = raftstore.WAN
			}
		}})
		l, other := c.Leader(), c.Add()
		err := l.Store().Join(c.Ctx(), raftstore.Peer{ID: "n2", Addr: other.Addr}, true)
		if !errors.Is(err, raftstore.ErrTimersDiffer) {
			t.Errorf("join with other timers: %v", err)
		}
	})
}

func TestStatusReportsMembersAndTheirLowestVersion(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			cfg.Version = map[string]uint32{"n1": 5, "n2": 6, "n3": 7}[cfg.NodeID]
		}})
		c.Leader().Propose([]byte("x"))
		Connected(t, c)
		for _, nd := range c.Nodes {
			c.Until("all versions known", func() bool { return nd.Store().Status().MinVersion == 5 })
			st := nd.Store().Status()
			if st.LeaderID == "" {
				t.Errorf("the leader that %v knows: got none, want one", nd.ID)
			}
			assert.Equal(t, fmt.Sprintf("the number of members that %v knows", nd.ID), len(st.Members), 3)
			if st.Term == 0 {
				t.Errorf("the term of %v: got 0, want more", nd.ID)
			}
			if st.LastIndex == 0 {
				t.Errorf("the last index of %v: got 0, want more", nd.ID)
			}
		}
		for _, nd := range c.Nodes {
			nd.Crash()
		}
		c.Nodes[0].Start()
		if v := c.Nodes[0].Store().Status().MinVersion; v != 5 {
			t.Errorf("version %d after a restart, before a leader is known", v)
		}
	})
}

// A node must never skip a command that the others execute.
func TestANodeThatDoesNotKnowACommandStops(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		leader := c.Leader()
		old := c.Others(leader)[0]
		old.Inside().old.Store(true)
		leader.Propose([]byte("new"))
		<-old.Store().Failed()
		if err := old.Store().Err(); !errors.Is(err, raftstore.ErrTooOld) {
			t.Errorf("it stopped because of %v", err)
		}
		leader.Propose([]byte("more"))
		old.Crash()
		old.Start() // as a release that knows it
		c.Same()

		for _, nd := range c.Nodes {
			nd.Inside().old.Store(true)
		}
		for _, nd := range c.Nodes {
			_, err := nd.Store().Propose(c.Ctx(), []byte("new"))
			assert.ErrorIs(t, "a new command under an old leader", err, raftstore.ErrTooOld)
			if errors.Is(err, raftstore.ErrOutcomeUnknown) {
				t.Errorf("a new command under an old leader: got the error %v, want one that is not ErrOutcomeUnknown", err)
			}
		}
		c.Same()
	})
}

func TestASavedSnapshotCanBeRestored(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		for i := range 10 {
			c.Nodes[0].Propose(fmt.Append(nil, i))
		}
		ctx := c.Ctx()
		var archive bytes.Buffer
		if err := c.Others(c.Leader())[0].Store().SaveSnapshot(ctx, &archive); err != nil {
			t.Fatal(err)
		}
		want := c.Leader().Inside().Bytes()
		c.Nodes[0].Propose([]byte("to be forgotten"))

		l := c.Leader().Store()
		damaged := bytes.Clone(archive.Bytes())
		damaged[len(damaged)-40] ^= 1
		for name, bad := range map[string][]byte{
			"damaged": damaged, "truncated": archive.Bytes()[:archive.Len()-1], "empty": nil, "text": []byte("hello, this is no archive"),
		} {
			err := l.RestoreSnapshot(ctx, bytes.NewReader(bad))
			if !errors.Is(err, raftstore.ErrBadSnapshot) && !errors.Is(err, raftstore.ErrWrongVersion) {
				t.Errorf("%s archive: %v", name, err)
			}
		}
		other := c.Others(c.Leader())[0]
		half := filepath.Join(other.Config().DataDir, "restore-1.tmp")
		if err := os.WriteFile(half, []byte("secret"), 0o600); err != nil {
			t.Fatal(err)
		}
		other.Crash() // in the middle of a restore
		other.Start()
		if _, err := os.Stat(half); err == nil {
			t.Error("the leftovers of a restore are still there")
		}
		c.Same()
		var begun atomic.Int32
		task := func(context.Context, uint64) error { begun.Add(1); return nil }
		for _, nd := range c.Nodes {
			go nd.Store().RunWhileLeader(ctx, task)
		}
		c.Until("a leader at work", func() bool { return begun.Load() == 1 })
		for i, nd := range []*Node{other, other} { // first as a follower, then as the leader
			if err := nd.Store().RestoreSnapshot(ctx, bytes.NewReader(archive.Bytes())); err != nil {
				t.Fatal(err)
			}
			if c.Leader() != nd {
				t.Errorf("%s does not lead after it restored an archive", nd.ID)
			}
			c.Until("the leader's work to begin anew", func() bool { return begun.Load() >= int32(i)+2 })
		}
		c.Until("the old state everywhere", func() bool {
			for _, nd := range c.Nodes {
				if !bytes.Equal(nd.Inside().Bytes(), want) {
					return false
				}
			}
			return true
		})
		for _, nd := range c.Nodes {
			if _, err := nd.Store().Linearize(ctx); err != nil {
				t.Errorf("linearize after restore on %s: %v", nd.ID, err)
			}
		}
		c.Nodes[1].Propose([]byte("new"))
		c.Same()
	})
}

// A node is still writing a snapshot when it receives a later one. If raft took the first
// for the latest one, the node would, as the leader, look for entries that are no longer in
// its log, and send the same snapshot again and again.
func TestAReceivedSnapshotOvertakesAnother(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		var hold atomic.Bool
		begun, goOn := make(chan struct{}), make(chan struct{})
		c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			cfg.SnapshotThreshold, cfg.TrailingLogs, cfg.SnapshotInterval = 20, 1, 20*time.Millisecond
			disk := cfg.Hooks.Disk
			if cfg.NodeID == "n3" {
				cfg.SnapshotInterval = time.Hour
				cfg.Hooks.Disk = func(op raftstore.DiskOp, write func() error) error {
					if op.Kind == "snapshot" && hold.CompareAndSwap(true, false) {
						close(begun)
						<-goOn
					}
					return disk(op, write)
				}
			}
		}})
		slow := c.Nodes[2]
		c.Nodes[0].Lead()
		c.Leader().Propose([]byte("before"))
		c.Same()
		hold.Store(true)
		saved := make(chan error, 1)
		go func() { saved <- slow.Store().SaveSnapshot(c.Ctx(), io.Discard) }()
		<-begun
		c.Network.Isolate(slow.Addr)
		for range 50 {
			c.NextLeader(slow).Propose([]byte("more"))
		}
		c.Until("a log that begins after the end of the other", func() bool {
			c.NextLeader(slow).Propose([]byte("more"))
			return c.Nodes[0].Store().Status().SnapshotAt > slow.Store().Status().LastIndex+2
		})
		oldEnd := slow.Store().Status().LastIndex
		c.Network.Heal()
		c.Until("the later snapshot", func() bool { return slow.Store().Status().SnapshotAt > oldEnd })
		close(goOn)
		if err := <-saved; err != nil {
			t.Errorf("save: %v", err)
		}
		if at := slow.Store().Status().SnapshotAt; at <= oldEnd {
			t.Fatalf("the latest snapshot is at index %d, want one beyond %d", at, oldEnd)
		}
		slow.Lead()
		n := c.Add()
		if err := slow.Store().Join(c.Ctx(), raftstore.Peer{ID: n.ID, Addr: n.Addr}, true); err != nil {
			t.Fatal(err)
		}
		c.Same()
	})
}

func TestAStoppedNodeCanBeInspectedExportedAndRecovered(t *testing.T) {
	c := NewCluster(t, storetest.Options{TCP: true})
	for i := range 10 {
		c.Nodes[0].Propose(fmt.Append(nil, i))
	}
	c.Same()
	want := c.Nodes[0].Inside().Bytes()
	dir := c.Nodes[0].Dir
	if _, err := raftstore.Inspect(dir, ""); !errors.Is(err, raftstore.ErrLocked) {
		t.Errorf("inspect of a running node: %v", err)
	}
	for _, nd := range c.Nodes {
		nd.Crash()
	}
	info, err := raftstore.Inspect(dir, "")
	assert.ErrorIs(t, "inspecting the stopped node", err, nil)
	assert.Equal(t, "the ID of the node", info.NodeID, "n1")
	assert.Equal(t, "the number of members", len(info.Members), 3)
	if info.LastIndex < 10 {
		t.Fatalf("the last index: got %v, want at least 10", info.LastIndex)
	}
	if info.LastTerm == 0 {
		t.Fatal("the last term: got 0, want more")
	}
	var archive, state bytes.Buffer
	if err := raftstore.ExportSnapshot(dir, "", "list", &List{}, &archive); err != nil {
		t.Fatal(err)
	}
	if _, err := raftstore.ReadArchive(bytes.NewReader(archive.Bytes()), io.Discard, "other", ""); !errors.Is(err, raftstore.ErrBadSnapshot) {
		t.Errorf("archive of another machine: %v", err)
	}
	meta, err := raftstore.ReadArchive(&archive, &state, "list", "")
	assert.ErrorIs(t, "reading the exported archive", err, nil)
	if !bytes.Equal(state.Bytes(), want) {
		t.Errorf("the exported state: got %q, want %q", state.Bytes(), want)
	}
	assert.Equal(t, "the cluster of the archive", meta.Cluster, info.Cluster)
	// Two nodes are lost for good, and the third continues alone.
	if err := raftstore.RecoverPeers(dir, "", &List{}, []raftstore.Peer{{ID: "n1", Addr: c.Nodes[0].Addr}}); err != nil {
		t.Fatal(err)
	}
	c.Nodes[0].Start()
	c.Nodes[0].Propose([]byte("alone"))
	if got := c.Nodes[0].Inside().All(); len(got) != 11 {
		t.Errorf("%d commands after recovery, want 11", len(got))
	}
}

func TestOpenRefusesAnUnusableDirectoryOrAddress(t *testing.T) {
	var first raftstore.Config
	c := NewCluster(t, storetest.Options{Nodes: 1, TCP: true, Tune: func(cfg *raftstore.Config) { first = *cfg }})
	open := func(change func(*raftstore.Config)) error {
		cfg := first
		change(&cfg)
		s, err := raftstore.Open(t.Context(), cfg, &List{})
		if err == nil {
			s.Crash()
		}
		return err
	}
	elsewhere := func(cfg *raftstore.Config) { cfg.BindAddr, cfg.AdvertiseAddr, cfg.Peers = "127.0.0.1:0", "", nil }
	if err := open(func(*raftstore.Config) {}); !errors.Is(err, raftstore.ErrAddrInUse) {
		t.Errorf("same address: %v", err)
	}
	if err := open(elsewhere); !errors.Is(err, raftstore.ErrLocked) {
		t.Errorf("same directory: %v", err)
	}
	c.Nodes[0].Crash()
	if err := open(func(cfg *raftstore.Config) { elsewhere(cfg); cfg.NodeID = "n9" }); !errors.Is(err, raftstore.ErrWrongNode) {
		t.Errorf("directory of another node: %v", err)
	}
	meta := filepath.Join(first.DataDir, "node.json")
	var damaged *raftstore.DamagedError
	for text, refused := range map[string]func(error) bool{
		`{"format":5,"node_id":"n1"}`:             func(err error) bool { return errors.Is(err, raftstore.ErrWrongVersion) },
		`{"format":2,"node_id":"n1","version":9}`: func(err error) bool { return errors.Is(err, raftstore.ErrTooOld) },
		"garbage": func(err error) bool { return errors.As(err, &damaged) && damaged.Path == meta },
	} {
		if err := os.WriteFile(meta, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := open(elsewhere); !refused(err) {
			t.Errorf("with %s, Open returned %v, want it to refuse the directory", text, err)
		}
	}
	for name, change := range map[string]func(*raftstore.Config){
		"no id":      func(c *raftstore.Config) { c.NodeID = "" },
		"bad id":     func(c *raftstore.Config) { c.NodeID = "a b" },
		"no dir":     func(c *raftstore.Config) { c.DataDir = "" },
		"not a peer": func(c *raftstore.Config) { c.Peers = []raftstore.Peer{{ID: "x", Addr: "y"}} },
		"twice":      func(c *raftstore.Config) { c.Peers = append(c.Peers[:1:1], c.Peers[0]) },
		"odd timers": func(c *raftstore.Config) {
			c.Profile = raftstore.Profile{Name: "x", Heartbeat: 5, Election: 1, Lease: 9}
		},
		"missing TLS":   func(c *raftstore.Config) { c.TLS = &raftstore.TLSConfig{CertFile: "/nowhere"} },
		"missing above": func(c *raftstore.Config) { c.DataDir = "/nowhere/at/all" },
	} {
		if err := open(change); err == nil {
			t.Errorf("%s: opened", name)
		}
	}
}

func TestProposeRefusesATooLargeCommandOrAnEndedContext(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{Nodes: 1})
		s := c.Leader().Store()
		if _, err := s.Propose(t.Context(), bytes.Repeat([]byte("x"), 2<<20)); !errors.Is(err, raftstore.ErrTooLarge) {
			t.Errorf("too large: %v", err)
		}
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := s.Propose(ended, nil)
		assert.ErrorIs(t, "a proposal with an ended context", err, context.Canceled)
		if errors.Is(err, raftstore.ErrOutcomeUnknown) {
			t.Errorf("a proposal with an ended context: got the error %v, want one that is not ErrOutcomeUnknown", err)
		}
	})
}

func TestAClosedStoreReturnsErrClosed(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		s := VirtualCluster(t, storetest.Options{Nodes: 1}).Leader().Store()
		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		_, err := s.Propose(t.Context(), nil)
		assert.ErrorIs(t, "a proposal to a closed store", err, raftstore.ErrClosed)
		if errors.Is(err, raftstore.ErrOutcomeUnknown) {
			t.Errorf("a proposal to a closed store: got the error %v, want one that is not ErrOutcomeUnknown", err)
		}
		if _, err := s.Linearize(t.Context()); !errors.Is(err, raftstore.ErrClosed) {
			t.Errorf("linearize: %v", err)
		}
		if err := s.WaitLeader(t.Context()); !errors.Is(err, raftstore.ErrClosed) && err != nil {
			t.Errorf("wait leader: %v", err)
		}
		if err := s.RunWhileLeader(t.Context(), nil); !errors.Is(err, raftstore.ErrClosed) {
			t.Errorf("run: %v", err)
		}
		if err := s.Close(t.Context()); err != nil {
			t.Errorf("second close: %v", err)
		}
		if st := s.Status(); st.Role != raftstore.Stopped {
			t.Errorf("status: %+v", st)
		}
	})
}

// A follower has missed far more than fits into one message. If the leader has
// compacted its log, the follower gets a snapshot and the rest.
func TestAFollowerFarBehindCatchesUp(t *testing.T) {
	testutil.Slow(t)
	const missed = 24 // entries of 1 MiB
	t.Parallel()
	for name, keep := range map[string]uint64{"log": 1 << 20, "snapshot": missed / 3} {
		t.Run(name, func(t *testing.T) {
			c := NewCluster(t, storetest.Options{TCP: true, Tune: func(cfg *raftstore.Config) {
				cfg.SnapshotThreshold, cfg.TrailingLogs = 1<<20, keep
			}})
			leader := c.Leader()
			away := c.Others(leader)[0]
			away.Crash()
			large := bytes.Repeat([]byte("x"), 1<<20-100)
			for i := range missed {
				leader.Propose(large)
				if i != missed*2/3 {
					continue
				}
				for _, n := range c.Running() { // any of them may lead in the end
					if err := n.Store().SaveSnapshot(c.Ctx(), io.Discard); err != nil {
						t.Fatal(err)
					}
				}
			}
			away.Start()
			c.Applied()
			n, all := len(away.Inside().All()), len(leader.Inside().All())
			if n < missed {
				t.Errorf("the number of commands on the follower: got %v, want at least %v", n, missed)
			}
			assert.Equal(t, "the number of commands on the follower, compared with the leader", n, all)
			got, err := filepath.Glob(filepath.Join(away.Dir, "snapshots", "*"))
			assert.ErrorIs(t, "listing the snapshots", err, nil)
			assert.Equal(t, fmt.Sprintf("whether the follower has snapshots (%v)", got), len(got) > 0, name == "snapshot")
		})
	}
}
