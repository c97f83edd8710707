package servers

import (
	"os"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheShuffleServiceAnnouncesNoMetricsIfTheyAreDisabled(t *testing.T) {
	runAsDaemon(t, os.Stderr)
	t.Parallel()
	out, err := daemon(t, "shuffle-service", "--ready-file", "ready", "--webui-port", "-1").Output()
	assert.NoError(t, err)
	assert.Contains(t, string(out), "shuffle service at 127.0.0.1:", "\nready\n")
	assert.NotContains(t, string(out), "metrics")
}
