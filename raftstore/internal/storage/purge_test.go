package storage

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// raft-wal forgets a segment that it has failed to delete.
func TestAFailedDeletionOfASegmentIsRemembered(t *testing.T) {
	dir, files := t.TempDir(), new(walFiles)
	assert.NoError(t, os.MkdirAll(filepath.Join(dir, "stuck.wal", "so that it cannot be removed"), 0o700))
	assert.ErrorContains(t, files.Delete(dir, "stuck.wal"), "not empty")
	assert.NoError(t, files.retryDeletions())
	assert.Equal(t, "the files", len(assert.Must(os.ReadDir(dir))), 0)
}
