package apphost

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheReasonsThatReleasesHaveStoredAreRecognized(t *testing.T) {
	assert.Equal(t, "expired", isExpired(&fsm.App{StopReason: "its driver was not heard of for 1m0s"}), true)
	assert.Equal(t, "the reason while the driver is away", api.DriverAway, "its driver is away")
}
