package durable_test

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/diskfault"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simdisk"
)

func TestAPowerFailureLeavesNoPartialFileAndLosesNoWrittenOne(t *testing.T) {
	for failing, more := 1, true; more; failing++ {
		var disk *simdisk.Disk
		var trap simdisk.Failpoint
		check := func(written bool) {
			outcomes, err := disk.CrashStates()
			assert.NoError(t, err)
			for _, files := range outcomes {
				if got, err := files.ReadFile("a/b/file"); string(got) != "whole" && (written || err == nil) {
					t.Errorf("if sync %d fails, a power failure can leave %q, %v", failing, got, err)
				}
			}
		}
		disk, err := simdisk.New(t.TempDir(), simdisk.Options{OnSync: func(path string) {
			trap.OnSync(path)
			check(false)
		}})
		assert.NoError(t, err)
		t.Cleanup(disk.Close)
		trap.Arm(failing, disk.FailNextSync)
		dir := filepath.Join(disk.Dir(), "a", "b")
		err = errors.Join(durable.MkdirAll(dir, 0o700), durable.WriteFile(filepath.Join(dir, "file"), []byte("whole"), 0o600))
		more = trap.TriggeredPath() != ""
		check(err == nil || !more)
	}
}

// A simulated disk cannot show this.
func TestEverySyncReachesARealDisk(t *testing.T) {
	if !diskfault.RequireOwnProcess(t) {
		return
	}
	dir := t.TempDir()
	f, err := os.Create(filepath.Join(dir, "file"))
	assert.NoError(t, err)
	defer f.Close()
	diskfault.Watch(t, dir).Break()
	for name, err := range map[string]error{"Sync": durable.Sync(f), "SyncData": durable.SyncData(f), "SyncDir": durable.SyncDir(dir)} {
		if !errors.Is(err, syscall.EIO) {
			t.Errorf("%s returned %v, want the error of the broken disk", name, err)
		}
	}
}
