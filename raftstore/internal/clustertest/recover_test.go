package clustertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simdisk"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func peersOf(nodes []*Node) (peers []raftstore.Peer) {
	for _, n := range nodes {
		peers = append(peers, raftstore.Peer{ID: n.ID, Addr: n.Addr})
	}
	return peers
}

// wantCommands checks a node's state after a linearizable read.
func wantCommands(t *testing.T, c *Cluster, n *Node, want string) {
	t.Helper()
	c.Try("a read on "+n.ID, func(ctx context.Context) error {
		_, err := n.Store().Linearize(ctx)
		return err
	})
	if got := bytes.Join(n.Inside().All(), []byte(" ")); string(got) != want {
		t.Fatalf("%s has %q, want %q", n.ID, got, want)
	}
}

// With 50 entries, the node's state is at a higher index than the new leader's whole log.
func TestARecoveredNodeDropsWhatTheNewLeaderLacks(t *testing.T) {
	t.Parallel()
	for _, uncommitted := range []int{1, 50} {
		t.Run(fmt.Sprint(uncommitted), func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.SnapshotRetain = 1 }})
				c.Leader().Propose([]byte("before"))
				c.Applied()
				for _, n := range c.Nodes {
					n.Crash()
				}
				ahead := c.Nodes[0]
				if err := appendOffline(ahead.Dir, "uncommitted", uncommitted); err != nil {
					t.Fatal(err)
				}
				for _, n := range c.Nodes {
					if err := raftstore.RecoverPeers(n.Dir, "", &List{}, peersOf(c.Nodes)); err != nil {
						t.Fatal(err)
					}
				}
				c.Nodes[1].Start()
				c.Nodes[2].Start()
				leader := c.Leader()
				leader.Propose([]byte("after"))
				want := string(bytes.Join(leader.Inside().All(), []byte(" ")))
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
	InVirtualTime(t, func(t *testing.T) {
		var onlySnapshots atomic.Bool
		c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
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
		assert.ErrorIs(t, "the recovery", raftstore.RecoverPeers(survivor.Dir, "", &List{}, peersOf(c.Nodes[:1])), nil)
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
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		c.Leader().Propose([]byte("before"))
		c.Applied()
		old := c.Leader().Store().Status()
		for _, n := range c.Nodes {
			n.Crash()
		}
		recovered := func(n *Node, peers []raftstore.Peer) (cluster string) {
			assert.ErrorIs(t, "the recovery", raftstore.RecoverPeers(n.Dir, "", &List{}, peers), nil)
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
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{Nodes: 1})
		n := c.Leader()
		assert.ErrorIs(t, "the restore", n.Store().RestoreSnapshot(c.Ctx(), listArchive(t, "", "restored")), nil)
		n.Propose([]byte("later"))
		term := n.Store().Status().Term
		n.Stop()
		if raftstore.RecoverPeers(n.Dir, "", &List{}, []raftstore.Peer{{ID: "other", Addr: "other"}}) == nil {
			t.Error("the node was recovered into a cluster without itself")
		}
		if info, err := raftstore.Inspect(n.Dir, ""); len(info.Members) != 1 || info.LastTerm != term || !info.UncommittedUncertain {
			t.Errorf("got %+v, %v; want one member, and a log that ends in term %d", info, err, term)
		}
		var exported List
		err := raftstore.ExportSnapshot(n.Dir, "", "", &exported, io.Discard)
		assert.ErrorIs(t, "the export", err, nil)
		if len(exported.All()) != 2 {
			t.Errorf("the exported state: got %q, want 2 commands", exported.All())
		}
		assert.ErrorIs(t, "the recovery", raftstore.RecoverPeers(n.Dir, "", &recoveringList{}, peersOf(c.Nodes)), nil)
		n.Start()
		wantCommands(t, c, n, "restored later recovered")
	})
}

// stoppedNode returns a stopped node that has "a" in its snapshot and "b" in its log.
func stoppedNode(t *testing.T, kind raftstore.LogStore) (*Cluster, *Node) {
	t.Helper()
	c := VirtualCluster(t, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.LogStore = kind }})
	n := c.Leader()
	n.Propose([]byte("a"))
	assert.ErrorIs(t, "the snapshot", n.Store().SaveSnapshot(c.Ctx(), io.Discard), nil)
	n.Propose([]byte("b"))
	n.Stop()
	return c, n
}

// markedList adds a command when it is recovered.
type markedList struct{ List }

func (l *markedList) Recover(time.Time) error {
	l.Apply(raftstore.Entry{Data: []byte("recovered")})
	return nil
}

