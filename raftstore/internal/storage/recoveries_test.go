package storage

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestAStopHoldsUntilTheLogGrows(t *testing.T) {
	info := NodeInfo{Cluster: "c"}
	info.SetRecoveries([]Recovery{{OldCluster: "c", StoppedAt: 7}})
	before, after := info.isStoppedByRecovery(7), info.isStoppedByRecovery(8)
	assert.Equal(t, "whether the stop holds at its index", before, true)
	assert.Equal(t, "whether the stop holds after another entry", after, false)
}
