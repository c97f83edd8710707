package scheduler

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesossize"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

func TestCallsAreLimitedInBytes(t *testing.T) {
	m := startMaster(t)
	d, stream := subscribed(t, m, nil)
	var (
		ids   []string
		tasks []Task
	)
	for i := range 5000 {
		id := fmt.Sprint(i, strings.Repeat("x", 1000))
		ids, tasks = append(ids, id), append(tasks, Task{TaskID: id})
	}
	stream.send(offersEvent(ids...))
	expect[EventOffers](d)
	assert.NoError(t, d.Decline(bg, ids, 0))
	assert.NoError(t, d.DeclineInverse(bg, ids, 0))
	assert.NoError(t, d.AcceptInverse(bg, ids, 0))
	assert.NoError(t, d.Reconcile(bg, tasks))
	err := d.Message(bg, "a", "e", make([]byte, mesossize.MaxCall))
	assert.ErrorIs(t, "a message that is too large", err, mesosutil.ErrCallRejected)
	assert.ErrorContains(t, err, "too large")
	items := 0
	for _, seen := range m.seen() {
		c := seen.call
		if c.Size() > mesossize.MaxBatch {
			t.Errorf("%s has %d bytes", c.Type, c.Size())
		}
		items += len(c.GetDecline().GetOfferIDs()) + len(c.GetReconcile().GetTasks()) +
			len(c.GetAcceptInverseOffers().GetInverseOfferIDs()) + len(c.GetDeclineInverseOffers().GetInverseOfferIDs())
	}
	if items != 4*len(ids) {
		t.Errorf("%d of %d items have arrived", items, 4*len(ids))
	}
}
