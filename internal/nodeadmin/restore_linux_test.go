package nodeadmin

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/diskfault"
)

func TestARestoreFromAFullDiskKeepsTheStateElsewhere(t *testing.T) {
	dir := diskfault.SmallDisk(t)
	if dir == "" {
		return
	}
	t.Chdir(t.TempDir())
	path, f := filepath.Join(dir, "b"), Files{Notes: io.Discard}
	assert.NoError(t, f.Save(path, writing(archiveAt("A", 1, 0))))
	if err := os.WriteFile(filepath.Join(dir, "ballast"), make([]byte, 8<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("the disk is not full: %v", err)
	}
	b, err := f.Open(path, f.Verify)
	assert.NoError(t, err)
	defer b.Close()
	present := archiveAt("A", 9, 0)
	assert.NoError(t, restoring(present, func() error { return nil }).Restore(t.Context(), b, false))
	if got, left := contents("."), len(contents(dir)); !slices.Equal(got, []string{present}) || left != 2 {
		t.Errorf("got %q here and %d files on the full disk, want the state and 2", got, left)
	}
}
