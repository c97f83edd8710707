package testcluster_test

import (
	"context"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// scheduledRun starts a run of a schedule that lasts until the key "run" is ended, and returns the framework
// id for its applications. Its driver has 0.1 cores.
func (h *hosting) scheduledRun(t *testing.T) (framework string) {
	t.Helper()
	cl, yearly := clientOf(t, h.Cluster), scheduled("@yearly")
	yearly.Submission.SparkProperties["spark.mesos.dispatcher.command"] = h.Journal.RunUntilEnd("run")
	_, err := cl.SetSchedule(h.Ctx(), "once-a-year", yearly, "")
	h.Must(err)
	_, err = cl.RunSchedule(h.Ctx(), "once-a-year")
	h.Must(err)
	h.WaitReady().WaitState("the run to start", func(s *fsm.State) bool {
		s.View().Active(func(d *fsm.Driver) bool {
			framework = d.Current().FrameworkID
			return false
		})
		return framework != ""
	})
	return framework
}

// Two applications of each mode belong to one scheduled run, and so share the limit of its queue.
func TestApplicationsShareALimitWhileLeadersDie(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{TuneHost: echoExecutors})
		h.WaitReady()
		frameworkID := h.scheduledRun(t)
		limit := func(cores float64) {
			h.ok("POST", "/v1/quotas", api.QuotaChange{Queue: "default", TotalCores: &cores}, nil)
		}
		within := func(cores float64) {
			for _, n := range h.Running() {
				if used := n.State().View().Usage(fsm.Account{Queue: "default"}); used.TotalCores > cores {
					t.Fatalf("%+v is used under a limit of %g", used, cores)
				}
			}
		}
		limit(7.1)

		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		var sessions []*taskDriver
		for _, id := range []string{"fine-1", "fine-2"} {
			h.register(application(id, mesosutil.FrameworkIDKey, frameworkID, "spark.mesos.coarse", "false",
				"spark.dynamicAllocation.enabled", "false",
				"spark.mesos.mesosExecutor.cores", "0.25"))
			d := &taskDriver{hosting: h, running: make(map[int64]string), done: make(map[string]int)}
			sessions = append(sessions, d)
			running.Go(func() {
				for i := 0; retry.Sleep(ctx, 5*time.Millisecond); i++ {
					if nodes := h.Running(); len(nodes) > 0 {
						d.connect(ctx, nodes[i%len(nodes)].Inside().RESTURL()+"/v1/apps/"+id+"/tasks")
					}
				}
			})
		}
		progress := func() {
			for _, d := range sessions {
				done := func() int {
					d.mu.Lock()
					defer d.mu.Unlock()
					return len(d.done)
				}
				before := done()
				h.Until("more jobs", func() bool {
					within(7.1)
					return done() > before+3
				})
			}
		}
		progress()
		coarse := []string{"coarse-1", "coarse-2"}
		for _, id := range coarse {
			h.register(application(id, mesosutil.FrameworkIDKey, frameworkID, "spark.executor.cores", "2"))
			h.scale(id, 1)
		}
		h.crashes(framework.FailIntentCommitted, func() {}).Start()
		for _, id := range coarse {
			h.running(id, 1)
		}
		progress()

		// Without the sessions, one more executor fits. The other waits for a higher limit, which the next leader sees.
		cancel()
		for _, id := range []string{"fine-1", "fine-2"} {
			h.ok("DELETE", "/v1/apps/"+id, nil, nil)
		}
		h.scale("coarse-1", 2)
		h.running("coarse-1", 2)
		h.scale("coarse-2", 2)
		leader := h.WaitReady()
		leader.Crash()
		h.await("coarse-2", "the limit as the reason", func(st api.AppStatus) bool {
			within(7.1)
			return st.Waiting != nil && st.Waiting.Reason == "queue 'default' uses 6.1 of 7.1 cores in total, and an executor needs 2"
		})
		limit(8.1)
		h.running("coarse-2", 2)
		leader.Start()

		// The applications end with their driver, and leave nothing in the account.
		h.End("run", 0)
		h.WaitReady().WaitState("the driver to end", func(s *fsm.State) bool {
			return s.View().Usage(fsm.Account{Queue: "default"}).Running == 0
		})
		for _, id := range coarse {
			h.await(id, "end", func(st api.AppStatus) bool { return st.State == api.AppStopped && st.Reason == "its driver has ended" })
		}
		h.WaitReady().WaitState("an empty account", func(s *fsm.State) bool {
			return s.View().Usage(fsm.Account{Queue: "default"}) == fsm.Usage{}
		})
		h.Same()
	})
}

func TestTheNodesSettingsLimitApplications(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{Conf: map[string]string{sparkconf.MaxApps.Name: "1", sparkconf.AppFailoverTimeout.Name: "77s"}})
		leader := h.WaitReady()
		if st := h.register(application("a")); st.FailoverTimeoutMs != 77_000 {
			t.Errorf("the failover timeout is %d ms, want 77 s", st.FailoverTimeoutMs)
		}
		if status := h.ask(leader.Inside().RESTURL(), "POST", "/v1/apps", application("b"), nil); status != http.StatusServiceUnavailable {
			t.Errorf("a second application got status %d, want 503", status)
		}
	})
}
