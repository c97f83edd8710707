package testcluster_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/apphost"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// hosting is a cluster that hosts applications. Their executors write their
// process id to stdout, and keep running.
type hosting struct {
	*testcluster.Cluster
	tb testing.TB
}

func newHosting(t testing.TB, opts testcluster.Options) *hosting {
	t.Helper()
	h := &hosting{tb: t}
	opts.Backends = true
	opts.Mesos.Resources = cmp.Or(opts.Mesos.Resources, "cpus:256;mem:262144;ports:[31000-31999]")
	more := opts.TuneHost
	opts.TuneHost = func(hc *apphost.Config) {
		if more != nil {
			more(hc)
		}
		timing := hc.Tune
		hc.Tune = func(b *backend.Config) {
			timing(b)
			id := b.AppID
			b.Command = func(e backend.ExecutorSpec) (*mesos.CommandInfo, error) {
				return &mesos.CommandInfo{Value: new(fmt.Sprintf("executor %s-%s", id, e.ExecutorID))}, nil
			}
		}
	}
	h.Cluster = testcluster.New(t, opts)
	h.Journal.Install("executor", func(p *localmesos.Process, args []string) int {
		p.Println("stdout", p.PID)
		return h.Journal.RunDriver(p, args[0])
	})
	h.Journal.Install("echo-executor", h.runEchoExecutor)
	return h
}

// call calls a running node. It retries with another one if that is unreachable,
// and while there is no leader.
func (h *hosting) call(method, path string, in, out any) int {
	h.tb.Helper()
	status := 0
	h.Until(method+" "+path, func() bool {
		for _, n := range h.Running() {
			if status = h.ask(n.Inside().RESTURL(), method, path, in, out); status != 0 && status != http.StatusServiceUnavailable {
				return true
			}
		}
		return false
	})
	return status
}

func (h *hosting) ask(server, method, path string, in, out any) int {
	h.tb.Helper()
	var body bytes.Buffer
	if in != nil {
		h.Must(json.NewEncoder(&body).Encode(in))
	}
	req, err := http.NewRequestWithContext(h.tb.Context(), method, server+path, &body)
	h.Must(err)
	req.Header.Set("Content-Type", "application/json")
	res, err := h.HTTP.Do(req)
	if err != nil {
		return 0
	}
	defer res.Body.Close()
	data, err := io.ReadAll(res.Body)
	if err != nil {
		return 0
	}
	if out != nil && res.StatusCode < 300 {
		h.Must(json.Unmarshal(data, out))
	} else if res.StatusCode >= 400 {
		h.tb.Logf("%s %s: %d %s", method, path, res.StatusCode, data)
	}
	return res.StatusCode
}

func (h *hosting) ok(method, path string, in, out any) {
	h.tb.Helper()
	if status := h.call(method, path, in, out); status >= 300 {
		h.tb.Fatalf("%s %s = %d, want success", method, path, status)
	}
}

func application(id string, props ...string) api.Application {
	a := api.Application{
		ID: id, Name: id, DriverURL: "spark://CoarseGrainedScheduler@127.0.0.1:7000", SparkHome: "/opt/spark",
		Properties: map[string]string{
			"spark.dynamicAllocation.enabled": "true", "spark.executor.cores": "1", "spark.executor.memory": "256m",
		},
	}
	for i := 0; i < len(props); i += 2 {
		a.Properties[props[i]] = props[i+1]
	}
	return a
}

func (h *hosting) register(a api.Application) (st api.AppStatus) {
	h.tb.Helper()
	h.ok("POST", "/v1/apps", a, &st)
	return st
}

func (h *hosting) scale(id string, n int64) {
	h.tb.Helper()
	h.ok("PUT", "/v1/apps/"+id+"/totals", api.AppTotals{Totals: []api.ProfileTotal{{Total: n}}}, nil)
}

