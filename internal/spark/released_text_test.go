package spark

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheWarningOfATaskThatAReleaseHasLaunchedIsRecognized(t *testing.T) {
	const warning = "User 185 of the image cannot read the files in the sandbox"
	assert.Equal(t, "the warning", UnreadableSandbox(warning+"\n", "Permission denied"), warning)
}
