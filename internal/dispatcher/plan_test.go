package dispatcher_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// withQueue returns a stage with many waiting drivers.
func withQueue(t *testing.T, drivers int) (*stage, *fake.Mesos) {
	s := newStage(t, func(c *dispatcher.Config) {
		c.Policy = fsm.DefaultPolicy()
		c.Policy.MaxDrivers = 10_000
	})
	m := s.subscribed()
	for range drivers {
		s.submit(map[string]string{"spark.driver.cores": "0.1"})
	}
	return s, m
}

// rooms returns offers from the given number of agents, each with room for the
// given number of drivers.
func rooms(agents int, drivers float64) scheduler.EventOffers {
	var out scheduler.EventOffers
	for i := range agents {
		out.Offers = append(out.Offers, offer(fmt.Sprintf("o%d", i), fmt.Sprintf("agent%d", i), scalars(drivers*0.1, 1e6)...))
	}
	return out
}

// handedOut waits until all earlier events have been handled.
func handedOut(m *fake.Mesos) {
	for range 2 { // when the second one is taken, everything before it has been handled
		m.Stream <- scheduler.EventFailure{ExecutorID: "x"}
		for len(m.Stream) > 0 {
			time.Sleep(time.Millisecond)
		}
	}
}

// during calls f before the first ACCEPT returns.
func during(s *stage, f func()) {
	first := true
	s.onCall(func(c fake.Call) error {
		if c.Name == "ACCEPT" && first {
			first = false
			f()
		}
		return nil
	})
}

// A plan is one decision but takes several log entries. Each agent still gets a
// single ACCEPT with all of its drivers, since the rest of an accepted offer
// returns only later.
func TestALargePlanIsCommittedInSeveralLogEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, m := withQueue(t, 900)
		m.Stream <- rooms(9, 100)
		for range 9 {
			c := s.want(m, "ACCEPT")
			assert.Equal(t, "the tasks on an offer", len(c.IDs), 100)
			if c.Refuse == 0 {
				t.Error("how long the rest of the offer is refused: got 0, want some time")
			}
		}
		if c := s.state.Counts(); c.Waiting != 0 || c.Active != 900 {
			t.Errorf("%d drivers are waiting and %d active, want 0 and 900", c.Waiting, c.Active)
		}
	})
}

// Statuses and kills are handled between two entries, so an entry has few drivers if they are large.
func TestLargeDriversAreLaunchedInSmallParts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, m := withQueue(t, 0)
		for range 10 {
			s.submit(map[string]string{"spark.driver.cores": "0.1", "spark.job.query": strings.Repeat("x", 50<<10)})
		}
		during(s, func() {
			if c := s.state.Counts(); c.Active != 2 {
				t.Errorf("the first entry launched %d drivers, want 2", c.Active)
			}
		})
		m.Stream <- rooms(10, 1)
		for range 10 {
			s.want(m, "ACCEPT")
		}
	})
}

func TestAnOfferRescindedDuringAPlanIsNotUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, m := withQueue(t, 900)
		revived := len(m.Calls("REVIVE"))
		during(s, func() {
			m.Stream <- scheduler.EventRescind{OfferID: "o7"}
		})
		m.Stream <- rooms(9, 100)
		for range 8 {
			if c := s.want(m, "ACCEPT"); slices.Contains(c.Offers, "o7") {
				t.Error("a rescinded offer was used")
			}
		}
		testutil.WaitUntil(s.t, "the drivers of that offer to wait", func() bool { return s.state.Counts().Waiting == 100 })
		testutil.WaitUntil(s.t, "REVIVE", func() bool { return len(m.Calls("REVIVE")) > revived })
		m.Offer(offer("again", "agent7", scalars(10, 1e6)...))
		if c := s.want(m, "ACCEPT"); len(c.IDs) != 100 {
			t.Errorf("launched %d tasks, want 100", len(c.IDs))
		}
	})
}

// If the subscription ends, the rest of the plan launches nothing, so nothing has
// to be undone.
func TestALostSubscriptionAbandonsTheRestOfThePlan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, m := withQueue(t, 900)
		during(s, func() {
			m.Stream <- scheduler.EventDisconnected{Err: fmt.Errorf("gone")}
		})
		m.Stream <- rooms(9, 100)
		testutil.WaitUntil(s.t, "the framework to be disconnected", func() bool { return s.state.Framework().State == fsm.FrameworkDisconnected })
		m.Subscribe()
		s.want(m, "RECONCILE")
		if c := s.state.Counts(); c.Active != 200 || c.Waiting != 700 { // one log entry
			t.Errorf("%d drivers are waiting and %d active, want 700 and 200", c.Waiting, c.Active)
		}
		again := rooms(7, 100)
		for i := range again.Offers {
			again.Offers[i].ID.Value += "-again" // Mesos never reuses an id
		}
		m.Stream <- again
		testutil.WaitUntil(s.t, "all to be launched", func() bool { return s.state.Counts().Waiting == 0 })
	})
}

func TestOfferThatComesWhileThePlanIsCarriedOutIsAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, m := withQueue(t, 300)
		during(s, func() {
			m.Offer(offer("late", "another", scalars(10, 1e6)...))
		})
		m.Stream <- rooms(2, 100)
		for range 2 {
			s.want(m, "ACCEPT")
		}
		c := s.want(m, "ACCEPT")
		assert.Equal(t, "the tasks on the late offer", len(c.IDs), 100)
		assert.Elements(t, "the accepted offers", c.Offers, []string{"late"})
	})
}

// While agents are held and there are no other offers, the queue, which may be
// long, isn't searched for every event. When a hold's driver ends, it is.
func TestHeldAgentIsFreeWhenItsDriverIsKilled(t *testing.T) {
	onStage(t, func(c *dispatcher.Config) { c.HoldAfter, c.HoldFor = time.Millisecond, time.Hour }, func(t *testing.T, s *stage, m *fake.Mesos) {
		large := s.submit(map[string]string{"spark.driver.cores": "5"}) // 4 are free, and another 2 will be
		s.launch(m, map[string]string{"spark.driver.cores": "2"})
		time.Sleep(2 * time.Second) // longer than HoldAfter
		offers(m, "held")
		handedOut(m)
		small := s.submit(nil)
		s.quiet(m, "ACCEPT", "DECLINE") // the agent is held, but not for this one
		s.kill(large)
		if c := s.want(m, "ACCEPT"); c.IDs[0] != small || c.Offers[0] != "held" {
			t.Errorf(`launched %q on the offers %q, want %s on "held"`, c.IDs, c.Offers, small)
		}
	})
}
