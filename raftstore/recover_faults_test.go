package raftstore_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simdisk"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/slow"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// stoppedNode returns a stopped node that has "a" in its snapshot and "b" in its log.
func stoppedNode(t *testing.T, kind raftstore.LogStore) (*cluster, *node) {
	t.Helper()
	c := virtualCluster(t, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.LogStore = kind }})
	n := c.Leader()
	n.Propose([]byte("a"))
	assert.ErrorIs(t, "the snapshot", n.Store().SaveSnapshot(c.Ctx(), io.Discard), nil)
	n.Propose([]byte("b"))
	n.Stop()
	return c, n
}

// markedList adds a command when it is recovered.
type markedList struct{ list }

func (l *markedList) Recover(time.Time) error {
	l.Apply(raftstore.Entry{Data: []byte("recovered")})
	return nil
}

func TestAnInterruptedRecoveryCanBeRepeated(t *testing.T) {
	slow.Require(t)
	for _, kind := range []raftstore.LogStore{raftstore.WAL, raftstore.Bolt} {
		for _, nodes := range []int{1, 2} {
			t.Run(fmt.Sprint(kind, "/", nodes), func(t *testing.T) {
				inVirtualTime(t, func(t *testing.T) {
					_, n := stoppedNode(t, kind)
					segments, _ := filepath.Glob(filepath.Join(n.Dir, "wal", "*.wal"))
					for _, file := range segments {
						assert.ErrorIs(t, "cutting off zeros", os.Truncate(file, 16<<10), nil)
					}
					peers := []raftstore.Peer{{ID: n.ID, Addr: "new:1"}, {ID: "other", Addr: "new:2"}}[:nodes]
					// A single node becomes another cluster each time that it is recovered.
					once, _ := recoverACopy(t, n.Dir, peers, simdisk.Fault{}, 0, 1)
					twice, _ := recoverACopy(t, n.Dir, peers, simdisk.Fault{}, 0, 2)
					if !strings.HasSuffix(once, "[a b recovered]") || (nodes > 1 && twice != once) {
						t.Fatalf("one recovery gives %s, and two give %s", once, twice)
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
	var trap simdisk.Trap
	disk, err := simdisk.New(t.TempDir(), simdisk.Options{Seed: uint64(at), SegmentSize: 4096, OnSync: trap.OnSync})
	assert.ErrorIs(t, "the disk", err, nil)
	defer disk.Close()
	assert.ErrorIs(t, "the copy", os.CopyFS(disk.Dir(), os.DirFS(dir)), nil)
	assert.ErrorIs(t, "its sync", disk.Flush(), nil)

	trap.Set(at, func() { assert.ErrorIs(t, fault.Name, fault.Strike(disk), nil) })
	for range times {
		err := raftstore.RecoverPeers(disk.Dir(), "", &markedList{}, peers)
		if err != nil && trap.Sprung() != "" && !errors.As(err, new(*raftstore.DamagedError)) {
			err = raftstore.RecoverPeers(disk.Dir(), "", &markedList{}, peers)
		}
		assert.ErrorIs(t, fmt.Sprintf("the recovery after a %s at sync %d", fault.Name, at), err, nil)
	}
	assert.ErrorIs(t, "the power failure", disk.PowerOff(), nil)

	var state list
	info, err := raftstore.Inspect(disk.Dir(), "")
	assert.ErrorIs(t, "the export", errors.Join(err, raftstore.ExportSnapshot(disk.Dir(), "", "list", &state, io.Discard)), nil)
	if len(peers) == 1 { // its id and its index are random
		old, err := raftstore.Inspect(dir, "")
		assert.ErrorIs(t, "the original", err, nil)
		info.Cluster = fmt.Sprint("new: ", info.Cluster != old.Cluster)
		info.SnapshotIndex = min(info.SnapshotIndex, 1e12)
	}
	return fmt.Sprintf("%+v %s", info, state.all()), trap.Sprung() != ""
}

var errMachine = errors.New("the machine has failed")

// shortList cannot restore more than one command.
type shortList struct{ list }

func (l *shortList) Restore(r io.Reader) error {
	if err := l.list.Restore(r); err != nil || len(l.all()) <= 1 {
		return err
	}
	return errMachine
}

func TestARecoveryDoesNotFallBackOnAnOlderSnapshot(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c, n := stoppedNode(t, raftstore.WAL)
		assert.ErrorIs(t, "the recovery that empties the log", raftstore.RecoverPeers(n.Dir, "", &list{}, peersOf(c.Nodes)), nil)
		assert.ErrorIs(t, "the next recovery", raftstore.RecoverPeers(n.Dir, "", &shortList{}, peersOf(c.Nodes)), errMachine)
	})
}

// unwritableList is its own snapshot, which fails.
type unwritableList struct {
	list
	released bool
}

func (l *unwritableList) Snapshot() (raftstore.Snapshot, error) { return l, nil }
func (l *unwritableList) WriteTo(io.Writer) (int64, error)      { return 0, errMachine }
func (l *unwritableList) Release()                              { l.released = true }

func TestAFailedRecoveryLeavesNoSnapshotBehind(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c, n := stoppedNode(t, raftstore.WAL)
		var m unwritableList
		err := raftstore.RecoverPeers(n.Dir, "", &m, peersOf(c.Nodes))
		left, _ := filepath.Glob(filepath.Join(n.Dir, "snapshots", "*.tmp"))
		if !strings.Contains(fmt.Sprint(err), errMachine.Error()) || len(left) > 0 || !m.released {
			t.Errorf("got the error %v and the files %q; released: %t", err, left, m.released)
		}
	})
}

// With a lower term, its next snapshot would count as older than the one from the recovery.
func TestANodeThatIsRecoveredWithoutItsVotesGetsALaterTerm(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c, n := stoppedNode(t, raftstore.WAL)
		before, err := raftstore.Inspect(n.Dir, "")
		assert.ErrorIs(t, "losing the votes", errors.Join(err, os.Remove(filepath.Join(n.Dir, "votes.db"))), nil)
		assert.ErrorIs(t, "the recovery", raftstore.RecoverPeers(n.Dir, "", &list{}, peersOf(c.Nodes)), nil)
		n.Start()
		wantCommands(t, c, n, "a b")
		if term := n.Store().Status().Term; term <= before.LastTerm {
			t.Errorf("it leads in term %d, but has entries of term %d", term, before.LastTerm)
		}
	})
}

type unrecoverableList struct{ list }

func (*unrecoverableList) Recover(time.Time) error { return errMachine }

func TestAPartOfTheStateIsNeitherExportedNorRecovered(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c, n := stoppedNode(t, raftstore.Bolt)
		export := func(m raftstore.Machine) error { return raftstore.ExportSnapshot(n.Dir, "", "", m, io.Discard) }
		recoverWith := func(m raftstore.Machine) error { return raftstore.RecoverPeers(n.Dir, "", m, peersOf(c.Nodes)) }
		if err := recoverWith(&unrecoverableList{}); !strings.Contains(fmt.Sprint(err), errMachine.Error()) {
			t.Errorf("with a Recover that fails: got %v, want its error", err)
		}
		assert.ErrorIs(t, "the recovery", recoverWith(&list{}), nil)
		assert.ErrorIs(t, "a snapshot that is refused", export(&shortList{}), errMachine)
		assert.ErrorIs(t, "a state that cannot be written", export(&unwritableList{}), errMachine)

		n.Start()
		n.Propose([]byte("new command"))
		n.Stop()
		var old list
		old.old.Store(true)
		assert.ErrorIs(t, "an export with an unknown command", export(&old), raftstore.ErrTooOld)
		assert.ErrorIs(t, "a recovery with an unknown command", recoverWith(&old), raftstore.ErrTooOld)

		log := filepath.Join(n.Dir, "log.db")
		writeFile(t, log, strings.ReplaceAll(files(t, n.Dir)[log], "new command", "bad command"))
		_, inspectErr := raftstore.Inspect(n.Dir, "")
		for tool, err := range map[string]error{"inspection": inspectErr, "export": export(&list{}), "recovery": recoverWith(&list{})} {
			if !errors.As(err, new(*raftstore.DamagedError)) {
				t.Errorf("the %s of a damaged log returned %v", tool, err)
			}
		}
	})
}

func TestARecoveryFailsUnlessItsTermIsSaved(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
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
		assert.ErrorIs(t, "the recovery", raftstore.RecoverPeers(disk.Dir(), "", &list{}, peersOf(c.Nodes)), syscall.EIO)
	})
}

func TestARecoveryFailsUnlessWhatItHasReadIsDurable(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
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
		assert.ErrorIs(t, "the recovery", raftstore.RecoverPeers(disk.Dir(), "", &list{}, peersOf(c.Nodes)), syscall.EIO)
	})
}
