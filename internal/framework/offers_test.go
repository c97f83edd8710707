package framework_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// wanting is a policy whose demand the test sets.
type wanting struct {
	idle
	demand *framework.Demand
}

func (w wanting) Place(context.Context) (framework.Demand, error) { return *w.demand, nil }

// After a change of leader, most of a thousand frameworks need nothing from Mesos. Those that
// do must end the filters of the previous leader.
func TestOffersAreRevivedAtTheFirstDemandOfASubscription(t *testing.T) {
	demand := framework.DemandNone
	run(t, func(r *rig) {
		r.cfg.SuppressAfter = 5 * time.Second
		r.cfg.NewPolicy = func(*framework.Session) framework.Policy { return wanting{demand: &demand} }
	}, func(r *rig) {
		m := r.subscribe()
		calls := func(revived, suppressed int) {
			t.Helper()
			pass(time.Minute)
			if a, b := len(m.Calls("REVIVE")), len(m.Calls("SUPPRESS")); a != revived || b != suppressed {
				t.Errorf("REVIVE was called %d times and SUPPRESS %d times, want %d and %d", a, b, revived, suppressed)
			}
		}
		calls(0, 0)
		demand = framework.DemandNow
		r.launch(0)
		calls(1, 0)
		m.Stream <- scheduler.EventDisconnected{Err: errGone}
		m.Subscribe()
		calls(2, 0)
		demand = framework.DemandNone
		r.launch(1)
		calls(2, 1)
		m.Offer(mesos.Offer{}) // sent before Mesos read the SUPPRESS
		calls(2, 2)
	})
}

// wantingAfterAnOffer is a policy that has no demand, except in its first step and from its first offer on. It cannot use that offer.
type wantingAfterAnOffer struct {
	idle
	session *framework.Session
	began   bool
}

func (w *wantingAfterAnOffer) Place(context.Context) (framework.Demand, error) {
	if offers := w.session.Offers(); len(offers) > 0 {
		w.session.DeclineUnusable(time.Hour, framework.OfferIDs(offers)...)
		w.session.Revive()
	}
	if w.began && w.session.OffersReceived() == 0 {
		return framework.DemandNone, nil
	}
	w.began = true
	return framework.DemandNow, nil
}

func TestAnOfferThatCrossesTheSuppressionDoesNotEndIt(t *testing.T) {
	run(t, func(r *rig) {
		r.cfg.SuppressAfter = 5 * time.Second
		r.cfg.NewPolicy = func(s *framework.Session) framework.Policy { return &wantingAfterAnOffer{session: s} }
	}, func(r *rig) {
		m := r.subscribe()
		r.launch(0) // causes a step without demand
		pass(6 * time.Second)
		r.want("suppressed", r.seconds("SUPPRESS", ""), "[5]")
		m.Offer(anOffer()) // sent before Mesos read the SUPPRESS
		pass(time.Minute)
		r.want("revived", r.seconds("REVIVE", ""), "[0 6]")
	})
}

func TestDeclinedOffersAreRevivedWhenTheyBecomeUseful(t *testing.T) {
	run(t, func(r *rig) {
		r.cfg.Timing = framework.TimingWithDefaults(framework.Timing{})
		r.failUntil(2*time.Second, errGone, "REVIVE")
		r.onOffers(func(_ context.Context, s *framework.Session, ids []string) error {
			s.Decline(time.Hour, ids...)
			s.ReviveIn(20 * time.Second)
			return nil
		})
	}, func(r *rig) {
		m := r.subscribe()
		pass(10 * time.Second)
		m.Offer(anOffer())
		pass(time.Minute)
		r.want("revived", r.seconds("REVIVE", ""), "[2 30]")
	})
}

// launching sets a policy that uses its offers as a says.
func (r *rig) launching(a framework.Accept) {
	r.onOffers(func(ctx context.Context, s *framework.Session, ids []string) error {
		a.OfferIDs = ids
		return s.Launch(ctx, []framework.Accept{a})
	})
}

