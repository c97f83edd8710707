package storage

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

func TestALockThatFailsIsNotBlamedOnAnotherProcess(t *testing.T) {
	f, err := os.OpenFile(t.TempDir(), unix.O_PATH, 0) // flock(2) rejects such a descriptor
	assert.NoError(t, err)
	defer f.Close()
	if err := tryLock(f); !errors.Is(err, syscall.EBADF) || errors.Is(err, errs.ErrLocked) {
		t.Errorf("got %v, want EBADF and not ErrLocked", err)
	}
}