func (h *hosting) status(id string) (st api.AppStatus) {
	h.tb.Helper()
	h.ok("GET", "/v1/apps/"+id, nil, &st)
	return st
}

func (h *hosting) await(id, what string, ok func(api.AppStatus) bool) (st api.AppStatus) {
	h.tb.Helper()
	h.Until(id+": "+what, func() bool {
		st = h.status(id)
		return ok(st)
	})
	return st
}

// running waits until exactly n executors are live and running, and returns their
// processes.
func (h *hosting) running(id string, n int) map[string]int {
	h.tb.Helper()
	pids := make(map[string]int)
	h.await(id, fmt.Sprint(n, " executors"), func(st api.AppStatus) bool { return st.Live == n && st.Running == n })
	var list api.AppExecutors
	h.ok("GET", "/v1/apps/"+id+"/executors", nil, &list)
	for _, e := range list.Executors {
		if e.State == "RUNNING" {
			pids[e.ID] = h.pid(id, e.ID)
		}
	}
	return pids
}

// pid returns the process of an executor, and checks that there has only ever been
// one.
func (h *hosting) pid(app, executor string) int {
	h.tb.Helper()
	runs := h.WaitRuns(app+"-"+executor, 1)
	if len(runs) > 1 {
		h.tb.Fatalf("executor %s of %s was started %d times", executor, app, len(runs))
	}
	return runs[0].PID
}

func (h *hosting) gone(pids map[string]int) {
	h.tb.Helper()
	h.Until("executors to be gone", func() bool {
		for _, run := range h.Journal.Runs() {
			if run.Ctx.Err() == nil && slices.Contains(slices.Collect(maps.Values(pids)), run.PID) {
				return false
			}
		}
		return true
	})
}

func each(ids []string, do func(id string)) {
	var wg sync.WaitGroup
	for _, id := range ids {
		wg.Go(func() { do(id) })
	}
	wg.Wait()
}

// TestManyApplicationsOutliveTheLeader scales each of twenty applications and
// kills one of its executors while the leader dies. Every acknowledged request
// takes effect, and all other executors keep running.
func TestManyApplicationsOutliveTheLeader(t *testing.T) {
	testutil.Slow(t)
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{})
		leader := h.WaitReady()
		var ids []string
		for i := range 20 {
			ids = append(ids, fmt.Sprintf("app-%02d", i))
		}
		var mu sync.Mutex
		before := make(map[string]map[string]int)
		each(ids, func(id string) {
			h.register(application(id))
			h.scale(id, 2)
			pids := h.running(id, 2)
			mu.Lock()
			defer mu.Unlock()
			before[id] = pids
		})
		crashed := make(chan struct{})
		go func() {
			defer close(crashed)
			leader.Crash()
		}()
		each(ids, func(id string) {
			h.scale(id, 3)
			h.ok("POST", "/v1/apps/"+id+"/kill", api.AppKill{Executors: []string{"1"}}, nil)
		})
		<-crashed
		each(ids, func(id string) {
			h.gone(map[string]int{"1": before[id]["1"]})
			after := h.running(id, 3)
			if after["0"] != before[id]["0"] || after["1"] != 0 {
				t.Errorf("%s: PIDs of the executors = %v, were %v; want executor 0 unchanged and executor 1 gone", id, after, before[id])
			}
		})
		leader.Start()
		each(ids, func(id string) {
			h.ok("DELETE", "/v1/apps/"+id, nil, nil)
			h.await(id, "end", func(st api.AppStatus) bool { return st.State == api.AppStopped })
		})
		for _, f := range h.Mesos.Frameworks() {
			if f.Name != "testcluster" && !f.Completed {
				t.Errorf("framework of a stopped application = %+v, want it completed", f)
			}
		}
		h.Same()
	})
}

