package devcluster_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
)

// A second cluster fails to start in the directory of a running one, whose clients still need dev.json.
func TestAFailedStartKeepsTheAddressesOfAnotherCluster(t *testing.T) {
	dir := t.TempDir()
	info := filepath.Join(dir, "dev.json")
	if err := os.WriteFile(info, []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := devcluster.Start(t.Context(), devcluster.Options{Binary: "false", DataDir: dir}); err == nil {
		t.Fatal("the cluster has started")
	}
	if _, err := os.Stat(info); err != nil {
		t.Error(err)
	}
}
