package localmesos_test

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

func TestAProbeFindsOneNameAndDisturbsNoFrameworkOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{}, func(t *testing.T, m eachMesos, f *framework) {
		byAddress, err := scheduler.Probe(t.Context(), scheduler.Config{Master: m.addr})
		must(t, err)
		byName, err := scheduler.Probe(t.Context(), scheduler.Config{Master: strings.Replace(m.addr, "127.0.0.1", "localhost", 1)})
		must(t, err)
		if byAddress == "" || byName != byAddress {
			t.Errorf("the master calls itself %q and %q, want one name", byAddress, byName)
		}
		f.run(shell("t", forever))
	})
}
