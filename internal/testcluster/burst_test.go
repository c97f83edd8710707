package testcluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/apphost"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// burst is a cluster of eight cores for drivers that get their executors from the nodes. Their Spark only
// waits for a file with the driver's name; the test talks to the nodes in its place.
type burst struct {
	*hosting
	home string
	ids  []string
}

func newBurst(t *testing.T, conf map[string]string) *burst { return newBurstOn(t, "", conf) }

// newBurstOn uses an external master, if one is given.
func newBurstOn(t *testing.T, master string, conf map[string]string) *burst {
	b := &burst{hosting: &hosting{tb: t}, home: t.TempDir()}
	script := filepath.Join(b.home, "bin", "spark-submit")
	if err := os.Mkdir(filepath.Dir(script), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(script, []byte("#!/bin/sh\nuntil [ -e "+b.home+"/$2 ]; do sleep 0.05; done\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(b.home, "job.jar"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	conf["spark.home"], conf["spark.mesos.dispatcher.driverMaster"], conf["spark.mesos.dispatcher.pluginUri"] = b.home, "spark+mesos://", script
	b.Cluster = testcluster.New(t, testcluster.Options{
		Master: master, Backends: true, Conf: conf, Mesos: localmesos.Options{Resources: "cpus:4;mem:16384"},
		TuneHost: func(c *apphost.Config) {
			timing := c.Tune
			c.Tune = func(cfg *backend.Config) {
				timing(cfg)
				cfg.Command = func(backend.ExecutorSpec) (*mesos.CommandInfo, error) {
					return &mesos.CommandInfo{Value: new("exec sleep 100000")}, nil
				}
			}
		},
	})
	b.Journal.Install("spark-submit", func(p *localmesos.Process, args []string) int { return b.Journal.Await(p, args[1]) })
	b.WaitReady()
	return b
}

func (b *burst) submit(n int) {
	for range n {
		var res api.SubmissionResponse
		b.ok("POST", "/v1/submissions/create", api.CreateRequest{
			Action: api.ActionCreate, AppResource: filepath.Join(b.home, "job.jar"), MainClass: "Main", AppArgs: []string{}, ClientSparkVersion: "3.5.1",
			EnvironmentVariables: map[string]string{}, SparkProperties: map[string]string{"spark.app.name": fmt.Sprint("job", len(b.ids))},
		}, &res)
		b.ids = append(b.ids, res.SubmissionID)
	}
}

// settled waits until this many drivers run, and the last one waits for the given reason.
func (b *burst) settled(running int, reason string) {
	b.tb.Helper()
	b.WaitDriverState(b.ids[running-1], fsm.DriverRunning)
	b.Until("the reason "+reason, func() bool {
		var d api.Driver
		b.ok("GET", "/v1/drivers/"+b.ids[len(b.ids)-1], nil, &d)
		return d.Waiting != nil && strings.Contains(d.Waiting.Reason, reason)
	})
	if n := b.WaitReady().State().Counts().Active; n != running {
		b.tb.Fatalf("%d drivers are launched, want %d", n, running)
	}
}

// finish lets every driver register its application, and end once that has had an executor.
func (b *burst) finish(ids []string) {
	b.tb.Helper()
	registered := make(map[string]bool)
	b.Until("all jobs", func() bool {
		v, done := b.WaitReady().State().View(), true
		for _, id := range ids {
			d, _ := v.Driver(id)
			if done = done && d.State == fsm.DriverFinished; d.State != fsm.DriverRunning {
				continue
			}
			if !registered[id] {
				a := application(d.Name, "spark.mesos.driver.frameworkId", d.Current().FrameworkID)
				delete(a.Properties, "spark.dynamicAllocation.enabled") // by default, executors take everything
				delete(a.Properties, "spark.executor.cores")
				b.register(a)
				registered[id] = true
			}
			v.Live(d.Name, func(e *fsm.Executor) bool {
				if e.State == fsm.ExecutorRunning {
					b.ok("DELETE", "/v1/apps/"+d.Name, nil, nil)
					b.Must(os.WriteFile(filepath.Join(b.home, d.Name), nil, 0o644)) // for a real Mesos
					b.End(d.Name, 0)
				}
				return e.State != fsm.ExecutorRunning
			})
		}
		return done
	})
}

func TestABurstOfDriversFinishesWhileLeadersDie(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		b := newBurst(t, map[string]string{})
		b.submit(10)
		b.settled(4, "waiting for room for an executor: the driver fits, but not together with its first executor")
		dead := b.WaitReady()
		dead.Crash()
		b.settled(4, "those of 4 launched drivers")
		dead.Start()

		fp := b.Arm(dispatcher.FailIntentCommitted, testcluster.ActionCrash)
		b.finish(b.ids[:1])
		b.WaitTriggered(fp).Start()
		b.finish(b.ids)
		b.Same()
	})
}

func TestABurstOfDriversFinishesUnderALimit(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		b := newBurst(t, map[string]string{})
		b.ok("POST", "/v1/quotas", api.QuotaChange{Queue: "default", TotalCores: new(5.0)}, nil)
		b.submit(5)
		b.settled(2, "queue 'default' uses 4 of 5 cores in total, and this driver with one executor needs 2")
		if backlog := b.WaitReady().State().View().Backlog(); backlog.Shared > 1 {
			t.Errorf("drivers without room for an executor don't count as held: %+v", backlog)
		}
		b.WaitReady().Crash()
		b.finish(b.ids)
	})
}

func TestDriversFillTheClusterWithoutTheReserve(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		b := newBurst(t, map[string]string{"spark.mesos.dispatcher.reserveForExecutors": "false"})
		b.submit(9)
		b.settled(8, "0 of 2 agents have 1 cpu free")
	})
}
