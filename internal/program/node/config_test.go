package node

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestInvalidPreemptionDelaysAreRefused(t *testing.T) {
	for key, value := range map[string]string{sparkconf.PreemptAfter.Name: "-1s", sparkconf.PreemptGrace.Name: "31s"} {
		cfg := Config{Spark: sparkconf.View(map[string]string{key: value})}
		if _, _, err := cfg.preemptionDelays(); err == nil || !strings.Contains(err.Error(), key) {
			t.Errorf("%s=%s: error = %v, want one that names the property", key, value, err)
		}
	}
}

func TestNodesCompareTheSettingsThatMustBeEqual(t *testing.T) {
	for key, shared := range map[string]bool{
		sparkconf.ExecutorURI.Name: true, sparkconf.Role.Name: true, "spark.redaction.regex": true,
		sparkconf.MesosSecret.Name: false, sparkconf.DispatcherWebUIURL.Name: false, "spark.app.name": false,
	} {
		cfg := Config{Spark: sparkconf.View(map[string]string{key: "x"})}
		assert.Equal(t, key+" is compared", cfg.sharedSettings()[key] == "x", shared)
	}
}
