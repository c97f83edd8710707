package localmesos_test

import (
	"context"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheMasterListsTheLabelsOfTheLatestSubscriptionOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{}, func(t *testing.T, m eachMesos, f *framework) {
		wantListed := func(label string, connected bool) {
			t.Helper()
			master := mesosapi.Master{URL: "http://" + m.addr}
			master.Call = func(ctx context.Context, master, path string, body []byte, into any) error {
				return new(mesosapi.Client).Call(ctx, master+path, body, into)
			}
			for _, source := range []mesosapi.FrameworkSource{master.FromList, master.FromDetails} {
				got, err := source(t.Context(), f.id)
				assert.NoError(t, err)
				if got.Label("owner") != label || got.Connected != connected || got.User != f.info.User || got.Recovered {
					t.Errorf("the master lists %+v, want the label %q and connected=%v", got, label, connected)
				}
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
