package backend

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheStopReasonThatReleasesHaveStoredForALauncherIsRecognized(t *testing.T) {
	assert.Equal(t, "the state", launcherState(&fsm.App{Stopped: true, StopReason: "the launcher asked for it"}), LauncherKilled)
}
