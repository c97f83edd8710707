package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/diskfault"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func init() { memoryDir = "/dev/shm" }

// wantNoOpenFiles needs the garbage collector to be off, because that closes forgotten files.
func wantNoOpenFiles(t *testing.T, dir string) {
	t.Helper()
	links, _ := filepath.Glob("/proc/self/fd/*")
	for _, link := range links {
		if path, _ := os.Readlink(link); strings.HasPrefix(path, dir) {
			t.Fatalf("%s is still open", path)
		}
	}
}

type syncingDisk struct{ plainDisk }

func (syncingDisk) Sync(f *os.File) error { return f.Sync() }

// An operator who reads of damage would delete the files, although a working disk is all that they need.
func TestAFailedWriteAtStartupIsNotDamage(t *testing.T) {
	if !diskfault.RequireOwnProcess(t) {
		return
	}
	for _, kind := range []LogKind{WAL, Bolt} {
		for calls, failed := 0, true; failed; calls += testutil.Sample(3, 1) {
			failed = false
			t.Run(fmt.Sprint(kind, "/", calls), func(t *testing.T) {
				dir := fastDir(t)
				n := &node{t: t, path: func() string { return dir }, kind: kind, keys: keyring(t, "")}
				t.Cleanup(durable.Mount(dir, syncingDisk{plainDisk{1024}}))
				disk := diskfault.Watch(t, dir)
				disk.Break(working(calls, diskfault.Tears)...)
				for range 2 {
					if err := n.restart(); isDamage(err) {
						t.Fatal(err)
					}
				}
				n.stop()
				disk.Plan()
				assert.NoError(t, disk.LosePower())
				n.found()
				failed = len(disk.Failures()) > 0
			})
		}
	}
}

func TestAFailedSnapshotLeavesNothingBehind(t *testing.T) {
	if !diskfault.RequireOwnProcess(t) {
		return
	}
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	dir := fastDir(t)
	n := &node{t: t, path: func() string { return dir }, kind: Bolt, keys: keyring(t, "")}
	disk := diskfault.Watch(t, dir)
	n.found()
	for calls := 0; ; calls++ {
		disk.Plan(working(calls, diskfault.Fails)...)
		err := n.snapshot(1, 1, "n1")
		failures := disk.Failures()
		if err == nil && len(failures) == 0 && calls > 0 {
			return
		}
		left, _ := os.ReadDir(n.Snapshots.dir)
		if err == nil {
			t.Fatalf("the snapshot after %q: got no error, want one", failures)
		}
		if len(left) > 0 {
			t.Fatalf("the files left after %q: got %v, want none", failures, left)
		}
		wantNoOpenFiles(t, n.Snapshots.dir)
	}
}

func TestARefusedLogLeavesNoFileOpen(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	n := newMember(t, WAL, "", 1024)
	assert.NoError(t, errors.Join(n.append(1, 2, 2, 2000), n.restart()))
	second := n.tail()
	assert.NoError(t, errors.Join(n.append(1, 3, 3, 2000), os.Truncate(second, 0)))
	if err := n.restart(); !isDamage(err) {
		t.Fatalf("got %v, want a DamagedError", err)
	}
	wantNoOpenFiles(t, n.path())
}

// bbolt's files end with a hole.
func TestAResyncNeedsNoSpace(t *testing.T) {
	path := filepath.Join(fastDir(t), votesFile)
	var before, after syscall.Stat_t
	assert.NoError(t, errors.Join(os.WriteFile(path, []byte("pages"), 0o600), os.Truncate(path, boltMetaBytes), syscall.Stat(path, &before)))
	assert.NoError(t, errors.Join(resync(path, boltMetaBytes), syscall.Stat(path, &after)))
	if after.Blocks > before.Blocks {
		t.Errorf("the file has grown from %d to %d blocks", before.Blocks, after.Blocks)
	}
}
