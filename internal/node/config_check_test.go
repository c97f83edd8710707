package node_test

import (
	"cmp"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

const driverDefault = "spark.mesos.dispatcher.driverDefault."

func TestDriverDefaultsThatCannotWorkAreLogged(t *testing.T) {
	for key, c := range map[string]struct{ value, want string }{
		"spark.driver.memory":                           {"2g", "in each submission"},
		"spark.mesos.driver.constraints":                {"rack:a", "in each submission"},
		"spark.mesos.executor.home":                     {"/opt/spark", "in each submission"},
		"spark.mesos.driverEnv.TZ":                      {"UTC", "in each submission"},
		"spark.mesos.dispatcher.driver.killGracePeriod": {"5s", "without the prefix"},
	} {
		cfg := single(t)
		cfg.Spark = sparkconf.New(map[string]string{driverDefault + key: c.value})
		var log testutil.LogBuffer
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
		driverDefault + "spark.mesos.executor.docker.image": "spark", "spark.mesos.dispatcher.app.queue": "nightly",
	})
	start(t, cfg)
}

func TestUnknownNamesAndInvalidDefaultsAreRefused(t *testing.T) {
	const dispatcher = "spark.mesos.dispatcher."
	mistakes := map[string]struct{ value, want string }{
		dispatcher + "taskuser":                          {"nobody", "did you mean " + dispatcher + "taskUser?"},
		"spark.mesos.dispacher.fairShares":               {"true", "did you mean " + dispatcher + "fairShares?"},
		dispatcher + "somethingElse":                     {"1", "unknown property"},
		dispatcher + "driverProperty.spark.a":            {"1", "the prefix is " + driverDefault},
		driverDefault + dispatcher + "driver.maxRuntime": {"1h", "did you mean"},
		driverDefault + dispatcher + "driver.maxRunTime": {"400d", "up to a year"},
		driverDefault + dispatcher + "queue":             {"nightly", "not declared"},
		driverDefault + "spark.mesos.constraints":        {"rack=r1", "constraint"},
		dispatcher + "app.queue":                         {"elt", "not declared"},
	}
	properties := map[string]string{dispatcher + "queue.etl": "1"}
	for key, m := range mistakes {
		properties[key] = m.value
	}
	cfg := single(t)
	cfg.Spark = sparkconf.New(properties)
	_, err := node.Start(t.Context(), cfg)
	lines := strings.Split(fmt.Sprint(err), "\n")
	assert.Equal(t, fmt.Sprint("the number of mistakes in ", lines), len(lines), len(mistakes))
	for _, line := range lines {
		key, _, _ := strings.Cut(line, ": ")
		assert.Contains(t, line, cmp.Or(mistakes[key].want, "a known mistake"))
	}
}
