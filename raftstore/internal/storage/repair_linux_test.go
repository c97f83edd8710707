package storage

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/diskfault"
)

func TestARepairOfAFullMountPointMovesAllOrNothing(t *testing.T) {
	dir := diskfault.SmallDisk(t)
	if dir == "" {
		return
	}
	t.Cleanup(durable.Mount(dir, plainDisk{1024}))
	n := &node{t: t, path: func() string { return dir }, kind: WAL, keys: keyring(t, "")}
	n.found()
	want, ballast := n.contents(), filepath.Join(dir, "ballast")
	n.stop()
	if err := os.WriteFile(ballast, make([]byte, 8<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("the disk is not full: %v", err)
	}
	for freed := range 2 {
		if err := EmptyDir(dir, "n1"); !errors.Is(err, syscall.ENOSPC) || hasData(filepath.Join(dir, partialCopy)) {
			t.Fatalf("with %d free blocks: got %v, want ENOSPC before anything moves", freed, err)
		}
		info, err := os.Stat(ballast)
		must(t, err)
		must(t, os.Truncate(ballast, info.Size()-int64(os.Getpagesize())))
	}
	must(t, errors.Join(EmptyDir(dir, "n1"), os.Remove(ballast)))
	n.wantCopies(dir, want)
}
