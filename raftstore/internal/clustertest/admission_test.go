package clustertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// lose deletes the data of a stopped node.
func lose(t *testing.T, n *Node) {
	t.Helper()
	if err := os.RemoveAll(n.Dir); err != nil {
		t.Fatal(err)
	}
}

// votes waits until a node has gained or lost its vote.
func votes(t *testing.T, c *Cluster, id string, want bool) {
	t.Helper()
	c.Until(fmt.Sprintf("%s to vote: %v", id, want), func() bool {
		for _, m := range c.Leader().Store().Status().Members {
			if m.ID == id {
				return m.Voter == want
			}
		}
		return false
	})
}

// One follower is down, another loses its disk, and then the leader dies. The two
// survivors could elect a leader that lacks everything written since.
func TestANodeThatLostItsDiskHelpsElectNobody(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		leader := c.Leader()
		away, empty := c.Others(leader)[0], c.Others(leader)[1]
		away.Crash()
		for i := range 20 {
			leader.Propose(fmt.Append(nil, i))
		}
		empty.Crash()
		lose(t, empty)
		empty.Start()
		leader.Crash()
		away.Start()
		for end := time.Now().Add(5 * raftstore.LAN.Election); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
			for _, n := range c.Running() {
				if n.Store().Status().Role == raftstore.Leader {
					t.Fatalf("%s leads without the last commands", n.ID)
				}
			}
		}
		if why := empty.Store().Status().Waiting; !strings.Contains(why, "empty") {
			t.Errorf("it says %q", why)
		}
		leader.Start()
		c.Leader()
		votes(t, c, empty.ID, true)
		c.Same()
		if n := len(empty.Inside().All()); n < 20 {
			t.Errorf("%d of 20 acknowledged commands are left", n)
		}
	})
}

// The leader joined later, so it isn't in the peer list of a node that has lost
// its disk.
func TestANodeThatLostItsDiskIsAdmittedByALaterMember(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		later := c.Add()
		if err := c.Leader().Store().Join(c.Ctx(), raftstore.Peer{ID: later.ID, Addr: later.Addr}, true); err != nil {
			t.Fatal(err)
		}
		c.Same()
		later.Lead()
		c.Nodes[0].Crash()
		lose(t, c.Nodes[0])
		c.Nodes[0].Start()
		votes(t, c, c.Nodes[0].ID, true)
		if c.Leader() != later {
			t.Error("another node leads now, and may have helped")
		}
		c.Same()
	})
}

// A disk is replaced by an old copy of itself, as when a virtual machine is restored.
func TestANodeWithAnOldDiskWaitsToBeAdmittedAgain(t *testing.T) {
	c := NewCluster(t, storetest.Options{TCP: true})
	leader := c.Leader()
	leader.Propose([]byte("early"))
	c.Same()
	old := c.Others(leader)[0]
	old.Crash()
	backup := t.TempDir()
	if out, err := exec.Command("cp", "-a", old.Dir+"/.", backup).CombinedOutput(); err != nil {
		t.Fatalf("copy the directory: %v: %s", err, out)
	}
	old.Start()
	for i := range 10 {
		leader.Propose(fmt.Append(nil, i))
	}
	c.Same()
	old.Crash()
	lose(t, old)
	if out, err := exec.Command("cp", "-a", backup, old.Dir).CombinedOutput(); err != nil {
		t.Fatalf("copy the directory: %v: %s", err, out)
	}
	old.Start()
	if old.Store().Status().Waiting == "" {
		t.Error("it participates as if nothing had happened")
	}
	votes(t, c, old.ID, true)
	c.Same()
	if n := len(old.Inside().All()); n < 11 {
		t.Errorf("%d of 11 commands", n)
	}
}

