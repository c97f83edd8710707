package launch_test

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheLastLineOfATaskThatAReleaseHasLaunchedIsRecognized(t *testing.T) {
	const stderr = "Spark was not started, because the agent could not download the plug-in. " +
		"Check that it finds Java and reaches the nodes, or set spark.mesos.dispatcher.pluginUri.\n"
	assert.Equal(t, "failed", launch.DownloadHasFailed(stderr), true)
}