func taskZero() []mesos.TaskInfo { return []mesos.TaskInfo{{TaskID: mesos.TaskID{Value: "0"}}} }

func TestAnOfferWhoseIntentsWereAllRefusedIsDeclined(t *testing.T) {
	run(t, func(r *rig) { r.launching(framework.Accept{}) }, func(r *rig) {
		r.subscribe().Offer(anOffer())
		pass(time.Second)
		r.want("declined", r.seconds("DECLINE", "o"), "[0]")
	})
}

func TestTheRestOfAnOfferIsAskedForIfMoreTasksFit(t *testing.T) {
	run(t, func(r *rig) { r.launching(framework.Accept{Tasks: taskZero(), More: true}) }, func(r *rig) {
		m := r.subscribe()
		pass(5 * time.Second)
		m.Offer(anOffer())
		pass(time.Second)
		r.want("revived", r.seconds("REVIVE", ""), "[0 5]")
	})
}

func TestALaunchInDoubtIsLeftToTheNextSession(t *testing.T) {
	for name, c := range map[string]struct {
		err      error
		logFails bool
	}{
		"no response":               {&mesosutil.CallError{Kind: mesosutil.ErrCallOutcomeUnknown}, false},
		"an error of another kind":  {errGone, false},
		"its drop is not committed": {&mesosutil.CallError{Kind: mesosutil.ErrMasterGone}, true},
	} {
		run(t, func(r *rig) {
			r.launching(framework.Accept{Tasks: taskZero()})
			r.failUntil(time.Hour, c.err, "ACCEPT", r.launch(0))
		}, func(r *rig) {
			m := r.subscribe()
			if c.logFails {
				r.log.RefuseNext()
			}
			m.Offer(anOffer())
			pass(time.Second)
			if task := r.cfg.Record.Task("0"); task.State != framework.TaskLive || len(r.sessions) != 1 {
				t.Errorf("%s: %+v and %d new sessions, want a live task and one", name, task, len(r.sessions))
			}
		})
	}
}

func TestOffersAreHeldUntilTheyAreRescindedOrTheSubscriptionEnds(t *testing.T) {
	var held []string
	run(t, func(r *rig) {
		r.onOffers(func(_ context.Context, _ *framework.Session, ids []string) error {
			held = ids
			return nil
		})
	}, func(r *rig) {
		m := r.subscribe()
		offer := func(id string) { m.Offer(mesos.Offer{ID: mesos.OfferID{Value: id}}) }
		offer("a")
		offer("b")
		offer("c")
		pass(time.Second)
		assert.Elements(t, "the offers", held, []string{"a", "b", "c"})
		m.Stream <- scheduler.EventRescind{OfferID: "a"}
		m.Stream <- scheduler.EventRescind{OfferID: "c"}
		pass(time.Second)
		assert.Elements(t, "the offers that are not rescinded", held, []string{"b"})
		m.Subscribe()
		offer("d")
		pass(time.Second)
		assert.Elements(t, "the offers of the next subscription", held, []string{"d"})
	})
}

func TestEachOfferIsDeclinedOnceAndForItsOwnTime(t *testing.T) {
	run(t, func(r *rig) {
		r.onOffers(func(_ context.Context, s *framework.Session, _ []string) error {
			s.Decline(time.Minute, "o")
			s.Decline(time.Hour, "p")
			s.Decline(time.Minute, "q")
			return nil
		})
	}, func(r *rig) {
		m := r.subscribe()
		m.Offer(anOffer())
		pass(time.Minute)
		var got []string
		for _, c := range m.Calls("DECLINE") {
			got = append(got, fmt.Sprint(c.IDs, c.Refuse))
		}
		slices.Sort(got)
		assert.Elements(t, "the declines", got, []string{"[o q] 1m0s", "[p] 1h0m0s"})
	})
}