func TestNodesOfAnotherClusterAreRefused(t *testing.T) {
	c := NewCluster(t, storetest.Options{TCP: true})
	s, err := raftstore.Open(t.Context(), raftstore.Config{
		NodeID: "n9", DataDir: filepath.Join(t.TempDir(), "n9"), Peers: []raftstore.Peer{{ID: "n9"}}, BindAddr: "127.0.0.1:0",
		Profile: raftstore.WAN, Logger: slog.New(slog.DiscardHandler),
	}, &List{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Crash()
	if err := s.WaitLeader(c.Ctx()); err != nil {
		t.Fatal(err)
	}
	err = c.Leader().Store().Join(c.Ctx(), raftstore.Peer{ID: "n9", Addr: s.Address()}, true)
	if !errors.Is(err, raftstore.ErrRefused) && !errors.Is(err, raftstore.ErrWrongCluster) {
		t.Fatalf("joining a node that has a cluster of its own: got the error %v, want ErrRefused or ErrWrongCluster", err)
	}
	assert.ErrorContains(t, err, "cluster")
	if n := len(c.Leader().Store().Status().Members); n != 3 {
		t.Errorf("%d members", n)
	}
}

// The first node in the list founds nothing until all others have reported that
// they are empty too.
func TestNobodyFoundsAClusterWhileANodeIsAway(t *testing.T) {
	network := &raftstore.MemNetwork{}
	peers := []raftstore.Peer{{ID: "a", Addr: "a"}, {ID: "b", Addr: "b"}, {ID: "c", Addr: "c"}}
	dir := t.TempDir()
	open := func(p raftstore.Peer) *raftstore.Store {
		t.Helper()
		s, err := raftstore.Open(t.Context(), raftstore.Config{
			NodeID: p.ID, DataDir: filepath.Join(dir, p.ID), Peers: peers, Transport: network, Logger: slog.New(slog.DiscardHandler),
		}, &List{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(s.Crash)
		return s
	}
	a, b := open(peers[0]), open(peers[1])
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if err := a.WaitLeader(ctx); err == nil {
		t.Fatal("a cluster was founded while a node may have had the data of one")
	}
	if why := b.Status().Waiting; !strings.Contains(why, "waiting for a to found") {
		t.Errorf("it says %q", why)
	}
	_, err := b.Propose(t.Context(), []byte("x"))
	assert.ErrorIs(t, "a proposal while the node waits", err, raftstore.ErrNoLeader)
	assert.ErrorContains(t, err, b.Status().Waiting)
	c := open(peers[2])
	for _, s := range []*raftstore.Store{a, b, c} {
		if _, err := s.Propose(t.Context(), []byte("x")); err != nil && !errors.Is(err, raftstore.ErrNoLeader) {
			t.Error(err)
		}
		if err := s.WaitLeader(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

// When a byte in the log changes, the node stops before it uses the entry. Repair
// fixes it.
func TestADamagedLogIsRepairedFromTheOthers(t *testing.T) {
	for _, kind := range []raftstore.LogStore{raftstore.WAL, raftstore.Bolt} {
		t.Run(string(kind), func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.LogStore = kind }})
				c.Leader().Propose([]byte("echo good"))
				for range 10 {
					c.Leader().Propose([]byte("more"))
				}
				c.Applied() // but take no snapshot, or the log isn't read again
				bad := c.Others(c.Leader())[0]
				bad.Crash()
				found := 0
				files, _ := filepath.Glob(filepath.Join(bad.Dir, "wal", "*.wal"))
				for _, file := range append(files, filepath.Join(bad.Dir, "log.db")) {
					raw, err := os.ReadFile(file)
					if err != nil {
						continue
					}
					found += bytes.Count(raw, []byte("echo good"))
					if err := os.WriteFile(file, bytes.ReplaceAll(raw, []byte("echo good"), []byte("echo evil")), 0o600); err != nil {
						t.Fatal(err)
					}
				}
				if found == 0 {
					t.Fatal("the command is not in the log")
				}
				s, err := raftstore.Open(t.Context(), bad.Config(), &List{})
				if err == nil {
					<-s.Failed()
					err = s.Err()
					s.Crash()
				}
				var damaged *raftstore.DamagedError
				if !errors.As(err, &damaged) {
					t.Fatalf("a damaged log: got the error %v, want a DamagedError", err)
				}
				if !strings.HasPrefix(damaged.Path, bad.Dir) {
					t.Errorf("the damaged path: got %q, want one in %q", damaged.Path, bad.Dir)
				}
				if err := raftstore.Repair(bad.Dir, bad.ID); err != nil {
					t.Fatal(err)
				}
				bad.Start()
				votes(t, c, bad.ID, true)
				c.Same()
			})
		})
	}
}

// raft would fall back to an older snapshot, with a gap between it and the log.
func TestADamagedSnapshotIsNoticed(t *testing.T) {
	t.Run("state", func(t *testing.T) {
		damageSnapshot(t, "state.bin", func(raw []byte) []byte {
			raw[len(raw)/2] ^= 1
			return raw
		})
	})
	t.Run("members", func(t *testing.T) { // raft reads them from here after a restart
		damageSnapshot(t, "meta.json", func(raw []byte) []byte {
			return bytes.Replace(raw, []byte(`"Suffrage":0`), []byte(`"Suffrage":1`), 1)
		})
	})
}

func damageSnapshot(t *testing.T, name string, damage func([]byte) []byte) {
	c := NewCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
		cfg.SnapshotThreshold, cfg.TrailingLogs, cfg.SnapshotInterval = 20, 5, 20*time.Millisecond
	}})
	bad := c.Others(c.Leader())[0]
	var files []string
	c.Until("two snapshots", func() bool {
		c.Leader().Propose([]byte("more"))
		files, _ = filepath.Glob(filepath.Join(bad.Dir, "snapshots", "*[0-9]", name))
		return len(files) >= 2
	})
	bad.Crash()
	files, _ = filepath.Glob(filepath.Join(bad.Dir, "snapshots", "*[0-9]", name))
	raw, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	broken := damage(bytes.Clone(raw))
	if bytes.Equal(raw, broken) {
		t.Fatalf("nothing to damage in %s", raw)
	}
	if err := os.WriteFile(files[0], broken, 0o600); err != nil {
		t.Fatal(err)
	}
	var damaged *raftstore.DamagedError
	if s, err := raftstore.Open(t.Context(), bad.Config(), &List{}); !errors.As(err, &damaged) || damaged.Path != filepath.Dir(files[0]) {
		t.Errorf("a damaged snapshot: %v", err)
		if err == nil {
			s.Crash()
		}
	}
	if err := raftstore.Repair(bad.Dir, bad.ID); err != nil {
		t.Fatal(err)
	}
	bad.Start()
	votes(t, c, bad.ID, true)
	c.Same()
}

