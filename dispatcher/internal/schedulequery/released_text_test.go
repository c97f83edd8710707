package schedulequery

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestAKillAtATimeLimitIsRecognizedByTheReasonThatRelease030HasStored(t *testing.T) {
	for _, reason := range []string{"it has run for its maximum time of 1h0m0s", "it has waited for its maximum time of 1h0m0s"} {
		assert.Equal(t, reason, killedAtLimit(&fsm.Driver{State: fsm.DriverKilled, Reason: reason}), true)
	}
}
