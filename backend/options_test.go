package backend

import (
	"errors"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

const checkpointKey = "spark.mesos.executor.checkpoint"

func TestOnlyCoarseGrainedApplicationsCheckpointByDefault(t *testing.T) {
	for _, c := range []struct {
		conf         string
		coarse, fine bool
	}{{"", true, false}, {checkpointKey + "=true", true, true}, {checkpointKey + "=false", false, false}} {
		for m, want := range map[mode]bool{coarseGrained: c.coarse, fineGrained: c.fine} {
			s, err := parseSettings(Context{AppName: "a", SparkHome: "/spark", Conf: props(pairs(c.conf)...)}, m)
			if err != nil {
				t.Fatal(err)
			}
			if got := s.Framework.Checkpoint; got != want {
				t.Errorf("mode %d with %q: Checkpoint = %t, want %t", m, c.conf, got, want)
			}
		}
	}
	_, err := ParseSettings(Context{AppName: "a", SparkHome: "/spark", Conf: props(checkpointKey, "maybe")})
	if wrong := new(InvalidError); !errors.As(err, &wrong) || wrong.Key != checkpointKey {
		t.Errorf("got %v, want an error about %s", err, checkpointKey)
	}
}

func TestALaterLeaderKeepsTheRecordedCheckpointChoice(t *testing.T) {
	for first, later := range map[string]string{"true": "false", "false": "true"} {
		s := suiteWith(t, func(c *Config) { c.Log.(*fake.Log).Clocked.Store(true) }, checkpointKey, first)
		s.Close()
		next := suiteWith(t, func(c *Config) { c.State, c.Log = s.cfg.State, s.cfg.Log }, checkpointKey, later)
		testutil.WaitUntil(t, "a subscription", func() bool { return next.Status().Subscribed })
		assert.Equal(t, "Checkpoint", next.mesos.Framework.Checkpoint, first == "true")
	}
}