// The power fails after a snapshot from the leader has arrived, but before raft
// has emptied the log, which ends long before the snapshot.
func TestANodeRestartsIfPowerFailsRightAfterASnapshotArrives(t *testing.T) {
	for _, kind := range []raftstore.LogStore{raftstore.WAL, raftstore.Bolt} {
		t.Run(string(kind), func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
					cfg.LogStore = kind
					cfg.SnapshotThreshold, cfg.TrailingLogs, cfg.SnapshotInterval = 20, 1<<20, 20*time.Millisecond // so that the leader appends
				}})
				leader := c.Leader()
				leader.Propose([]byte("before"))
				c.Same()
				away := c.Others(leader)[0]
				away.Crash()
				ends, err := raftstore.Inspect(away.Dir, "")
				if err != nil {
					t.Fatal(err)
				}
				arrived := ""
				c.Until("a snapshot that the log of the other does not reach", func() bool {
					leader.Propose([]byte("more"))
					taken, _ := filepath.Glob(filepath.Join(leader.Dir, "snapshots", "*[0-9]"))
					for _, dir := range taken {
						var term, index uint64
						if fmt.Sscanf(filepath.Base(dir), "%d-%d-", &term, &index); index > ends.LastIndex+10 {
							arrived = dir
						}
					}
					return arrived != ""
				})
				leader.Stop()
				if err := os.CopyFS(filepath.Join(away.Dir, "snapshots", filepath.Base(arrived)), os.DirFS(arrived)); err != nil {
					t.Fatal(err)
				}
				leader.Start()
				away.Start()
				c.Leader().Propose([]byte("after"))
				c.Same()
				away.Stop()
				now, err := raftstore.Inspect(away.Dir, "")
				assert.ErrorIs(t, "inspecting the node that was away", err, nil)
				if now.FirstIndex <= ends.LastIndex {
					t.Errorf("the first index of the log: got %v, want one after its old end, %v", now.FirstIndex, ends.LastIndex)
				}
			})
		})
	}
}

// Until the other founders have their votes, the first node is a majority of one.
func TestANewClusterAcknowledgesNothingThatOnlyTheFounderHas(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		ready := make(chan struct{})
		c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			disk := cfg.Hooks.Disk
			cfg.DiskDeadline = storetest.Patience
			cfg.Hooks.Disk = func(op raftstore.DiskOp, write func() error) error {
				if cfg.NodeID != "n1" && op.Kind == "append" {
					<-ready
				}
				return disk(op, write)
			}
		}})
		founder := c.Nodes[0]
		c.Until("the founder to lead", founder.Store().IsLeader)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := founder.Store().Propose(ctx, []byte("x")); err == nil {
			t.Error("a command that only one of three nodes has was acknowledged")
		}
		close(ready)
		founder.Propose([]byte("y"))
		founder.Crash()
		c.Leader()
		c.Same()
		if n := len(c.Running()[0].Inside().All()); n != 1 {
			t.Errorf("%d commands, not the one that was acknowledged", n)
		}
	})
}

