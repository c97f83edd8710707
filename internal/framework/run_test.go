package framework_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

func TestASubscriptionThatIsNotCommittedIsNotUsed(t *testing.T) {
	for name, fault := range map[string]func(*rig, *fake.Mesos){
		"the write fails":      func(r *rig, _ *fake.Mesos) { r.loseNextWrite() },
		"the term has ended":   func(r *rig, _ *fake.Mesos) { r.log.Term.Store(2) },
		"the state refuses it": func(_ *rig, m *fake.Mesos) { m.Framework.ID = "other" },
	} {
		run(t, func(r *rig) { r.kill(r.launch(0)) }, func(r *rig) {
			m := <-r.sessions
			fault(r, m)
			m.Subscribe()
			pass(time.Second)
			r.want(name+": killed", r.seconds("KILL", "0"), "[]")
		})
	}
}

func TestTheGateClosesWhenTheLeaderIsDeposed(t *testing.T) {
	run(t, nil, func(r *rig) {
		m := r.subscribe()
		r.log.Depose()
		if m.Gate(r.t.Context()) == nil {
			t.Error("the client may subscribe again")
		}
		m.End <- scheduler.ErrFailedOver
		pass(time.Second)
		if len(r.sessions) != 0 {
			t.Error("it tries to take the framework back from its successor")
		}
	})
}

// Otherwise, two schedulers would displace each other without a pause.
func TestTheFrameworkIsTakenBackAtOnceOnlyThreeTimesInARow(t *testing.T) {
	run(t, nil, func(r *rig) {
		for _, seconds := range []time.Duration{1, 1, 1, 1, 60, 1} {
			m := r.subscribe()
			pass(seconds * time.Second)
			m.End <- scheduler.ErrFailedOver
		}
		r.want("subscribed", r.seconds("RECONCILE", ""), "[0 1 2 3 19 79]")
	})
}

// Followers report their readiness from the state.
func TestTheLossOfASubscriptionIsCommittedAtOnce(t *testing.T) {
	for name, lose := range map[string]func(*fake.Mesos){
		"the client retries":  func(m *fake.Mesos) { m.Stream <- scheduler.EventDisconnected{Err: errGone} },
		"the client gives up": func(m *fake.Mesos) { m.End <- errGone },
	} {
		run(t, nil, func(r *rig) {
			lose(r.subscribe())
			synctest.Wait()
			if fw := r.cfg.Record.Framework(); fw.State != fsm.FrameworkDisconnected {
				t.Errorf("%s: the framework is %s", name, fw.State)
			}
		})
	}
}

func TestABlockedFrameworkNoticesAChangeDuringItsCheck(t *testing.T) {
	run(t, func(r *rig) {
		r.cfg.Ready = func(context.Context, *framework.Writer) error {
			if r.cfg.Record.Task("0").State == framework.TaskLive {
				return nil
			}
			r.launch(0)
			return &framework.BlockedError{Err: errGone}
		}
	}, func(r *rig) {
		pass(time.Second)
		if len(r.sessions) != 1 {
			t.Error("it is still blocked")
		}
	})
}

func TestALeaderRestsWhileItsClusterIsRetired(t *testing.T) {
	run(t, nil, func(r *rig) {
		var working atomic.Bool
		task := framework.UnlessRetired(r.state, func(ctx context.Context, _ uint64) error {
			working.Store(true)
			defer working.Store(false)
			<-ctx.Done()
			return nil
		})
		go func() { _ = task(r.t.Context(), 1) }()
		r.log.Clocked.Store(true)
		synctest.Wait()
		for _, retired := range []bool{true, false, true} {
			r.write(fsm.NumberSetRetired, &fsmpb.SetRetired{Retired: retired})
			synctest.Wait()
			if working.Load() == retired {
				t.Errorf("retired: %t, working: %t", retired, working.Load())
			}
		}
	})
}
