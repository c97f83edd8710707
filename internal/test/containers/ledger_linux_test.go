package containers

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

const ledgerURL = "http://127.0.0.1:8301"

// Somebody builds the ledger's image, makes a deposit, and replaces the container.
func TestRealContainersOfTheLedgerKeepADeposit(t *testing.T) {
	withDocker(t, func(root, dir string) {
		buildStatic(t, root, "./examples/library/ledger", filepath.Join(dir, "ledger"), "GOWORK="+filepath.Join(root, "tools/examples.work"))
		run(t, "cp", filepath.Join(root, "examples/library/ledger/Dockerfile"), dir)
	}, func() {
		t.Setenv("DOCKER_BUILDKIT", "1")
		run(t, "docker", "build", "-t", "ledger:1", ".")
		const token = "the-token-of-a-shop"
		assert.NoError(t, os.WriteFile("clients", []byte("shop:"+token+"\n"), 0o644)) //nolint:gosec // the container has another user
		curl := func(args ...string) string {
			return run(t, "curl", append([]string{"-sS", "--fail-with-body", "--oauth2-bearer", token}, args...)...)
		}
		startLedger(t)
		curl("-H", "Idempotency-Key: 1", "-d", `{"Account": "alice", "Cents": 700}`, ledgerURL+"/deposits")

		stopAndRemove(t, "ledger")
		startLedger(t)
		var account struct{ Available int }
		assert.NoError(t, json.Unmarshal([]byte(curl(ledgerURL+"/accounts/alice")), &account))
		assert.Equal(t, "the balance", account.Available, 700)
	})
}

// startLedger starts a cluster of one node, and waits until it is ready. The container has the restrictions that the
// manifest for Kubernetes gives it, and no init process either.
func startLedger(t *testing.T) {
	t.Helper()
	run(t, "docker", "run", "--detach", "--name=ledger", "--network=host", "--volume=ledger-data:/var/lib/ledger",
		"--read-only", "--cap-drop=ALL", "--security-opt=no-new-privileges",
		"--volume="+assert.Must(filepath.Abs("clients"))+":/etc/ledger/clients:ro",
		"ledger:1", "-client-token-file=/etc/ledger/clients", "-node-id=n1", "-data-dir=/var/lib/ledger/data", "-peers=n1=127.0.0.1:7301")
	testutil.WaitUntil(t, "the ledger to be ready", func() bool {
		requireRunning(t, "ledger")
		return fixture.Run(t.Context(), "curl", "--fail", ledgerURL+"/readyz") == nil
	})
}
