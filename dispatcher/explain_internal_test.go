package dispatcher

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/statefixture"
)

func TestAReplacementDoesNotRevealTheNameOfAPrivateDriver(t *testing.T) {
	for queue, identifies := range map[string]bool{"finance": true, "open": false} {
		n := statefixture.New()
		n.SetQuota(&fsm.Quota{Queue: "finance", AllowedUsers: []string{"ann"}, Private: true})
		old := n.Apply(fsm.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "d-", Name: "job", User: "ann", Queue: "finance"}).DriverId
		n.Launch(old, fsm.TaskRunning)
		r := n.Apply(fsm.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "d-", Name: "job", User: "ann", Queue: queue, Replace: true})
		d, _ := n.State.Driver(r.DriverId)
		want := "it replaces a driver in a private queue, which has not ended yet"
		if identifies {
			want = "it replaces " + old + ", which has not ended yet"
		}
		assert.Equal(t, "the reason in queue "+queue, explainReplacing(n.State.View(), d), want)
	}
}
