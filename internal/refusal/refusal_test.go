package refusal

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheMessagesOfTheStateMachineAreRecognized(t *testing.T) {
	for message, kind := range map[string]Kind{
		"Already reached maximum submission size":                                                QueueFull,
		"Already reached maximum submission size: the pause of queue 'etl' holds back 2 drivers": HeldBack,
		"Scheduler is not ready to take requests":                                                NotReady,
		"no token has the name 'ci'":                                                             UnknownToken,
	} {
		assert.Equal(t, message+" is "+kind.Code, kind.Matches("", message), true)
	}
}

func TestACodeTakesPrecedenceOverTheMessage(t *testing.T) {
	assert.Equal(t, "the code with another message", NeedsUpgrade.Matches("needs_upgrade", "no"), true)
	assert.Equal(t, "the message with another code", NotReady.Matches("other", "Scheduler is not ready"), false)
	assert.Equal(t, "another message without a code", NeedsUpgrade.Matches("", "the node is too old for this request"), false)
}
