package localmesos_test

import (
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworklist"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/operator"
)

func TestTheMasterListsTheLabelsOfTheLatestSubscriptionOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{}, func(t *testing.T, m eachMesos, f *framework) {
		wantListed := func(label string, connected bool) {
			t.Helper()
			var reply frameworklist.Reply
			must(t, new(operator.Client).Call(t.Context(), "http://"+m.addr+"/api/v1", []byte(frameworklist.Call), &reply))
			if got := reply.ByID()[f.id]; got.Label("owner") != label || got.Connected != connected || got.Info.User != f.info.User {
				t.Errorf("the master lists %+v, want the label %q and connected=%v", got, label, connected)
			}
		}
		f.info.Labels = &mesos.Labels{Labels: []mesos.Label{{Key: "owner", Value: new("A")}}}
		f = f.successor()
		wantListed("A", true)
		f.disconnect()
		wantListed("A", false)
		f.info.Labels = nil
		f = f.successor()
		wantListed("", true)
	})
}
