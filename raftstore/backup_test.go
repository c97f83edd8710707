package raftstore_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// backUp returns the description and the commands of a backup that a node saves within three seconds.
func backUp(c *cluster, n *node) (raftstore.ArchiveMeta, string, error) {
	ctx, cancel := context.WithTimeout(c.Ctx(), 3*time.Second)
	defer cancel()
	var archive, state bytes.Buffer
	if err := n.Store().SaveSnapshot(ctx, &archive); err != nil {
		return raftstore.ArchiveMeta{}, "", err
	}
	meta, err := raftstore.ReadArchive(&archive, &state, "", "")
	commands, readErr := readList(&state)
	return meta, string(bytes.Join(commands, []byte(" "))), errors.Join(err, readErr)
}

func wantNoBackup(t *testing.T, c *cluster, n *node, when string) {
	t.Helper()
	if _, got, err := backUp(c, n); err == nil {
		t.Errorf("%s, %s saves a backup with %q", when, n.ID, got)
	}
}

func TestANodeThatIsBehindSavesNoOutdatedBackup(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{})
		leader := c.Leader()
		n, other := c.Others(leader)[0], c.Others(leader)[1]
		leader.Propose([]byte("before"))
		c.Applied()
		n.Disk.Fail(syscall.ENOSPC)
		c.Network.Isolate(n.Addr)
		leader.Propose([]byte("after"))
		wantNoBackup(t, c, n, "while it is cut off")

		c.Network.Heal()
		c.Until("it to notice its disk", n.Store().Sidecar().CannotWrite)
		other.Disk.Fail(syscall.ENOSPC)
		leader.Crash()
		time.Sleep(2 * time.Second)
		wantNoBackup(t, c, n, "while another node has more")

		other.Disk.Heal()
		other.Crash()
		wantNoBackup(t, c, n, "while the others are down")
		assert.ErrorIs(t, "the repair", raftstore.Repair(other.Dir, other.ID), nil)
		other.Start()
		time.Sleep(2 * time.Second)
		wantNoBackup(t, c, n, "while another node has lost its data")
	})
}

func TestANodeThatHasNotAppliedItsLogSavesNoBackup(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var full atomic.Bool
		c := virtualCluster(t, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) {
			cfg.Hooks.Disk = func(op raftstore.DiskOp, write func() error) error {
				if op.Kind == "append" && full.Load() {
					return syscall.ENOSPC
				}
				return write()
			}
		}})
		n := c.Leader()
		n.Propose([]byte("acknowledged"))
		n.Crash()
		full.Store(true)
		n.Start()
		c.Until("it to notice its disk", n.Store().Sidecar().CannotWrite)
		wantNoBackup(t, c, n, "after a restart")
	})
}

func TestALeaderWhoseStateDiffersDoesNotSendItForABackup(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{})
		c.Leader()
		c.Applied()
		for _, n := range c.Nodes {
			corrupt(n)
		}
		for _, n := range c.Nodes {
			wantVerified(t, c, n, "differs, differs, differs")
		}
		n := c.Others(c.Leader())[0]
		n.Disk.Fail(syscall.ENOSPC)
		c.Leader().Propose([]byte("x"))
		c.Until("it to notice its disk", n.Store().Sidecar().CannotWrite)
		wantNoBackup(t, c, n, "with a full disk")
	})
}

func TestABackupIsTheSameWithoutRoomForASnapshot(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.MachineName, cfg.Version = "list", 3 }})
		n := c.Leader()
		n.Propose([]byte("a"))
		st := n.Store().Status()
		want := raftstore.ArchiveMeta{Machine: "list", Index: st.LastIndex, Term: st.Term, Size: 5, Cluster: st.Cluster, Version: 3}
		for _, fault := range []error{syscall.ENOSPC, nil} {
			n.Disk.Fail(fault)
			if meta, got, err := backUp(c, n); meta != want || got != "a" {
				t.Errorf("with the fault %v: got %+v, %q, %v; want %+v", fault, meta, got, err, want)
			}
			if got := n.Store().Sidecar().SnapshotFailure(); (got == nil) != (fault == nil) {
				t.Errorf("with the fault %v, SnapshotFailure returns %v", fault, got)
			}
		}
	})
}

func TestANodeKeepsAsManySnapshotsAsItIsTold(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.SnapshotRetain = 3 }})
		n := c.Leader()
		for range 4 {
			n.Propose([]byte("x"))
			assert.ErrorIs(t, "a snapshot", n.Store().SaveSnapshot(c.Ctx(), io.Discard), nil)
		}
		if kept, _ := filepath.Glob(filepath.Join(n.Dir, "snapshots", "*")); len(kept) != 3 {
			t.Errorf("it has the snapshots %q, want 3", kept)
		}
	})
}

func TestABackupFailsWithItsWriterOrItsTrailer(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{Nodes: 1})
		n := c.Leader()
		r, broken := io.Pipe()
		r.CloseWithError(syscall.ENOSPC)
		assert.ErrorIs(t, "a backup to a full disk", n.Store().SaveSnapshot(c.Ctx(), broken), syscall.ENOSPC)
		trailer := func(io.Writer, []byte) error { return syscall.EIO }
		assert.ErrorIs(t, "a backup without its trailer", n.Store().Sidecar().SaveSnapshot(c.Ctx(), io.Discard, trailer), syscall.EIO)
		n.Stop()
		assert.ErrorIs(t, "an export to a full disk", raftstore.ExportSnapshot(n.Dir, "", "", &list{}, broken), syscall.ENOSPC)
	})
}
