package apphost

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

const checkpointKey = "spark.mesos.executor.checkpoint"

func TestCoarseGrainedApplicationsCheckpointUnlessTheyOptOut(t *testing.T) {
	f := newFixture(t, func(c *Config) { c.TaskExecutor = []byte("jar") })
	f.log.Clocked.Store(true)
	defer f.lead()()
	for id, props := range map[string][]string{"default": nil, "off": {checkpointKey, "false"}, "fine": {"spark.mesos.coarse", "false"}} {
		a := app(id, props...)
		f.register(a)
		f.in(id, api.AppRunning)
		f.mu.Lock()
		if got, want := f.mesos[a.Name].Framework.Checkpoint, id == "default"; got != want {
			t.Errorf("%s: Checkpoint = %t, want %t", id, got, want)
		}
		f.mu.Unlock()
	}
}

func TestCheckpointingIsRefusedWhereItCannotWork(t *testing.T) {
	f := newFixture(t, func(c *Config) { c.TaskExecutor = []byte("jar") })
	_, _, err := f.Register(t.Context(), app("a", checkpointKey, "true", "spark.mesos.coarse", "false"), propose.Request{})
	assert.ErrorContains(t, err, "cannot reconnect")
	f.register(app("a"))
}
