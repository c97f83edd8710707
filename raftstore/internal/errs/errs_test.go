package errs

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheTextsThatReleasedNodesSendWithoutACodeAreUnchanged(t *testing.T) {
	assert.Equal(t, "CannotWritePrefix", CannotWritePrefix, "it cannot write its log: ")
	const notYetFollowing = "this node does not follow the leader yet; the next log message makes it"
	assert.Equal(t, "ErrNotYetFollowing", ErrNotYetFollowing.Error(), notYetFollowing)
}
