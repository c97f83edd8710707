package backend

import (
	"log/slog"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestAForgottenShuffleRegistrarIsReported(t *testing.T) {
	for enabled, want := range map[string]bool{"true": true, "false": false} {
		var log testutil.LogBuffer
		suiteWith(t, func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) }, "spark.shuffle.service.enabled", enabled)
		if log.Contains("Config.Shuffle") != want {
			t.Errorf("spark.shuffle.service.enabled=%s: %s", enabled, log.String())
		}
	}
}
