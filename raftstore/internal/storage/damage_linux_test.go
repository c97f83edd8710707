package storage

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// An operator who reads of damage would delete the files, although space is all that they need.
func TestAFullDiskIsNotReportedAsDamage(t *testing.T) {
	path := filepath.Join(t.TempDir(), votesFile)
	if err := os.Symlink("/dev/full", path); err != nil {
		t.Fatal(err)
	}
	if _, err := openBolt(path); !errors.Is(err, syscall.ENOSPC) || errors.As(err, new(*errs.DamagedError)) {
		t.Errorf("openBolt returned %v, want ENOSPC and no DamagedError", err)
	}
}
