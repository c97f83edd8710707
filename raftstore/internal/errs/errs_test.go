package errs

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheTextsThatReleasedNodesSendWithoutACodeAreUnchanged(t *testing.T) {
	assert.Equal(t, "CannotWritePrefix", CannotWritePrefix, "it cannot write its log: ")
	for err, released := range map[error]string{
		ErrWrongCluster:    "raftstore: another cluster",
		ErrWrongNode:       "raftstore: belongs to another node",
		ErrUntrusted:       "raftstore: peer not trusted",
		ErrRemoved:         "raftstore: removed from the cluster",
		ErrNotYetFollowing: "this node does not follow the leader yet; the next log message makes it",
	} {
		assert.Equal(t, "the text of an error", err.Error(), released)
	}
}
