package node_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/logbuffer"
)

const driverDefault = "spark.mesos.dispatcher.driverDefault."

func TestDriverDefaultsThatCannotWorkAreLogged(t *testing.T) {
	for key, c := range map[string]struct{ value, want string }{
		"spark.mesos.dispatcher.driver.maxRunTime":      {"400d", "up to a year"},
		"spark.mesos.dispatcher.queue":                  {"nightly", "not declared"},
		"spark.driver.memory":                           {"2g", "in each submission"},
		"spark.mesos.driver.constraints":                {"rack:a", "in each submission"},
		"spark.mesos.executor.home":                     {"/opt/spark", "in each submission"},
		"spark.mesos.driverEnv.TZ":                      {"UTC", "in each submission"},
		"spark.mesos.dispatcher.driver.killGracePeriod": {"5s", "without the prefix"},
	} {
		cfg := single(t)
		cfg.Spark = sparkconf.New(map[string]string{driverDefault + key: c.value})
		var log logbuffer.Buffer
		cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		start(t, cfg)
		if text := log.String(); !strings.Contains(text, driverDefault+key) || !strings.Contains(text, c.want) {
			t.Errorf("%s: got %s, want it to contain %q and %q", key, text, driverDefault+key, c.want)
		}
	}
}

func TestDriverDefaultsWithAnEffectAreAccepted(t *testing.T) {
	cfg := single(t)
	cfg.Spark = sparkconf.New(map[string]string{
		"spark.mesos.dispatcher.queue.nightly": "1", driverDefault + "spark.mesos.dispatcher.queue": "nightly",
		driverDefault + "spark.mesos.dispatcher.driver.maxRunTime": "1h", driverDefault + "spark.cores.max": "4",
		driverDefault + "spark.mesos.executor.docker.image": "spark",
	})
	start(t, cfg)
}

func TestAnUndeclaredDefaultQueueOfApplicationsIsLogged(t *testing.T) {
	for queue, want := range map[string]bool{"elt": true, "etl": false, "default": false, "": false} {
		cfg := single(t)
		cfg.Backends = true
		cfg.Spark = sparkconf.New(map[string]string{"spark.mesos.dispatcher.queue.etl": "1", "spark.mesos.dispatcher.app.queue": queue})
		var log logbuffer.Buffer
		cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		start(t, cfg)
		if text := log.String(); strings.Contains(text, "spark.mesos.dispatcher.app.queue") != want {
			t.Errorf("%q: got %s, want a warning about the property: %t", queue, text, want)
		}
	}
}
