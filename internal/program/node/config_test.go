package node

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

func TestInvalidPreemptionDelaysAreRefused(t *testing.T) {
	for key, value := range map[string]string{sparkconf.PreemptAfter.Name: "-1s", sparkconf.PreemptGrace.Name: "31s"} {
		cfg := Config{Spark: sparkconf.View(map[string]string{key: value})}
		if _, _, err := cfg.preemptionDelays(); err == nil || !strings.Contains(err.Error(), key) {
			t.Errorf("%s=%s: error = %v, want one that names the property", key, value, err)
		}
	}
}
