package admin

import (
	"cmp"
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestARepairKeepsUploadedFilesForTheNodeAndItsCopy(t *testing.T) {
	t.Chdir(t.TempDir())
	owner := cmp.Or(os.Geteuid(), 65534) // only root can tell whether the owner is kept
	assert.NoError(t, errors.Join(os.MkdirAll("disk/files", 0o700), os.Chown("disk", owner, -1), os.Symlink("disk", "data")))
	assert.NoError(t, errors.Join(os.WriteFile("data/votes.db", nil, 0o600), os.WriteFile("data/files/a", nil, 0o600)))
	if code, out := command(t, "cluster", "repair", "--offline", "data", "--node-id", "n1"); code != cli.ExitOK {
		t.Fatalf("got exit code %d, want 0:\n%s", code, out)
	}
	for _, path := range []string{"data/files/a", "data/set-aside-1/files", "data/set-aside-1/files/a", "data/set-aside-1/votes.db"} {
		if st, err := os.Stat(path); err != nil || st.Sys().(*syscall.Stat_t).Uid != uint32(owner) {
			t.Errorf("%s: got %+v, %v, want it owned by %d", path, st, err, owner)
		}
	}
}
