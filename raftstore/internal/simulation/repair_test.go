package simulation

import (
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
)

func TestARepairThatIsUndoneLosesNothing(t *testing.T) {
	scenario(t, "undone-repair", func(w *sim.World) {
		for _, h := range w.Hosts() {
			w.Inject("undone-repair", h, time.Second)
			w.AwaitHealthy()
		}
	})
}