func TestAnInterruptedRecoveryCanBeRepeated(t *testing.T) {
	testutil.Slow(t)
	for _, kind := range []raftstore.LogStore{raftstore.WAL, raftstore.Bolt} {
		for _, nodes := range []int{1, 2} {
			t.Run(fmt.Sprint(kind, "/", nodes), func(t *testing.T) {
				InVirtualTime(t, func(t *testing.T) {
					_, n := stoppedNode(t, kind)
					segments, _ := filepath.Glob(filepath.Join(n.Dir, "wal", "*.wal"))
					for _, file := range segments {
						assert.ErrorIs(t, "cutting off zeros", os.Truncate(file, 16<<10), nil)
					}
					peers := []raftstore.Peer{{ID: n.ID, Addr: "new:1"}, {ID: "other", Addr: "new:2"}}[:nodes]
					// A single node becomes another cluster each time that it is recovered.
					once, _ := recoverACopy(t, n.Dir, peers, simdisk.Fault{}, 0, 1)
					twice, _ := recoverACopy(t, n.Dir, peers, simdisk.Fault{}, 0, 2)
					if !strings.HasSuffix(once, "[a b recovered]") {
						t.Fatalf("the outcome of one recovery: got %v, want it to end in [a b recovered]", once)
					}
					if nodes > 1 && twice != once {
						t.Fatalf("the outcome of two recoveries: got %v, want that of one, %v", twice, once)
					}
					for _, fault := range simdisk.Faults {
						for at, struck := 1, true; struck; at++ {
							var got string
							if got, struck = recoverACopy(t, n.Dir, peers, fault, at, 1); got != once && got != twice {
								t.Fatalf("after a %s at sync %d: got %s, want %s", fault.Name, at, got, once)
							}
						}
					}
				})
			})
		}
	}
}

// recoverACopy recovers a copy of a data directory a number of times, and once more if the fault interrupts that.
// It describes what is left after a power failure.
func recoverACopy(t *testing.T, dir string, peers []raftstore.Peer, fault simdisk.Fault, at, times int) (result string, struck bool) {
	t.Helper()
	var trap simdisk.Failpoint
	disk, err := simdisk.New(t.TempDir(), simdisk.Options{Seed: uint64(at), SegmentSize: 4096, OnSync: trap.OnSync})
	assert.ErrorIs(t, "the disk", err, nil)
	defer disk.Close()
	assert.ErrorIs(t, "the copy", os.CopyFS(disk.Dir(), os.DirFS(dir)), nil)
	assert.ErrorIs(t, "its sync", disk.Flush(), nil)

	trap.Arm(at, func() { assert.ErrorIs(t, fault.Name, fault.Inject(disk), nil) })
	for range times {
		err := raftstore.RecoverPeers(disk.Dir(), "", &markedList{}, peers)
		if err != nil && trap.TriggeredPath() != "" && !errors.As(err, new(*raftstore.DamagedError)) {
			err = raftstore.RecoverPeers(disk.Dir(), "", &markedList{}, peers)
		}
		assert.ErrorIs(t, fmt.Sprintf("the recovery after a %s at sync %d", fault.Name, at), err, nil)
	}
	assert.ErrorIs(t, "the power failure", disk.PowerOff(), nil)

	var state List
	info, err := raftstore.Inspect(disk.Dir(), "")
	assert.ErrorIs(t, "the export", errors.Join(err, raftstore.ExportSnapshot(disk.Dir(), "", "list", &state, io.Discard)), nil)
	if len(peers) == 1 { // its id and its index are random
		old, err := raftstore.Inspect(dir, "")
		assert.ErrorIs(t, "the original", err, nil)
		info.Cluster = fmt.Sprint("new: ", info.Cluster != old.Cluster)
		info.SnapshotIndex = min(info.SnapshotIndex, 1e12)
	}
	return fmt.Sprintf("%+v %s", info, state.All()), trap.TriggeredPath() != ""
}

var errMachine = errors.New("the machine has failed")

// shortList cannot restore more than one command.
type shortList struct{ List }

func (l *shortList) Restore(r io.Reader) error {
	if err := l.List.Restore(r); err != nil || len(l.All()) <= 1 {
		return err
	}
	return errMachine
}

func TestARecoveryDoesNotFallBackOnAnOlderSnapshot(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c, n := stoppedNode(t, raftstore.WAL)
		assert.ErrorIs(t, "the recovery that empties the log", raftstore.RecoverPeers(n.Dir, "", &List{}, peersOf(c.Nodes)), nil)
		assert.ErrorIs(t, "the next recovery", raftstore.RecoverPeers(n.Dir, "", &shortList{}, peersOf(c.Nodes)), errMachine)
	})
}

