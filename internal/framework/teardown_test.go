package framework_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// A Mesos master that was restarted meanwhile keeps the tasks of a framework that does not come
// back, whatever its failover timeout.
func TestAStoppedFrameworkIsTornDownHoweverLateMesosReturns(t *testing.T) {
	run(t, stoppable, func(r *rig) {
		r.launch(0)
		r.write(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: app})
		pass(24 * time.Hour)
		if a, _ := r.state.App(app); a.Over() {
			t.Fatal("it counts as over, although its task runs")
		}
		r.subscribe()
		r.want("teardown", r.seconds("TEARDOWN", ""), "[86400]")
	})
}

// stoppable makes the engine end with its application.
func stoppable(r *rig) {
	r.log.Clocked.Store(true)
	r.cfg.Stopped = func() bool { return r.app().Stopped }
	r.cfg.Ready = func(context.Context, *framework.Writer) error {
		if r.app().Over() {
			return framework.ErrFrameworkEnded
		}
		return nil
	}
}

func (r *rig) app() *fsm.App {
	a, _ := r.state.App(app)
	return a
}

func TestATeardownWaitsForTasksAndIsRepeatedUntilMesosTakesIt(t *testing.T) {
	for failing, want := range map[time.Duration]string{0: "[10]", 12 * time.Second: "[12]"} {
		run(t, func(r *rig) {
			stoppable(r)
			r.cfg.StopTimeout = 10 * time.Second
			r.failUntil(failing, errGone, "TEARDOWN")
		}, func(r *rig) {
			r.subscribe()
			r.launch(0)
			r.write(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: app})
			pass(time.Minute)
			r.want("teardown", r.seconds("TEARDOWN", ""), want)
			if !r.app().Over() {
				t.Error("the application has not ended")
			}
		})
	}
}

func TestOnlyARefusedAndVacantFrameworkEndsWithoutATeardown(t *testing.T) {
	for _, err := range []error{scheduler.ErrRefused, errGone} {
		for _, vacant := range []bool{true, false} {
			run(t, func(r *rig) {
				stoppable(r)
				r.cfg.NothingRunning = func() bool { return vacant }
			}, func(r *rig) {
				m := <-r.sessions
				m.End <- err
				r.write(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: app})
				pass(time.Second)
				if over := r.app().Over(); over != (vacant && errors.Is(err, scheduler.ErrRefused)) {
					t.Errorf("%v, vacant: %t, over: %t", err, vacant, over)
				}
			})
		}
	}
}

func TestAForcedEndTearsDownOnlyIfMesosRespondsInTime(t *testing.T) {
	for delay, want := range map[time.Duration]string{time.Second: "[1]", time.Minute: "[]"} {
		run(t, stoppable, func(r *rig) {
			m := <-r.sessions
			r.write(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: app, Force: true})
			pass(delay)
			m.Subscribe()
			<-m.Ended
			r.want("teardown", r.seconds("TEARDOWN", ""), want)
		})
	}
}

func TestARepeatedTeardownSucceedsOnlyIfTheFrameworkIsGone(t *testing.T) {
	for ended, want := range map[error]error{scheduler.ErrFrameworkRemoved: nil, framework.ErrOtherOwner: nil, errGone: errGone} {
		m := fake.NewMesos(scheduler.Framework{ID: "fw"}, nil)
		m.End <- ended
		assert.ErrorIs(t, "the result after "+ended.Error(), framework.TearDown(t.Context(), new(fake.Log), m, "fw"), want)
	}
	synctest.Test(t, func(t *testing.T) {
		m := fake.NewMesos(scheduler.Framework{ID: "fw"}, nil)
		m.React(func(fake.Call) error { return errGone })
		m.Subscribe()
		assert.ErrorIs(t, "the result of a failed call", framework.TearDown(t.Context(), new(fake.Log), m, "fw"), errGone)
	})
}

func TestAnExecutorMayStillRunUnlessMesosKnowsItsEnd(t *testing.T) {
	for state, want := range map[fsm.TaskState]bool{
		fsmpb.TaskLost: true, fsmpb.TaskUnknown: true, fsmpb.TaskUnreachable: true, fsmpb.TaskKilled: false,
	} {
		e := &fsm.Executor{Last: &fsm.Status{State: int32(state)}}
		assert.Equal(t, fmt.Sprint("it may run after ", state), framework.MayStillRun(e), want)
		e.Dropped = true
		assert.Equal(t, fmt.Sprint("one that never started may run after ", state), framework.MayStillRun(e), false)
	}
}

func TestARefusedFrameworkThatCannotTellWhatRunsDoesNotEnd(t *testing.T) {
	run(t, stoppable, func(r *rig) {
		(<-r.sessions).End <- scheduler.ErrRefused
		r.write(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: app})
		pass(time.Second)
		assert.Equal(t, "it has ended", r.app().Over(), false)
	})
}
