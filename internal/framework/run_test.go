package framework_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestASubscriptionThatIsNotCommittedIsNotUsed(t *testing.T) {
	for name, fault := range map[string]func(*rig, *fake.Mesos){
		"the write fails":      func(r *rig, _ *fake.Mesos) { r.log.RefuseNext() },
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
		for _, seconds := range []int{1, 1, 1, 1, 60, 1} {
			m := r.subscribe()
			pass(time.Duration(seconds) * time.Second)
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
			r.write(fsmpb.NumberSetRetired, &fsmpb.SetRetired{Retired: retired})
			synctest.Wait()
			if working.Load() == retired {
				t.Errorf("retired: %t, working: %t", retired, working.Load())
			}
		}
	})
}

// failing is a policy that cannot write to the log in the method with this name.
type failing struct {
	idle
	method string
}

func (p failing) in(method string) error {
	if method == p.method {
		return raftstore.ErrOutcomeUnknown
	}
	return nil
}

func (p failing) Subscribed(context.Context) error           { return p.in("Subscribed") }
func (p failing) Changed(context.Context, *fsm.Change) error { return p.in("Changed") }

func (p failing) Drain(context.Context, map[string]time.Time) (bool, error) {
	return true, p.in("Leave")
}

func TestAnErrorOfThePolicyStartsANewSession(t *testing.T) {
	for _, method := range []string{"Subscribed", "Changed", "Leave"} {
		for _, late := range []bool{true, false} { // whether the session already waits when the events arrive
			run(t, func(r *rig) {
				r.cfg.NewPolicy = func(*framework.Session) framework.Policy {
					time.Sleep(time.Millisecond)
					return failing{method: method}
				}
			}, func(r *rig) {
				m := <-r.sessions
				if late {
					pass(time.Second)
				}
				m.Subscribe()
				soon := mesos.Unavailability{Start: mesos.TimeInfo{Nanoseconds: time.Now().UnixNano()}}
				m.Stream <- scheduler.EventInverseOffers{Offers: []mesos.InverseOffer{{Unavailability: soon}}}
				pass(time.Second)
				r.launch(0)
				pass(time.Second)
				if len(r.sessions) == 0 {
					t.Errorf("the session goes on after %s has failed", method)
				}
			})
		}
	}
}

func TestASessionEndsOnlyAfterItsBackgroundWork(t *testing.T) {
	for name, slow := range map[string]func(*rig){
		"an acknowledgment": func(r *rig) {
			r.refuse = func(c fake.Call) error {
				if c.Name == "ACKNOWLEDGE" {
					time.Sleep(time.Second)
				}
				return nil
			}
		},
		"a check": func(r *rig) {
			r.cfg.CheckStatus = func(*fsm.Status) func(context.Context) { return func(context.Context) { time.Sleep(time.Second) } }
		},
	} {
		run(t, slow, func(r *rig) {
			m := r.subscribe()
			m.Update("0", "agent", mesos.TASK_FAILED)
			synctest.Wait()
			m.End <- framework.ErrResubscribe
			r.subscribe()
			r.want("with "+name+", subscribed", r.seconds("RECONCILE", ""), "[0 1]")
		})
	}
}

// unused is the record of a framework that has never run anything.
type unused struct{ appRecord }

func (unused) Unused() bool { return true }

func TestAnUnusedFrameworkStartsOverOnlyAfterARemoval(t *testing.T) {
	for stopped, want := range map[bool]fsm.FrameworkState{false: fsm.FrameworkNew, true: fsm.FrameworkTornDown} {
		run(t, func(r *rig) {
			stoppable(r)
			r.cfg.Record = unused{appRecord{r.state}}
		}, func(r *rig) {
			if m := r.subscribe(); stopped {
				r.write(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: app})
			} else {
				m.End <- scheduler.ErrFrameworkRemoved
			}
			synctest.Wait()
			if got := r.app().Framework.State; got != want {
				t.Errorf("stopped: %t, the framework is %s, want %s", stopped, got, want)
			}
		})
	}
}

func TestRunReturnsWhenTheFrameworkIsOver(t *testing.T) {
	run(t, stoppable, func(r *rig) {
		r.write(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: app, Force: true})
		ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
		defer cancel()
		framework.New(r.cfg).Run(ctx, 1)
		if ctx.Err() != nil {
			t.Error("it keeps running")
		}
	})
}
