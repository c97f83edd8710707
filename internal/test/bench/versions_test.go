package bench_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
)

// versionsLabel precedes the list of other programs and libraries in the line beneath a table.
const versionsLabel = " Versions: "

// raftVersions names the libraries of bare raft and plain raft, which are compiled into this test.
func raftVersions(t *testing.T) []string {
	list := exec.Command("go", "list", "-m", "-f", "{{.Version}}", "github.com/hashicorp/raft", "github.com/hashicorp/raft-wal")
	out, err := list.Output()
	assert.NoError(t, err)
	versions := strings.Fields(string(out))
	return []string{"hashicorp/raft " + strings.TrimPrefix(versions[0], "v"), "raft-wal " + strings.TrimPrefix(versions[1], "v")}
}

func etcdVersion(t *testing.T, url string) string {
	status, err := askEtcd(url)
	assert.NoError(t, err)
	return "etcd " + status.Version
}

func mesosVersion(t *testing.T, mesos *realmesos.Mesos) string {
	var master struct{ Version string }
	assert.NoError(t, ask(mesos.URL()+"/version", &master))
	return "Mesos " + master.Version
}
