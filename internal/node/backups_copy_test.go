package node_test

import (
	"testing"
	"testing/synctest"

	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheSpareOfADrillSavesNoBackups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startSaving(t, 1, t.TempDir(), func(*node.Config) {})
		c.wantSaving("n1", "before the drill", true)
		assert.NoError(t, c.Leader().Inside().Service().Retire(t.Context(), dispatcher.Retirement{}))
		c.wantSaving("n1", "during the drill", false)
	})
}