// The nodes acknowledge some heartbeats without committing them. The timeout must count from those too.
func TestAnApplicationGetsItsWholeTimeoutAfterEachHeartbeat(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{})
		server := h.WaitReady().Inside().RESTURL()
		a := application("a")
		a.FailoverTimeoutMs = 8000
		h.register(a)
		for range 4 { // at different offsets from the leader's checks
			for _, pause := range []time.Duration{7800 * time.Millisecond, 900 * time.Millisecond} {
				time.Sleep(pause)
				if status := h.ask(server, "POST", "/v1/apps/a/heartbeat", nil, nil); status != http.StatusOK {
					t.Fatalf("a heartbeat after %v got status %d, want 200", pause, status)
				}
			}
		}
		time.Sleep(12 * time.Second)
		if st := h.status("a"); !st.Expired {
			t.Errorf("after one and a half timeouts, the application is %s, want it expired", st.State)
		}
	})
}

// TestAnApplicationEndsWhenItsDriverSendsNoHeartbeats checks that a silent driver loses its executors, and
// that one that returns in time keeps them.
func TestAnApplicationEndsWhenItsDriverSendsNoHeartbeats(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{})
		h.WaitReady()
		stays, goes := application("stays"), application("goes")
		stays.FailoverTimeoutMs, goes.FailoverTimeoutMs = 4000, 4000
		drive := func(a api.Application) (stop func()) {
			h.register(a)
			done := make(chan struct{})
			var driver sync.WaitGroup
			driver.Go(func() {
				for {
					select {
					case <-done:
						return
					case <-time.After(300 * time.Millisecond):
						h.call("POST", "/v1/apps/"+a.ID+"/heartbeat", nil, nil)
					}
				}
			})
			stop = sync.OnceFunc(func() {
				close(done)
				driver.Wait()
			})
			t.Cleanup(stop)
			return stop
		}
		stopDriver := drive(stays)
		silence := drive(goes)
		h.scale("stays", 2)
		h.scale("goes", 2)
		kept, lost := h.running("stays", 2), h.running("goes", 2)
		silence()
		st := h.await("goes", "end of an application without a driver", func(st api.AppStatus) bool { return st.State == api.AppStopped })
		if !strings.Contains(st.Reason, "not heard of for 4s") || st.StoppedAt == nil {
			t.Errorf("stopped application = %+v, want the reason 'not heard of for 4s' and a stop time", st)
		}
		h.gone(lost)
		if again := h.register(stays); again.ID != "stays" {
			t.Errorf("second registration = %+v, want the ID 'stays'", again)
		}
		if after := h.running("stays", 2); !maps.Equal(after, kept) {
			t.Errorf("PIDs of the executors = %v, want them unchanged: %v", after, kept)
		}
		if status := h.call("POST", "/v1/apps", goes, nil); status != http.StatusConflict && status != http.StatusGone {
			t.Errorf("the id of a stopped application: %d", status)
		}
		stopDriver()
	})
}

// All nodes are down for longer than the failover timeout.
func TestAClusterOutageDoesNotCountTowardTheFailoverTimeout(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{})
		h.WaitReady()
		a := application("app")
		a.FailoverTimeoutMs = time.Minute.Milliseconds()
		h.register(a)
		h.scale("app", 1)
		before := h.running("app", 1)
		for _, n := range h.Nodes() {
			n.Crash()
		}
		time.Sleep(5 * time.Minute) // Mesos waits for ten
		for _, n := range h.Nodes()[:2] {
			n.Start()
		}
		// Once another application has timed out, the new leader has also checked the first one.
		silent := application("silent")
		silent.FailoverTimeoutMs = apphost.MinFailoverTimeout.Milliseconds()
		h.register(silent) // although the third node has not started yet
		h.await("silent", "its timeout", func(st api.AppStatus) bool { return st.State == api.AppStopped })
		h.ok("POST", "/v1/apps/app/heartbeat", nil, nil)
		h.Nodes()[2].Start()
		if after := h.running("app", 1); !maps.Equal(after, before) {
			t.Errorf("PIDs of the executors after the outage = %v, want them unchanged: %v", after, before)
		}
	})
}

