package testcluster_test

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// borrowed returns a cluster whose eight cores a notebook holds, although the default queue is guaranteed four.
func borrowed(t *testing.T) *burst {
	b := newBurst(t, map[string]string{"spark.mesos.dispatcher.preemptAfter": "1s", "spark.mesos.dispatcher.preemptGrace": "1s"})
	b.ok("POST", "/v1/quotas", api.QuotaChange{Queue: "default", GuaranteedCores: new(4.0)}, nil)
	b.register(application("notebook"))
	b.scale("notebook", 20)
	b.has("notebook", 8)
	return b
}

func (b *burst) has(app string, executors int) {
	b.tb.Helper()
	b.await(app, "its executors", func(st api.AppStatus) bool { return st.Live == executors && st.Running == executors })
}

func (b *burst) says(path, text string) {
	b.tb.Helper()
	for _, n := range b.Running() {
		b.Until(n.ID+path+" to say "+text, func() bool {
			_, body, _ := n.Get(b.Ctx(), path, false)
			return strings.Contains(body, text)
		})
	}
}

func TestAGuaranteeIsMetWhileLeadersDie(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		b := borrowed(t)
		crashAfter := func(what string, ok func(*fsm.View) bool) {
			leader := b.WaitReady()
			leader.WaitState(what, func(s *fsm.State) bool { return ok(s.View()) })
			leader.Crash()
			b.WaitReady()
			leader.Start()
		}
		anyExecutor := func(is func(*fsm.Executor) bool) func(*fsm.View) bool {
			return func(v *fsm.View) (found bool) {
				v.Executors("notebook", func(e *fsm.Executor) bool {
					found = is(e)
					return !found
				})
				return found
			}
		}
		b.submit(1)
		crashAfter("a claim", func(v *fsm.View) bool { return len(v.Claims()) > 0 })
		crashAfter("a notice", anyExecutor(func(e *fsm.Executor) bool { return e.PreemptedBy != "" }))
		crashAfter("a kill", anyExecutor(func(e *fsm.Executor) bool { return e.State != fsm.ExecutorRunning }))
		driver := b.WaitDriverState(b.ids[0], fsm.DriverRunning)
		crashAfter("the driver", func(*fsm.View) bool { return true })
		b.has("notebook", 6)
		b.says("/v1/apps/notebook", "preempted for "+driver.ID)

		b.register(application("job", "spark.mesos.driver.frameworkId", driver.Current().FrameworkID))
		b.scale("job", 20)
		b.has("job", 3)
		b.has("notebook", 4)
		var list api.AppExecutors
		b.ok("GET", "/v1/apps/notebook/executors", nil, &list)
		// If a crash has cut off the driver's launch, the notebook may have taken back the two cores, and lost them again.
		most := 8 + 2*int(driver.Current().Number)
		if n := len(list.Executors); n < 8 || n > most {
			t.Errorf("the notebook has had %d executors, want 8 to %d", n, most)
		}
		for i, e := range list.Executors {
			if newest := i >= 4; newest != (e.State == "KILLED" && e.PreemptedBy == "default") || e.CausedByApp {
				t.Errorf("executor %+v, want all but the oldest four to be preempted, through no fault of theirs", e)
			}
		}
		b.Kill(b.WaitReady(), driver.ID)
		b.has("notebook", 8)
		b.Same()
	})
}

func TestAnApplicationSaysWhoTakesItsExecutorWhileThatStillRuns(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		b := newBurst(t, map[string]string{"spark.mesos.dispatcher.preemptAfter": "0s"})
		b.ok("POST", "/v1/quotas", api.QuotaChange{Queue: "default", GuaranteedCores: new(1.0)}, nil)
		b.register(application("notebook", "spark.executor.cores", "4"))
		b.scale("notebook", 2)
		b.has("notebook", 2)
		b.register(application("report", "spark.mesos.dispatcher.app.queue", "default"))
		b.scale("report", 1)
		b.await("notebook", "the notice", func(st api.AppStatus) bool {
			return st.Running == 2 && st.Waiting != nil && st.Waiting.Reason == "executor 1 was preempted for application report under the guarantee of queue 'default'"
		})
	})
}