// unwritableList is its own snapshot, which fails.
type unwritableList struct {
	List
	released bool
}

func (l *unwritableList) Snapshot() (raftstore.Snapshot, error) { return l, nil }

func (l *unwritableList) WriteTo(io.Writer) (int64, error) { return 0, errMachine }

func (l *unwritableList) Release() { l.released = true }

func TestAFailedRecoveryLeavesNoSnapshotBehind(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c, n := stoppedNode(t, raftstore.WAL)
		var m unwritableList
		err := raftstore.RecoverPeers(n.Dir, "", &m, peersOf(c.Nodes))
		left, _ := filepath.Glob(filepath.Join(n.Dir, "snapshots", "*.tmp"))
		assert.ErrorContains(t, err, errMachine.Error())
		if len(left) > 0 {
			t.Errorf("the temporary files: got %q, want none", left)
		}
		assert.Equal(t, "whether the snapshot was released", m.released, true)
	})
}

// With a lower term, its next snapshot would count as older than the one from the recovery.
func TestANodeThatIsRecoveredWithoutItsVotesGetsALaterTerm(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c, n := stoppedNode(t, raftstore.WAL)
		before, err := raftstore.Inspect(n.Dir, "")
		assert.ErrorIs(t, "losing the votes", errors.Join(err, os.Remove(filepath.Join(n.Dir, "votes.db"))), nil)
		assert.ErrorIs(t, "the recovery", raftstore.RecoverPeers(n.Dir, "", &List{}, peersOf(c.Nodes)), nil)
		n.Start()
		wantCommands(t, c, n, "a b")
		if term := n.Store().Status().Term; term <= before.LastTerm {
			t.Errorf("it leads in term %d, but has entries of term %d", term, before.LastTerm)
		}
	})
}

type unrecoverableList struct{ List }

func (*unrecoverableList) Recover(time.Time) error { return errMachine }

func TestAPartOfTheStateIsNeitherExportedNorRecovered(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c, n := stoppedNode(t, raftstore.Bolt)
		export := func(m raftstore.Machine) error { return raftstore.ExportSnapshot(n.Dir, "", "", m, io.Discard) }
		recoverWith := func(m raftstore.Machine) error { return raftstore.RecoverPeers(n.Dir, "", m, peersOf(c.Nodes)) }
		if err := recoverWith(&unrecoverableList{}); !strings.Contains(fmt.Sprint(err), errMachine.Error()) {
			t.Errorf("with a Recover that fails: got %v, want its error", err)
		}
		assert.ErrorIs(t, "the recovery", recoverWith(&List{}), nil)
		assert.ErrorIs(t, "a snapshot that is refused", export(&shortList{}), errMachine)
		assert.ErrorIs(t, "a state that cannot be written", export(&unwritableList{}), errMachine)

		n.Start()
		n.Propose([]byte("new command"))
		n.Stop()
		var old List
		old.old.Store(true)
		assert.ErrorIs(t, "an export with an unknown command", export(&old), raftstore.ErrTooOld)
		assert.ErrorIs(t, "a recovery with an unknown command", recoverWith(&old), raftstore.ErrTooOld)

		log := filepath.Join(n.Dir, "log.db")
		writeFile(t, log, strings.ReplaceAll(files(t, n.Dir)[log], "new command", "bad command"))
		_, inspectErr := raftstore.Inspect(n.Dir, "")
		for tool, err := range map[string]error{"inspection": inspectErr, "export": export(&List{}), "recovery": recoverWith(&List{})} {
			if !errors.As(err, new(*raftstore.DamagedError)) {
				t.Errorf("the %s of a damaged log returned %v", tool, err)
			}
		}
	})
}

func TestARecoveryFailsUnlessItsTermIsSaved(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c, n := stoppedNode(t, raftstore.Bolt)
		var disk *simdisk.Disk
		opened := false // the log is opened after the votes
		disk, err := simdisk.New(t.TempDir(), simdisk.Options{OnSync: func(path string) {
			opened = opened || path == "/log.db"
			if opened && path == "/votes.db" {
				disk.FailNextSync()
			}
		}})
		assert.ErrorIs(t, "the disk", err, nil)
		defer disk.Close()
		assert.ErrorIs(t, "the copy", os.CopyFS(disk.Dir(), os.DirFS(n.Dir)), nil)
		assert.ErrorIs(t, "the recovery", raftstore.RecoverPeers(disk.Dir(), "", &List{}, peersOf(c.Nodes)), syscall.EIO)
	})
}

