package node_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/diskfault"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestAutomaticBackupsLeaveTheLogItsDiskSpace(t *testing.T) {
	disk := diskfault.SmallDisk(t)
	if disk == "" {
		return
	}
	assert.NoError(t, os.WriteFile(filepath.Join(disk, "ballast"), make([]byte, 6<<20), 0o600))
	synctest.Test(t, func(t *testing.T) {
		startSaving(t, 1, filepath.Join(disk, "backups"), func(cfg *node.Config) {
			cfg.DataDir, cfg.LogStore = filepath.Join(disk, "data"), raftstore.Bolt
		}).awaitWarning(0, "for the log")
	})
}
