package raftstore_test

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
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// lose deletes the data of a stopped node.
func lose(t *testing.T, n *node) {
	t.Helper()
	if err := os.RemoveAll(n.Dir); err != nil {
		t.Fatal(err)
	}
}

// votes waits until a node has gained or lost its vote.
func votes(t *testing.T, c *cluster, id string, want bool) {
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
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{})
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
		if n := len(empty.Inside().all()); n < 20 {
			t.Errorf("%d of 20 acknowledged commands are left", n)
		}
	})
}

// The leader joined later, so it isn't in the peer list of a node that has lost
// its disk.
func TestANodeThatLostItsDiskIsAdmittedByALaterMember(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{})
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
	c := newCluster(t, storetest.Options{TCP: true})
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
	if n := len(old.Inside().all()); n < 11 {
		t.Errorf("%d of 11 commands", n)
	}
}

func TestNodesOfAnotherClusterAreRefused(t *testing.T) {
	c := newCluster(t, storetest.Options{TCP: true})
	s, err := raftstore.Open(t.Context(), raftstore.Config{
		NodeID: "n9", DataDir: filepath.Join(t.TempDir(), "n9"), Peers: []raftstore.Peer{{ID: "n9"}}, BindAddr: "127.0.0.1:0",
		Profile: raftstore.WAN, Logger: slog.New(slog.DiscardHandler),
	}, &list{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Crash()
	if err := s.WaitLeader(c.Ctx()); err != nil {
		t.Fatal(err)
	}
	err = c.Leader().Store().Join(c.Ctx(), raftstore.Peer{ID: "n9", Addr: s.Address()}, true)
	if !errors.Is(err, raftstore.ErrRefused) && !errors.Is(err, raftstore.ErrWrongCluster) || !strings.Contains(err.Error(), "cluster") {
		t.Errorf("join a node that has a cluster of its own: %v", err)
	}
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
		}, &list{})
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
	if _, err := b.Propose(t.Context(), []byte("x")); !errors.Is(err, raftstore.ErrNoLeader) || !strings.Contains(err.Error(), b.Status().Waiting) {
		t.Errorf("clients hear %v", err)
	}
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
			inVirtualTime(t, func(t *testing.T) {
				c := virtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.LogStore = kind }})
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
				s, err := raftstore.Open(t.Context(), bad.Config(), &list{})
				if err == nil {
					<-s.Failed()
					err = s.Err()
					s.Crash()
				}
				var damaged *raftstore.DamagedError
				if !errors.As(err, &damaged) || !strings.HasPrefix(damaged.Path, bad.Dir) {
					t.Errorf("a damaged log: %v", err)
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
	c := newCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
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
	if s, err := raftstore.Open(t.Context(), bad.Config(), &list{}); !errors.As(err, &damaged) || damaged.Path != filepath.Dir(files[0]) {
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
			inVirtualTime(t, func(t *testing.T) {
				c := virtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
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
				if now, err := raftstore.Inspect(away.Dir, ""); err != nil || now.FirstIndex <= ends.LastIndex {
					t.Errorf("the log has a gap, or began again at its old end, %d: %+v, %v", ends.LastIndex, now, err)
				}
			})
		})
	}
}