func TestARecoveryFailsUnlessWhatItHasReadIsDurable(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c, n := stoppedNode(t, raftstore.Bolt)
		var disk *simdisk.Disk
		disk, err := simdisk.New(t.TempDir(), simdisk.Options{OnSync: func(path string) {
			if path == "/log.db" {
				disk.FailNextSync()
			}
		}})
		assert.ErrorIs(t, "the disk", err, nil)
		defer disk.Close()
		assert.ErrorIs(t, "the copy", os.CopyFS(disk.Dir(), os.DirFS(n.Dir)), nil)
		assert.ErrorIs(t, "the recovery", raftstore.RecoverPeers(disk.Dir(), "", &List{}, peersOf(c.Nodes)), syscall.EIO)
	})
}

func TestNoChangeTakesAwayTheMajority(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		leader := c.Leader()
		healthy, dead := c.Others(leader)[0], c.Others(leader)[1]
		leader.Propose([]byte("before"))
		dead.Crash()
		for what, err := range map[string]error{
			"removing the follower": leader.Store().Remove(c.Ctx(), healthy.ID),
			"removing the leader":   healthy.Store().Remove(c.Ctx(), leader.ID),
			"taking a vote":         leader.Store().Join(c.Ctx(), raftstore.Peer{ID: healthy.ID, Addr: healthy.Addr}, false),
		} {
			if err == nil || !strings.Contains(err.Error(), "first repair or remove "+dead.ID) {
				t.Errorf("%s returned %v, want a refusal", what, err)
			}
		}
		assert.ErrorIs(t, "removing the dead node", leader.Store().Remove(c.Ctx(), dead.ID), nil)
		assert.ErrorIs(t, "then removing the follower", leader.Store().Remove(c.Ctx(), healthy.ID), nil)
		leader.Propose([]byte("after"))
	})
}

func TestANodeWithoutALeaderIsNotHealthy(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		c.Leader().Propose([]byte("x"))
		n := c.Nodes[0]
		healthy := func() bool { return n.Store().Status().Members[0].Healthy }
		c.Network.Isolate(n.Addr)
		c.Until("it to notice", func() bool { return !healthy() })
		n.Crash()
		n.Start()
		c.Until("it to notice after a restart", func() bool { return !healthy() })
		c.Network.Heal()
		c.Until("it to recover", healthy)
	})
}

func TestAFullDiskStopsNoBackupAndFloodsNoLog(t *testing.T) {
	for name, nodes := range map[string]int{"alone": 1, "with others": 3} {
		t.Run(name, func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) { backUpWithAFullDisk(t, nodes) })
		})
	}
}

func backUpWithAFullDisk(t *testing.T, nodes int) {
	var full atomic.Bool
	var complaints atomic.Int64
	c := VirtualCluster(t, storetest.Options{Nodes: nodes, Tune: func(cfg *raftstore.Config) {
		cfg.Logger = slog.New(slog.NewTextHandler(writerFunc(func(line []byte) {
			if bytes.Contains(line, []byte("level=ERROR")) {
				complaints.Add(1)
			}
		}), nil))
		cfg.Hooks.Disk = func(_ raftstore.DiskOp, write func() error) error {
			if cfg.NodeID == "n1" && full.Load() {
				return syscall.ENOSPC
			}
			return write()
		}
	}})
	defer full.Store(false)
	c.Leader()
	n, last := c.Nodes[0], c.Nodes[nodes-1]
	last.Lead()
	last.Propose([]byte("before"))
	c.Applied()
	full.Store(true)
	want := "before"
	if _, err := last.Store().Propose(c.Ctx(), []byte("after")); err == nil {
		want += " after"
	}
	time.Sleep(time.Minute)
	var archive, state bytes.Buffer
	assert.ErrorIs(t, "the backup", n.Store().SaveSnapshot(c.Ctx(), &archive), nil)
	_, err := raftstore.ReadArchive(&archive, &state, "", "")
	saved, readErr := readList(&state)
	if got := string(bytes.Join(saved, []byte(" "))); got != want || errors.Join(err, readErr) != nil {
		t.Errorf("the backup has %q, want %q; errors: %v, %v", got, want, err, readErr)
	}
	if got := complaints.Load(); got == 0 || got > 20 {
		t.Errorf("the number of errors that the nodes have logged: got %v, want 1 to 20", got)
	}
}

type hold struct {
	raftstore.Timed
	Expire bool
}

type bookings struct {
	Placed, Expired int
	Timers          raftstore.Timers[hold]
}

