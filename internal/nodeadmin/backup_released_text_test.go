package nodeadmin

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheProblemThatReleasedNodesAnnounceBeforeARestoreIsRecognized(t *testing.T) {
	const problem = "it cannot save a backup in /backups: this cluster is empty, and the directory has backups of another; " +
		"backups begin after a restore or the first use"
	assert.Equal(t, "awaits a restore", AwaitsRestore(problem), true)
}
