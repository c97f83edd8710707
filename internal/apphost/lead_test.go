package apphost

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func realClock(c *Config) { c.Clock = time.Now }

func TestAHostActsOnChangesThatItsFeedHasLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, nil)
		f.register(app("a"))
		defer f.lead()()
		f.do(f.SetTotals(t.Context(), "a", executors(1), propose.Request{}))
		synctest.Wait()
		f.offer("a", "o")
		m := f.mesos["a"]
		f.log.WithoutFeed(func() {
			f.do(f.Kill(t.Context(), "a", []string{"0"}, propose.Request{}))
			f.register(app("b"))
		})
		f.in("b", api.AppRunning)
		if n := len(m.Calls("KILL")); n != 1 || f.mesos["a"] != m {
			t.Errorf("%d kills, subscribed again: %t, want one kill on the first subscription", n, f.mesos["a"] != m)
		}
	})
}

func TestAHostLeavesOtherApplicationsInItsLogAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, realClock)
		for _, id := range []string{"running", "stopped"} {
			f.write(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: id})
			subscribed := &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: id}
			f.write(fsmpb.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{AppId: id, Event: subscribed})
		}
		f.write(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "stopped"})
		f.log.Intercept(func(context.Context) error {
			t.Error("the host writes to the log")
			time.Sleep(time.Minute)
			return nil
		}, nil)
		defer f.lead()()
		time.Sleep(time.Minute)
	})
}

// deposed is the log of a leader that has not noticed its successor yet.
type deposed struct{ *fake.Log }

func (deposed) ProposeLocal(context.Context, []byte) ([]byte, error) {
	return nil, raftstore.ErrNotLeader
}

func TestTheLeadersOwnTroubleEndsNoApplication(t *testing.T) {
	for name, c := range map[string]struct {
		fault func(*Config)
		lasts time.Duration
	}{
		"it is deposed": {func(c *Config) { c.Clock, c.Log = time.Now, deposed{c.Log.(*fake.Log)} }, 2 * time.Minute},
		"its clock jumps": {func(c *Config) {
			began := time.Now()
			c.Clock = func() time.Time {
				if time.Since(began) > 20*time.Second {
					return time.Now().Add(time.Hour)
				}
				return time.Now()
			}
		}, 30 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, c.fault)
			f.register(app("a", "spark.mesos.driver.failoverTimeout", "60"))
			defer f.lead()()
			time.Sleep(c.lasts)
			if a, _ := f.state.App("a"); a.Stopped {
				t.Errorf("%s: the application was stopped", name)
			}
		})
	}
}

func TestADisallowedUserIsStoppedDespiteFailedWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, nil)
		f.register(app("a"))
		f.cfg.User = "other"
		f.log.Intercept(func(context.Context) error { return raftstore.ErrNoLeader }, nil)
		defer f.lead()()
		time.Sleep(time.Second)
		f.log.Intercept(nil, nil)
		f.in("a", api.AppStopped)
	})
}

func TestOnlySoManyApplicationsSubscribeAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var subscribing atomic.Int32
		f := newFixture(t, func(c *Config) {
			c.NewMesos = func(fw scheduler.Framework, _ *mesosutil.Credentials, gate func(context.Context) error) (backend.Mesos, error) {
				subscribing.Add(1)
				return fake.NewMesos(fw, gate), nil
			}
		})
		for i := range maxConcurrentSubscriptions + 1 {
			f.register(app(fmt.Sprint("a", i)))
		}
		defer f.lead()()
		synctest.Wait()
		if n := subscribing.Load(); n != maxConcurrentSubscriptions {
			t.Errorf("%d applications subscribe at once, want %d", n, maxConcurrentSubscriptions)
		}
	})
}

func TestADeposedHostMayNotSubscribe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := connected(t, 0)
		synctest.Wait()
		d.log.Depose()
		if d.mesos["a"].Gate(t.Context()) == nil {
			t.Error("its gate is open")
		}
	})
}

// The state forgets an application some time after its end, but a follower may keep its entry.
func TestAnApplicationDoesNotInheritTheSettingsOfAnEarlierOneWithItsID(t *testing.T) {
	f := newFixture(t, nil)
	for _, name := range []string{"first", "second"} {
		f.register(app(name))
		stored, _ := f.state.App(name)
		a := *stored
		a.ID = "same"
		if got := f.entry(&a).backend.Settings().AppName; got != name {
			t.Errorf("%s runs with the settings of %s", name, got)
		}
	}
}

func TestTheHostOfARetiredClusterLeavesMesos(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t, 8, 64000)
		s.add("a")
		synctest.Wait()
		s.write(fsmpb.NumberSetRetired, &fsmpb.SetRetired{Retired: true, EvenIfSubscribed: true})
		synctest.Wait()
		select {
		case <-s.mesosOf("a").Ended:
		default:
			t.Error("the application is still subscribed")
		}
	})
}

func TestADriverDoesNotTimeOutWhileItMayReportToAnotherCluster(t *testing.T) {
	for unconfirmed, want := range map[bool]int{true: 0, false: 1} {
		f := newFixture(t, nil)
		f.log.Clocked.Store(true)
		st, _ := f.register(app("a"))
		f.write(fsmpb.NumberSetOwner, &fsmpb.SetOwner{AppId: "a", FrameworkId: st.ApplicationID, Unconfirmed: unconfirmed})
		l, silences := &leadership{host: f.Host}, make(map[string]silence)
		l.checkHeartbeats(silences, 0)
		timedOut, _ := l.checkHeartbeats(silences, time.Hour)
		assert.Equal(t, fmt.Sprint("drivers that time out if unconfirmed is ", unconfirmed), len(timedOut), want)
	}
}
