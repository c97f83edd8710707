package dispatcher_test

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// slowPlan is a stage whose leader is in the middle of a plan that puts the driver waiting on the offer "first".
type slowPlan struct {
	*stage
	m                *fake.Mesos
	running, waiting string
	finish           func() // lets the plan end, and waits until the leader is idle
}

func whilePlanning(test func(*testing.T, slowPlan)) func(*testing.T) {
	return func(t *testing.T) {
		var armed atomic.Bool
		var gate chan struct{}
		tune := func(c *dispatcher.Config) {
			c.Launch.DriverMaster, c.Launch.Plugin = launch.PluginScheme, wholePlugin
			gate = make(chan struct{})
			c.SmallestExecutor = func(map[string]string, bool) (launch.Requirements, error) { // a plan asks for it
				if armed.Swap(false) {
					<-gate
				}
				return launch.Requirements{}, errors.New("no executors")
			}
		}
		onStage(t, tune, func(t *testing.T, s *stage, m *fake.Mesos) {
			p := slowPlan{stage: s, m: m, running: s.launch(m, nil), waiting: s.submit(sparkDriver)}
			open := sync.OnceFunc(func() { close(gate) })
			defer open()
			p.finish = func() {
				synctest.Wait()
				open()
				synctest.Wait()
			}
			s.quiet(m, "ACCEPT")
			armed.Store(true)
			m.Offer(offer("first", "other", scalars(4, 8192)...))
			if s.quiet(m, "ACCEPT", "DECLINE"); armed.Load() {
				t.Fatal("no plan was begun")
			}
			test(t, p)
		})
	}
}

func (p slowPlan) accepts(driver, offer string) {
	p.t.Helper()
	if c := p.want(p.m, "ACCEPT"); !slices.Equal(c.IDs, []string{driver}) || !slices.Equal(c.Offers, []string{offer}) {
		p.t.Errorf("launched %v on %v, want %s on %s", c.IDs, c.Offers, driver, offer)
	}
}

func (p slowPlan) declines(offer string) {
	p.t.Helper()
	if c := p.want(p.m, "DECLINE"); !slices.Equal(c.IDs, []string{offer}) {
		p.t.Errorf("declined %v, want %s", c.IDs, offer)
	}
}

func TestEventsAreHandledWhileAPlanIsComputed(t *testing.T) {
	for name, test := range map[string]func(*testing.T, slowPlan){
		"statuses and kills do not wait": func(_ *testing.T, p slowPlan) {
			p.m.Update(p.running, "agent", mesos.TASK_RUNNING)
			p.want(p.m, "ACKNOWLEDGE")
			p.in(p.running, fsm.DriverRunning)
			p.kill(p.running)
			p.want(p.m, "KILL")
			p.in(p.waiting, fsm.DriverQueued)
			p.finish()
			p.accepts(p.waiting, "first")
		},
		"its offer is rescinded and another arrives": func(_ *testing.T, p slowPlan) {
			p.m.Stream <- scheduler.EventRescind{OfferID: "first"}
			offers(p.m, "second")
			p.finish()
			p.accepts(p.waiting, "second")
		},
		"an offer arrives that nobody needs": func(_ *testing.T, p slowPlan) {
			offers(p.m, "second")
			p.finish()
			p.accepts(p.waiting, "first")
			p.declines("second")
		},
		"its driver is killed": func(t *testing.T, p slowPlan) {
			p.kill(p.waiting)
			p.finish()
			p.declines("first")
			if n := len(p.m.Calls("ACCEPT")); n != 1 {
				t.Errorf("got %d ACCEPT calls, want 1", n)
			}
		},
		"a driver is submitted": func(_ *testing.T, p slowPlan) {
			id := p.submit(nil)
			p.finish()
			p.accepts(p.waiting, "first")
			p.want(p.m, "REVIVE")
			offers(p.m, "second")
			p.accepts(id, "second")
		},
		"a limit is set": func(t *testing.T, p slowPlan) {
			p.members("n1")
			assert.NoError(t, p.svc.SetQuota(t.Context(), api.QuotaChange{Queue: "default", Cores: new(1.0)}, dispatcher.Request{}))
			p.finish()
			p.declines("first")
			p.in(p.waiting, fsm.DriverQueued)
		},
		"the subscription is renewed": func(_ *testing.T, p slowPlan) {
			resubscribe(p.m)
			p.finish()
			p.want(p.m, "REVIVE")
			p.in(p.waiting, fsm.DriverQueued)
			offers(p.m, "second")
			p.accepts(p.waiting, "second")
		},
		"the subscription is lost": func(_ *testing.T, p slowPlan) {
			p.m.Stream <- scheduler.EventDisconnected{Err: errBroken}
			p.finish()
			p.submit(nil)
			p.quiet(p.m, "ACCEPT")
			p.m.Subscribe()
			p.want(p.m, "REVIVE")
			p.in(p.waiting, fsm.DriverQueued)
		},
		"the leader is deposed": func(_ *testing.T, p slowPlan) {
			go p.depose()
			time.Sleep(time.Second)
			p.finish()
			p.quiet(p.m, "ACCEPT")
			p.in(p.waiting, fsm.DriverQueued)
		},
	} {
		t.Run(name, whilePlanning(test))
	}
}