func TestAClusterIsFoundedAfterTheFirstAppendFailed(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		var failed atomic.Bool
		c := VirtualCluster(t, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) {
			cfg.Hooks.Disk = func(op raftstore.DiskOp, write func() error) error {
				if op.Kind == "append" && !failed.Swap(true) {
					return errors.Join(write(), syscall.EIO)
				}
				return write()
			}
		}})
		c.Leader().Propose([]byte("first"))
	})
}

// withoutFoundersDisk runs a test on a cluster that has grown from n1, which is down and has lost its data.
func withoutFoundersDisk(t *testing.T, test func(*site)) {
	InVirtualTime(t, func(t *testing.T) {
		began := time.Now()
		c := VirtualCluster(t, storetest.Options{Nodes: 1})
		opened := time.Now()
		s := &site{Cluster: c, t: t, n1: c.Leader(), n2: c.Add(), n3: c.Add()}
		took := time.Since(began)
		if took > 200*time.Millisecond {
			t.Errorf("the duration of the first start: got %v, want at most 200ms", took)
		}
		if afterOpen := time.Since(opened); afterOpen > 50*time.Millisecond {
			t.Errorf("the part of the first start after Open: got %v, want at most 50ms", afterOpen)
		}
		joinVoter(c, s.n1, s.n2)
		joinVoter(c, s.n1, s.n3)
		s.n1.Propose([]byte("before"))
		c.Applied()
		s.n1.Crash()
		assert.NoError(t, os.RemoveAll(s.n1.Dir))
		time.Sleep(5 * time.Second)
		test(s)
	})
}

func TestASoleFounderWithANewDiskRejoins(t *testing.T) {
	withoutFoundersDisk(t, func(s *site) {
		s.n3.Crash() // so no leader admits it at first
		time.Sleep(time.Second)
		s.n1.Start()
		time.Sleep(10 * time.Second)
		s.n3.Start()
		s.n1.Propose([]byte("after"))
		wantCommands(s.t, s.Cluster, s.n1, "before after")
	})
}

func TestASoleFounderServesNoEmptyClusterWhileItIsCalled(t *testing.T) {
	withoutFoundersDisk(t, func(s *site) {
		crash(s.n2, s.n3)
		s.n1.Start()
		s.Leader()
		s.wantServing(s.n2, s.n3)
		s.load(s.n1.Store())
		time.Sleep(10 * time.Second)
		st := s.n1.Store().Status()
		assert.Equal(s.t, "whether the founder has served", s.served.Load(), false)
		assert.Equal(s.t, "whether the first member is healthy", st.Members[0].Healthy, false)
		assert.Contains(s.t, st.Waiting, "data directory away")
		crash(s.n2, s.n3)
		s.Until("it to serve again", s.served.Load)
	})
}

func TestStrayNodesDoNotStopASoleFounderThatHasWork(t *testing.T) {
	withoutFoundersDisk(t, func(s *site) {
		crash(s.n2, s.n3)
		s.wantServing(s.n1)
		s.wantServing(s.Nodes...)
		s.n1.Crash()
		s.wantServing(s.n1)
	})
}

func TestOnlyAnAuthenticatedNodeKeepsAnotherFromServing(t *testing.T) {
	testutil.Slow(t)
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		s := &site{Cluster: c, t: t, n1: c.Nodes[0], n2: c.Nodes[1], n3: c.Nodes[2]}
		s.wantServing(s.Nodes...)
		crash(s.Nodes...)
		recovered := s.recoverAt(s.n2, s.n2.Dir, s.n2.Addr)
		ours, theirs := storetest.NewAuthority(t), storetest.NewAuthority(t)
		with := func(ca *storetest.Authority, cfg raftstore.Config) *raftstore.Store {
			cfg.TLS = ca.Issue(t.TempDir(), cfg.NodeID)
			return openList(t, cfg)
		}
		alone := s.n1.Config()
		alone.DataDir, alone.Peers = t.TempDir(), alone.Peers[:1]
		stranger := with(theirs, recovered)
		founder, old := with(ours, alone), with(ours, s.n3.Config())
		s.Network.Cut(s.n1.Addr, s.n3.Addr)
		time.Sleep(8 * time.Second)
		if !founder.Status().Ready {
			t.Fatalf("after a stranger has called, the founder waits for %q, want it ready", founder.Status().Waiting)
		}
		assert.ErrorIs(t, "the old node after a stranger has called", old.Err(), nil)
		stranger.Crash()
		with(ours, recovered)
		s.wantStopped(old)
	})
}

