package backendtest_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/backendtest"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// tally counts what the schedulers of all nodes are told.
type tally struct{ lost, errors atomic.Int32 }

func (*tally) Initialize(backend.SchedulerBackend) {}
func (s *tally) ExecutorLost(string, string)       { s.lost.Add(1) }
func (s *tally) Error(string)                      { s.errors.Add(1) }

// removedPool returns a cluster that had two executors until its failover timeout expired.
func removedPool(t *testing.T, told *tally, frameworkID string) *cluster {
	t.Helper()
	m := mesostest.Start(t, mesostest.Options{VirtualTime: true})
	c := backendtest.Start(t, m, func(cfg backend.Config) (*backend.Coarse, error) {
		cfg.Scheduler = told
		cfg.Context = backend.Context{AppName: "pool", SparkHome: "/opt/spark", DriverURL: "spark://pool@127.0.0.1:7078", Conf: map[string]string{
			"spark.executor.cores": "1", "spark.dynamicAllocation.enabled": "true", "spark.mesos.driver.failoverTimeout": "3",
		}}
		if frameworkID != "" {
			cfg.Context.Conf["spark.mesos.driver.frameworkId"] = frameworkID
		}
		b, err := backend.New(cfg)
		if err == nil {
			if err := b.StartAgain(t.Context()); !errors.Is(err, backend.ErrNotStarted) {
				t.Errorf("StartAgain before Start = %v, want ErrNotStarted", err)
			}
		}
		return b, err
	}, storetest.Options{})
	scale(c, c.Leader(), 2)
	for _, n := range c.Nodes {
		c.Network.Cut(n.Addr, m.Addr())
		c.Network.Reset(n.Addr, m.Addr())
	}
	c.Until("Mesos to kill the executors", func() bool { return len(m.Tasks(mesos.TASK_RUNNING)) == 0 })
	c.Network.Heal()
	c.Until("every node to report both executors and the removal", func() bool { return told.lost.Load() == 6 && told.errors.Load() == 3 })
	return c
}

func TestARemovedApplicationStartsAgainWhileItsLeaderDies(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var told tally
		c := removedPool(t, &told, "")
		old := c.Leader()
		before := old.Inside().ApplicationID()
		var calls sync.WaitGroup
		for _, n := range c.Others(old) {
			calls.Go(func() {
				if err := n.Inside().StartAgain(c.Ctx()); err != nil {
					t.Errorf("StartAgain on %s: %v", n.ID, err)
				}
			})
		}
		old.Crash()
		calls.Wait()
		after := c.Leader().Inside().ApplicationID()

		old.Start() // it replays the removal
		app := old.Inside()
		synctest.Wait()                                 // for its backend's Start
		if err := app.StartAgain(c.Ctx()); err != nil { // it is needless
			t.Fatal(err)
		}
		c.Until("new executors", func() bool { return app.Status().Running == 2 })
		if got := app.ApplicationID(); got != after || got == before {
			t.Errorf("the framework was %s, then %s, then %s; want one change", before, after, got)
		}
		for _, e := range app.Executors() {
			if e.State == fsm.ExecutorRunning && e.Number < 2 {
				t.Errorf("executor %d runs, want only new numbers", e.Number)
			}
		}
		c.Try("the end of the application", func(ctx context.Context) error { return app.Stop(ctx) })
		if got := told.errors.Load(); got != 3 {
			t.Errorf("the removal was reported %d times, want once on each node", got)
		}
		if err := app.StartAgain(c.Ctx()); !errors.Is(err, backend.ErrStopped) {
			t.Errorf("StartAgain after Stop = %v, want ErrStopped", err)
		}
	})
}

func TestAPrescribedFrameworkIDCannotStartAgain(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := removedPool(t, new(tally), "mine")
		err := c.Leader().Inside().StartAgain(c.Ctx())
		if e, ok := errors.AsType[*backend.InvalidError](err); !ok || e.Value != "mine" {
			t.Errorf("StartAgain = %v, want an InvalidError about the id", err)
		}
	})
}