func TestOffersAreRevivedOnlyIfMesosMayWithholdUsefulOnes(t *testing.T) {
	accept := func(refuse time.Duration) func(*framework.Session) {
		return func(s *framework.Session) {
			assert.NoError(t, s.Launch(t.Context(), []framework.Accept{{OfferIDs: []string{"o"}, Tasks: taskZero(), RefuseFor: refuse}}))
		}
	}
	for name, c := range map[string]struct {
		use  func(*framework.Session)
		want string
	}{
		"a refusal":          {func(s *framework.Session) { s.Decline(time.Hour, "o") }, "[0 5]"},
		"no refusal":         {func(s *framework.Session) { s.Decline(0, "o") }, "[0]"},
		"an earlier refusal": {func(s *framework.Session) { s.Decline(time.Hour, "o"); s.Decline(0, "p") }, "[0 5]"},
		"an unusable offer":  {func(s *framework.Session) { s.DeclineUnusable(time.Hour, "o") }, "[0]"},
		"freed resources":    {func(s *framework.Session) { s.Decline(0, "o"); s.ResourcesFreed() }, "[0 5]"},
		"a refused rest":     {accept(framework.DefaultRefusal), "[0 5]"},
		"no refused rest":    {accept(0), "[0]"},
	} {
		run(t, func(r *rig) {
			r.cfg.ReviveEvery = 5 * time.Second
			r.onOffers(func(_ context.Context, s *framework.Session, _ []string) error {
				c.use(s)
				s.Revive()
				return nil
			})
		}, func(r *rig) {
			m := r.subscribe()
			pass(time.Second)
			m.Offer(anOffer())
			pass(time.Minute)
			r.want("with "+name+", revived", r.seconds("REVIVE", ""), c.want)
		})
	}
}

func TestAnyDemandRestartsTheWaitForSuppression(t *testing.T) {
	for _, between := range []framework.Demand{framework.DemandNow, framework.DemandLater} {
		demand := framework.DemandNow
		run(t, func(r *rig) {
			r.cfg.SuppressAfter = 5 * time.Second
			r.cfg.NewPolicy = func(*framework.Session) framework.Policy { return wanting{demand: &demand} }
		}, func(r *rig) {
			r.subscribe()
			for i, next := range []framework.Demand{framework.DemandNone, between, framework.DemandNone} {
				pass(time.Second)
				demand = next
				r.launch(uint64(i))
			}
			pass(time.Minute)
			r.want("suppressed", r.seconds("SUPPRESS", ""), "[8]")
		})
	}
}

func TestTheRestOfAnOfferIsRefusedUnlessMoreTasksFit(t *testing.T) {
	for more, want := range map[bool]time.Duration{false: time.Minute, true: 0} {
		run(t, func(r *rig) { r.launching(framework.Accept{Tasks: taskZero(), RefuseFor: time.Minute, More: more}) }, func(r *rig) {
			m := r.subscribe()
			m.Offer(anOffer())
			pass(time.Second)
			var got []time.Duration
			for _, c := range m.Calls("ACCEPT") {
				got = append(got, c.Refuse)
			}
			assert.Elements(t, "the refusals", got, []time.Duration{want})
		})
	}
}

func TestEveryTaskOfALaunchThatWasNotSentIsDropped(t *testing.T) {
	run(t, func(r *rig) {
		r.launching(framework.Accept{Tasks: append(taskZero(), mesos.TaskInfo{TaskID: mesos.TaskID{Value: "1"}})})
		r.failUntil(time.Hour, &mesosutil.CallError{Kind: mesosutil.ErrMasterGone}, "ACCEPT", r.launch(0), r.launch(1))
	}, func(r *rig) {
		r.subscribe().Offer(anOffer())
		pass(time.Second)
		for _, id := range []string{"0", "1"} {
			e, _ := r.state.Executor(app, id)
			assert.Equal(t, id+" is dropped", e.Dropped, true)
		}
		r.want("declined", r.seconds("DECLINE", "o"), "[0]")
	})
}