func TestARepairedFounderSaysHowToRejoin(t *testing.T) {
	withoutFoundersDisk(t, func(s *site) {
		crash(s.n2, s.n3)
		s.n1.Start()
		s.n1.Crash()
		assert.NoError(s.t, raftstore.Repair(s.n1.Dir, s.n1.ID))
		s.n1.Start()
		s.wantServing(s.n2, s.n3)
		if why := s.n1.Store().Status().Waiting; !strings.Contains(why, "data directory away") {
			s.t.Errorf("got %q", why)
		}
		s.n1.Crash()
		assert.NoError(s.t, os.Rename(s.n1.Dir, s.n1.Dir+".old"))
		s.n1.Start()
		wantCommands(s.t, s.Cluster, s.n1, "before more more")
	})
}

func TestAFounderIsNotCalledEmptyWhileItReplaysItsWork(t *testing.T) {
	withoutFoundersDisk(t, func(s *site) {
		crash(s.n2, s.n3)
		s.wantServing(s.n1)
		s.n1.Crash()
		s.n2.Start()
		cfg := s.n1.Config()
		cfg.Hooks.BeforeApply = func(raftstore.Entry) { time.Sleep(3 * time.Second) }
		store := openList(s.t, cfg)
		time.Sleep(2 * time.Second)
		if st := store.Status(); st.Waiting != "" || !strings.Contains(st.Members[0].Warning, "keeps calling") {
			s.t.Errorf("got %+v, want only a warning", st)
		}
	})
}

func TestASingleNodeRestoresRightAfterItsFirstOpen(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		fresh := func() *raftstore.Store { return VirtualCluster(t, storetest.Options{Nodes: 1}).Nodes[0].Store() }
		var archive bytes.Buffer
		assert.NoError(t, fresh().SaveSnapshot(t.Context(), &archive))
		assert.NoError(t, fresh().RestoreSnapshot(t.Context(), &archive))
	})
}

func TestASoleFounderThatARecoveryHasLeftOutCanBeJoined(t *testing.T) {
	withoutFoundersDisk(t, func(s *site) {
		crash(s.n2, s.n3)
		s.recover(s.n3)
		s.n1.Start() // too early, so it founds a cluster
		s.wantServing(s.n3)
		s.load(s.n1.Store())
		time.Sleep(30 * time.Second)
		if s.served.Load() {
			s.t.Error("it serves an empty cluster")
		}
		for i := range 8 { // at any moment between two calls
			s.n1.Crash()
			assert.NoError(s.t, os.RemoveAll(s.n1.Dir))
			time.Sleep(time.Duration(i) * 40 * time.Millisecond)
			s.n1.Start()
			if id := s.n1.Store().Status().Cluster; id != "" {
				s.t.Fatalf("start %d has founded the cluster %s", i, id)
			}
		}
		joinVoter(s.Cluster, s.n3, s.n1)
		wantCommands(s.t, s.Cluster, s.n1, "before more")
	})
}

// A node that forgot its vote could vote twice in a term.
func TestAnEmptyVotesFileCountsAsDataLoss(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		n := c.Others(c.Leader())[0]
		c.Same()
		n.Crash()
		if err := os.Truncate(filepath.Join(n.Dir, "votes.db"), 0); err != nil {
			t.Fatal(err)
		}
		n.Start()
		if n.Store().Status().Waiting == "" {
			t.Error("it votes as if nothing had happened")
		}
		votes(t, c, n.ID, true)
	})
}

// Whatever happens to the file with the vote, the node starts, or says what is damaged.
func TestFlippedBitsInTheVotesCauseNoErrorButDamagedError(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{Nodes: 1})
		n := c.Leader()
		n.Stop()
		path := filepath.Join(n.Dir, "votes.db")
		whole, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		damaged := 0
		for i, b := range whole {
			if b == 0 {
				continue
			}
			bad := bytes.Clone(whole)
			bad[i] ^= 0x15
			if err := os.WriteFile(path, bad, 0o600); err != nil {
				t.Fatal(err)
			}
			if _, err := raftstore.Inspect(n.Dir, ""); errors.As(err, new(*raftstore.DamagedError)) {
				damaged++
			} else if err != nil {
				t.Errorf("byte %d: %v", i, err)
			}
		}
		if damaged == 0 {
			t.Error("no damage was noticed")
		}
	})
}
