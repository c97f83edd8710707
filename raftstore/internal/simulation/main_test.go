package simulation

import (
	"log/slog"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestMain(m *testing.M) {
	slog.SetDefault(slog.New(slog.DiscardHandler)) // RecoverPeers logs there
	m.Run()
}

func TestSimulation(t *testing.T) {
	sim.RunSeeds(t, testutil.Sample(1, 8), testutil.Sample(4, 8), withAnySettings)
}
