package refusal

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheMessagesOfReleasedNodesAreRecognized(t *testing.T) {
	for message, kind := range map[string]Kind{
		"a node of the cluster is too old for run names; upgrade all nodes first": NeedsUpgrade,
		"the cluster is held at a command set that is too old for run names":      NeedsUpgrade,
	} {
		assert.Equal(t, message+" is "+kind.Code, kind.Matches("", message), true)
	}
}

func TestACodeTakesPrecedenceOverTheMessage(t *testing.T) {
	assert.Equal(t, "the code with another message", NeedsUpgrade.Matches("needs_upgrade", "no"), true)
	assert.Equal(t, "the message with another code", NeedsUpgrade.Matches("other", "a node of the cluster is too old"), false)
	assert.Equal(t, "another message without a code", NeedsUpgrade.Matches("", "the node is too old for this request"), false)
}
