package containers

import (
	"encoding/json"
	"path/filepath"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/wait"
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
		startLedger(t)
		run(t, "curl", "-sS", "--fail-with-body", "-H", "Idempotency-Key: 1", "-d", `{"Account": "alice", "Cents": 700}`, ledgerURL+"/deposits")

		stopAndRemove(t, "ledger")
		startLedger(t)
		var account struct{ Available int }
		assert.NoError(t, json.Unmarshal([]byte(run(t, "curl", "-sS", "--fail-with-body", ledgerURL+"/accounts/alice")), &account))
		assert.Equal(t, "the balance", account.Available, 700)
	})
}

// startLedger starts a cluster of one node, and waits until it is ready. The container has the restrictions that the
// manifest for Kubernetes gives it, and no init process either.
func startLedger(t *testing.T) {
	t.Helper()
	run(t, "docker", "run", "--detach", "--name=ledger", "--network=host", "--volume=ledger-data:/var/lib/ledger",
		"--read-only", "--cap-drop=ALL", "--security-opt=no-new-privileges",
		"ledger:1", "-node-id=n1", "-data-dir=/var/lib/ledger/data", "-peers=n1=127.0.0.1:7301")
	wait.Until(t, "the ledger to be ready", func() bool {
		requireRunning(t, "ledger")
		return fixture.Run(t.Context(), "curl", "--fail", ledgerURL+"/readyz") == nil
	})
}