func TestAFineGrainedBorrowerMakesRoomWithoutLosingAnExecutor(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{
			TuneHost: echoExecutors, Mesos: localmesos.Options{Resources: "cpus:6;mem:16384"},
			Conf: map[string]string{"spark.mesos.dispatcher.preemptAfter": "0s", "spark.mesos.dispatcher.preemptGrace": "0s"},
		})
		h.WaitReady()
		h.ok("POST", "/v1/quotas", api.QuotaChange{Queue: "default", GuaranteedCores: new(8.0)}, nil)
		h.register(application("a", "spark.mesos.coarse", "false", "spark.dynamicAllocation.enabled", "false"))
		d := &taskDriver{hosting: h, running: make(map[int64]string), done: make(map[string]int)}
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { d.run(ctx) })
		defer running.Wait()
		defer cancel()
		finished := func() int {
			d.mu.Lock()
			defer d.mu.Unlock()
			return len(d.done)
		}
		h.Until("the session to work", func() bool { return finished() > 20 })

		h.register(application("job", "spark.mesos.dispatcher.app.queue", "default", "spark.executor.cores", "4"))
		h.scale("job", 2)
		h.running("job", 2)
		before := finished()
		h.Until("the session to use the remaining cores", func() bool { return finished() > before+10 })
		for _, x := range h.Mesos.Executors() {
			if x.State != "RUNNING" {
				t.Errorf("executor %+v, want it to be running", x)
			}
		}
	})
}

func TestANewLeaderDoesNotCallABorrowersExecutorsTooLarge(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		b := borrowed(t)
		b.WaitReady().Crash()
		leader := b.WaitReady()
		var body string
		b.Until("a declined offer", func() bool {
			_, body, _ = leader.Get(b.Ctx(), "/v1/apps/notebook", false)
			return strings.Contains(body, "too few cpus")
		})
		if strings.Contains(body, "larger agents") {
			t.Errorf("status = %s, want no advice to add larger agents", body)
		}
	})
}

func TestAGuaranteeThatCannotBeMetIsExplained(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		b := newBurst(t, map[string]string{"spark.mesos.dispatcher.preemptAfter": "0s"})
		for _, id := range []string{"ann", "bob"} {
			b.register(application(id, "spark.executor.cores", "4"))
			b.scale(id, 1)
			b.has(id, 1)
		}
		const excess = "they add up to 9 cores, and the active agents have 8 cores"
		var list api.QuotaList
		if b.ok("POST", "/v1/quotas", api.QuotaChange{Queue: "default", GuaranteedCores: new(9.0)}, &list); !strings.Contains(strings.Join(list.Warnings, ""), excess) {
			t.Errorf("warnings = %q, want %q", list.Warnings, excess)
		}
		b.submit(1)
		b.says("/v1/drivers/"+b.ids[0], "cannot be preempted")
		b.says("/v1/queues", "cannot be preempted")
		b.says("/v1/queues", excess)
		const capped = "guaranteed more than its total limit"
		if b.ok("POST", "/v1/quotas", api.QuotaChange{Queue: "default", TotalCores: new(2.0)}, &list); !strings.Contains(strings.Join(list.Warnings, ""), capped) {
			t.Errorf("warnings = %q, want %q", list.Warnings, capped)
		}
	})
}

// The agents have plenty of room, so the notebook is offered what it has lost on another one.
func TestAGuaranteeIsMetUnderAQuotaOfTheRealMesos(t *testing.T) {
	b := underQuota(t, map[string]string{"spark.mesos.dispatcher.preemptAfter": "1s", "spark.mesos.dispatcher.preemptGrace": "1s"})
	b.ok("POST", "/v1/quotas", api.QuotaChange{Queue: "default", GuaranteedCores: new(2.0)}, nil)
	b.register(application("notebook"))
	b.scale("notebook", 20)
	b.has("notebook", 4)
	b.submit(1)
	driver := b.WaitDriverState(b.ids[0], fsm.DriverRunning)
	b.WaitReady().Crash()
	b.register(application("job", "spark.mesos.driver.frameworkId", driver.Current().FrameworkID))
	b.scale("job", 1)
	b.has("job", 1)
	if a, _ := b.WaitReady().State().App("notebook"); a.NextNumber != 4 {
		t.Errorf("the notebook has had %d executors, want none beyond its first 4", a.NextNumber)
	}
}