// TestOneApplicationDoesNotDisturbAnother has one application that Mesos refuses,
// and one whose executors fit on no agent.
func TestOneApplicationDoesNotDisturbAnother(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{})
		leader := h.WaitReady()
		h.register(application("huge", "spark.executor.memory", "900g"))
		h.register(application("taken", "spark.mesos.driver.frameworkId", "no-such-framework"))
		h.scale("huge", 1)
		h.scale("taken", 1)
		h.register(application("good"))
		h.scale("good", 2)
		h.running("good", 2)
		h.Until("the reason why nothing starts", func() bool {
			leader = h.WaitReady() // only the current leader knows it
			var st api.AppStatus
			h.ask(leader.Inside().RESTURL(), "GET", "/v1/apps/huge", nil, &st)
			return strings.Contains(st.Problem, "900") || strings.Contains(st.Problem, "MiB")
		})
		h.Until("a follower to know which rule holds back the agents", func() bool {
			var st api.AppStatus
			h.ask(h.Others(leader)[0].Inside().RESTURL(), "GET", "/v1/apps/huge", nil, &st)
			w := st.Waiting
			return w != nil && len(w.HeldBack) == 1 && w.HeldBack[0].Rule == "mem" && w.HeldBack[0].Agents == w.Agents
		})
		for path, a := range map[string]api.Application{
			"spark.executor.memory":          application("bad", "spark.executor.memory", "much"),
			"spark.mesos.principal.file":     application("bad", "spark.mesos.principal.file", "/etc/passwd"),
			"user":                           {Name: "n", DriverURL: "spark://a@b:1", SparkHome: "/s", User: "somebody-else"},
			"driverUrl":                      {Name: "n", DriverURL: "http://b:1", SparkHome: "/s"},
			"spark.mesos.driver.frameworkId": application("bad", "spark.mesos.driver.frameworkId", leader.Inside().State().Framework().ID),
		} {
			if status := h.call("POST", "/v1/apps", a, nil); status < 400 || status >= 500 {
				t.Errorf("registration with an invalid %s = %d, want 4xx", path, status)
			}
		}
		other := application("good")
		other.DriverURL = "spark://CoarseGrainedScheduler@127.0.0.1:7001"
		if status := h.call("POST", "/v1/apps", other, nil); status != http.StatusConflict {
			t.Errorf("another driver under the same id: %d", status)
		}
	})
}

// TestANodeRecoversApplicationsFromASnapshot stops a node before the applications
// are registered; it leads soon after its return.
func TestANodeRecoversApplicationsFromASnapshot(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{Tune: func(_ *dispatcher.Config, r *raftstore.Config) {
			r.SnapshotThreshold, r.SnapshotInterval, r.TrailingLogs = 20, 50*time.Millisecond, 5
		}})
		late := h.Others(h.WaitReady())[0]
		late.Crash()
		before := make(map[string]map[string]int)
		for _, id := range []string{"a", "b", "c"} {
			h.register(application(id))
			h.scale(id, 2)
			before[id] = h.running(id, 2)
		}
		h.Until("snapshots", func() bool {
			for _, n := range h.Running() {
				h.scale("a", 2)
				if st := n.Inside().Store().Status(); st.SnapshotAt+20 < st.Applied || st.SnapshotAt == 0 {
					return false
				}
			}
			return true
		})
		late.Start()
		h.Until("the snapshot to be installed", func() bool { return late.Inside().Store().Status().Restores > 0 })
		late.Lead()
		for id, pids := range before {
			h.scale(id, 3)
			after := h.running(id, 3)
			for executor, pid := range pids {
				if after[executor] != pid {
					t.Errorf("%s: PIDs of the executors = %v, want them to include %v", id, after, pids)
				}
			}
		}
		h.Same()
	})
}
