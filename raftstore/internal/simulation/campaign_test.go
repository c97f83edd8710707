package simulation

import (
	"log/slog"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
)

func TestMain(m *testing.M) {
	slog.SetDefault(slog.New(slog.DiscardHandler)) // RecoverPeers logs there
	m.Run()
}

func TestSimulation(t *testing.T) { sim.Campaigns(t, 8, withAnySettings) }
