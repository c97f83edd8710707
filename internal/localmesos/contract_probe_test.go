package localmesos_test

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

func TestAProbeFindsOneNameAndDisturbsNoFrameworkOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{}, func(t *testing.T, m eachMesos, f *framework) {
		alias := strings.Replace(m.addr, "127.0.0.1", "localhost", 1)
		leaders, err := scheduler.Probe(t.Context(), scheduler.Config{Master: m.addr})
		assert.NoError(t, err)
		byAlias, err := scheduler.Probe(t.Context(), scheduler.Config{Master: alias})
		assert.NoError(t, err)
		if leaders[m.addr] == "" || byAlias[alias] != leaders[m.addr] {
			t.Errorf("the master calls itself %q and %q, want one name", leaders, byAlias)
		}
		f.run(shell("t", forever))
	})
}
