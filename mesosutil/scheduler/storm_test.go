package scheduler

import (
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// While the master is cut off, silenced and failed over at random and many
// goroutines make calls, events stay in order, every failed call returns the
// right error, and the framework keeps its id.
func TestClientKeepsItsGuaranteesUnderRepeatedFaults(t *testing.T) {
	const rounds = 60
	m := localmesos.ForTest(t, localmesos.Options{HeartbeatInterval: 20 * time.Millisecond, Agents: 2})
	d := onMesos(t, m.Addr(), "", func(c *Config) { c.CallTimeout = time.Second })
	first := expect[EventSubscribed](d)
	var subscriptions, offers atomic.Int64
	stop := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() { watchOrder(t, d, first.FrameworkID, stop, &subscriptions, &offers) })
	for range 3 {
		wg.Go(func() { callAround(t, d, stop) })
	}
	for range rounds {
		before := subscriptions.Load()
		switch rand.N(3) {
		case 0:
			m.CutStreams()
		case 1:
			m.Silence(true)
			testutil.WaitUntil(t, "the client notices the silence", func() bool { return subscriptions.Load() > before || !d.Status().Subscribed })
			m.Silence(false)
		case 2:
			assert.NoError(t, m.FailoverMaster(t.Context()))
		}
		testutil.WaitUntil(t, "the driver is back", func() bool { return subscriptions.Load() > before })
	}
	// Offers arrive again: none were lost in the storm.
	before := offers.Load()
	testutil.WaitUntil(t, "new offers", func() bool { _ = d.Revive(bg); return offers.Load() > before })
	close(stop)
	wg.Wait()
}

func watchOrder(t *testing.T, d *running, id string, stop <-chan struct{}, subscriptions, offers *atomic.Int64) {
	open := true
	for {
		var ev Event
		select {
		case ev = <-d.Events():
		case <-stop:
			return
		}
		switch ev := ev.(type) {
		case EventSubscribed:
			if open {
				t.Errorf("got %+v while subscribed, want a disconnection first", ev)
			}
			if ev.FrameworkID != id {
				t.Errorf("the framework's ID: got %s, want %s", ev.FrameworkID, id)
			}
			if !ev.Resubscribed {
				t.Errorf("got %+v, want it marked as a resubscription", ev)
			}
			open = true
			subscriptions.Add(1)
		case EventDisconnected:
			if !open {
				t.Errorf("got %+v while not subscribed, want a subscription first", ev)
			}
			if ev.Err == nil {
				t.Errorf("got %+v, want an error in it", ev)
			}
			open = false
		case EventOffers:
			if !open {
				t.Error("offers outside of a subscription")
			}
			for i := range ev.Offers {
				checkCall(t, d.Decline(bg, []string{ev.Offers[i].ID.Value}, 0))
			}
			offers.Add(1)
		case nil:
			t.Errorf("Run ended: %v", <-d.done)
			return
		}
	}
}

func callAround(t *testing.T, d *running, stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		case <-time.After(2 * time.Millisecond):
		}
		checkCall(t, d.Revive(bg))
		checkCall(t, d.Reconcile(bg, nil))
		if err := d.Accept(bg, []string{"never-offered"}, taskNamed("n"), 0); !errors.Is(err, mesosutil.ErrStaleOffer) && !errors.Is(err, mesosutil.ErrNotSubscribed) {
			t.Errorf("an offer that never existed: %v", err)
		}
	}
}

func checkCall(t *testing.T, err error) {
	var call *mesosutil.CallError
	if err != nil && (!errors.As(err, &call) || call.Kind == nil || errors.Is(err, mesosutil.ErrCallRejected) || errors.Is(err, mesosutil.ErrUnauthorized)) {
		t.Errorf("unexpected end of a call: %v", err)
	}
}
