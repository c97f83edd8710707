//go:build !portable

package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/diskfault"
)

func TestARepairSucceedsOnAFullDisk(t *testing.T) {
	disk := diskfault.SmallDisk(t)
	if disk == "" {
		return
	}
	t.Cleanup(durable.Mount(disk, plainDisk{1 << 20}))
	for name, kind := range map[string]LogKind{"preallocated": WAL, "no room at all": Bolt, "damaged": Bolt} {
		dir, ballast := filepath.Join(disk, name), filepath.Join(disk, "ballast")
		n := &node{t: t, path: func() string { return dir }, kind: kind, keys: keyring(t, "")}
		n.found()
		want := n.contents()
		n.stop()
		if name == "damaged" {
			assert.NoError(t, os.Truncate(filepath.Join(dir, metaFile), 9))
		}
		if err := os.WriteFile(ballast, make([]byte, 8<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("the disk is not full: %v", err)
		}
		assert.NoError(t, SetAsideData(dir, "n1"))
		if kind == Bolt {
			assert.NoError(t, os.Remove(ballast))
		}
		if name == "damaged" {
			n.wantAfterRestart(name, fmt.Sprintf(`cluster "", status %d, vote 0 0 `, StatusEmpty))
		} else {
			n.wantAfterRestart(name, fmt.Sprintf(`cluster "c", status %d, vote 0 0 `, StatusDataLost))
			assert.NoError(t, os.RemoveAll(ballast))
			n.wantCopies(dir, want)
		}
		n.stop()
	}
}

func TestARepairThatCannotBeginLeavesNothingBehind(t *testing.T) {
	dir := diskfault.SmallDisk(t)
	if dir == "" {
		return
	}
	for _, name := range []string{lockFile, metaFile, votesFile} {
		assert.NoError(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	assert.NoError(t, syscall.Mount("none", dir, "", syscall.MS_REMOUNT,
		"nr_inodes=5")) // enough for the directory, but not for its first file
	if err := SetAsideData(dir, "n1"); !isDiskFull(err) || hasEntry(dir, partialCopy) || !hasData(dir) {
		t.Errorf("got %v, want a full disk and an unchanged directory", err)
	}
}