func (h *bookings) apply(c hold) (time.Time, error) {
	if c.Expire {
		h.Expired++
	} else {
		h.Placed++
		h.Timers.Set("hold", c.Now.Add(time.Hour), hold{Expire: true})
	}
	return c.Now, nil
}

func TestAnArchiveFromAnotherClusterBringsItsLogTime(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		start := func(ahead time.Duration) *storetest.Cluster[*raftstore.Replicated[bookings, hold, time.Time]] {
			return storetest.Replicate(t, (*bookings).apply, storetest.Options{Tune: func(cfg *raftstore.Config) {
				cfg.Clock = func() time.Time { return time.Now().Add(ahead) }
			}})
		}
		old, c := start(0), start(48*time.Hour)
		placed, err := old.Leader().Inside().DoWithKey(old.Ctx(), "key", hold{})
		assert.ErrorIs(t, "the hold", err, nil)
		var foreign, own bytes.Buffer
		assert.ErrorIs(t, "the backup", old.Leader().Store().SaveSnapshot(old.Ctx(), &foreign), nil)

		leader := c.Leader()
		Do(t, leader.Inside(), hold{})
		c.Applied()
		late := c.Others(leader)[0]
		c.Network.Isolate(late.Addr) // it keeps the old log time, and tells the others when it returns
		assert.ErrorIs(t, "the restore", leader.Store().RestoreSnapshot(c.Ctx(), &foreign), nil)
		c.Network.Heal()
		for _, n := range c.Nodes {
			n.Lead()
			_, err = n.Inside().DoWithKey(c.Ctx(), "key", hold{})
			assert.ErrorIs(t, "the repetition", err, nil)
			assert.ErrorIs(t, "reading", n.Inside().Read(c.Ctx(), func(h *bookings) {
				if h.Placed != 1 {
					t.Errorf("the holds placed under %v: got %v, want 1", n.ID, h.Placed)
				}
				if h.Expired != 0 {
					t.Errorf("the holds expired under %v: got %v, want 0", n.ID, h.Expired)
				}
			}), nil)
		}

		assert.ErrorIs(t, "another backup", leader.Store().SaveSnapshot(c.Ctx(), &own), nil)
		time.Sleep(time.Minute)
		c.Try("its restore", func(ctx context.Context) error {
			return leader.Store().RestoreSnapshot(ctx, bytes.NewReader(own.Bytes()))
		})
		if since := Do(t, leader.Inside(), hold{}).Sub(placed); since < time.Minute || since > time.Hour {
			t.Errorf("after a restore of its own archive, the log time has advanced by %v, want it to have carried on", since)
		}
	})
}

// recoveringList adds a mark for each recovery.
type recoveringList struct{ List }

func (l *recoveringList) Recover(now time.Time) error {
	mark := "recovered"
	if now.IsZero() {
		mark = "together"
	}
	l.Apply(raftstore.Entry{Data: []byte(mark)})
	return nil
}

func TestARepeatedRecoveryChangesTheStateOnce(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		c.Leader().Propose([]byte("before"))
		c.Nodes[0].Lead()
		c.Try("a removal", func(ctx context.Context) error { return c.Nodes[0].Store().Remove(ctx, "n3") }) // no command ends the log
		survivors := c.Nodes[:2]
		// Once the nodes have run, a recovery is a new one.
		for _, want := range []string{"before together", "before together together"} {
			time.Sleep(time.Second)
			for _, n := range c.Nodes {
				n.Crash()
			}
			for _, n := range []int{0, 0, 1} {
				assert.ErrorIs(t, "the recovery", raftstore.RecoverPeers(c.Nodes[n].Dir, "", &recoveringList{}, peersOf(survivors)), nil)
				time.Sleep(time.Second) // snapshots are named after the time
			}
			for _, n := range survivors {
				n.Start()
			}
			for _, n := range survivors {
				wantCommands(t, c, n, want)
			}
		}
	})
}

// appendOffline adds n entries to a stopped node's log, as if it had written them without a majority.
func appendOffline(dir, command string, n int) error {
	info, err := raftstore.Inspect(dir, "")
	if err != nil {
		return err
	}
	o, err := storage.OpenOffline(dir, "", nil)
	if err != nil {
		return err
	}
	defer o.Close()
	if err := o.MakeWritable(); err != nil {
		return err
	}
	entries := make([]*raft.Log, n)
	for i := range entries {
		entries[i] = &raft.Log{Index: info.LastIndex + 1 + uint64(i), Term: info.LastTerm, Data: []byte(command)}
	}
	return o.Files.Log.StoreLogs(entries)
}
