package refusal

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheMessagesOfReleasedNodesAreRecognized(t *testing.T) {
	for message, kind := range map[string]Kind{
		"a node of the cluster is too old for run names; upgrade all nodes first":                NeedsUpgrade,
		"the cluster is held at a command set that is too old for run names":                     NeedsUpgrade,
		"Authentication is required: send a token of this server":                                NoCredentials,
		"try again shortly, or use ?consistency=stale to read what this node has.":               NoLeader,
		"a file has 2 GiB, and spark.mesos.dispatcher.upload.maxFileSize allows 1 GiB":           FileTooLarge,
		"There is nothing at this path. GET /v1/openapi.json lists all paths.":                   UnknownPath,
		"Malformed request: unknown parameter 'stuck'":                                           UnknownParameter,
		"No application has this id.":                                                            UnknownApp,
		`raftstore: no such member: "n4"`:                                                        UnknownMember,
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
	assert.Equal(t, "the message with another code", NeedsUpgrade.Matches("other", "a node of the cluster is too old"), false)
	assert.Equal(t, "another message without a code", NeedsUpgrade.Matches("", "the node is too old for this request"), false)
}
