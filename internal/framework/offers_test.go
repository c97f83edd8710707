package framework_test

import (
	"context"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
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
