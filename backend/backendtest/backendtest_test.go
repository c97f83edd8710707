package backendtest_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"go.uber.org/goleak"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/backendtest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, testutil.IgnoreClosing) }

type (
	cluster = storetest.Cluster[*backend.Coarse]
	member  = storetest.Node[*backend.Coarse]
)

func coarse(cfg backend.Config) (*backend.Coarse, error) {
	cfg.Context = backend.Context{AppName: "pi", SparkHome: "/opt/spark", Conf: map[string]string{
		"spark.driver.host": "127.0.0.1", "spark.driver.port": "7078",
		"spark.executor.cores": "1", "spark.dynamicAllocation.enabled": "true",
	}}
	return backend.New(cfg)
}

func TestTheNextLeaderReplacesAFailedExecutor(t *testing.T) {
	for name, fault := range map[string]func(*cluster, *member){
		"crash":     func(_ *cluster, n *member) { n.Crash() },
		"stop":      func(_ *cluster, n *member) { n.Stop() },
		"isolation": func(c *cluster, n *member) { c.Network.Isolate(n.Addr) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				m := mesostest.Start(t, mesostest.Options{VirtualTime: true})
				c := backendtest.Start(t, m, coarse, storetest.Options{})
				old := c.Leader()
				if err := old.Inside().RequestTotalExecutors(c.Ctx(), backend.Totals{Executors: 2}); err != nil {
					t.Fatal(err)
				}
				c.Until("two executors", func() bool { return len(m.Tasks(mesos.TASK_RUNNING)) == 2 })

				fault(c, old)
				m.EndTask(m.Tasks()[0], 1)
				c.Until("a replacement", func() bool { return len(m.Tasks()) == 3 && len(m.Tasks(mesos.TASK_RUNNING)) == 2 })

				c.Network.Heal()
				old.Start()
				old.Lead()
				c.Try("the end of the application", func(ctx context.Context) error { return old.Inside().Stop(ctx) })
				if tasks := m.Tasks(); len(tasks) != 3 {
					t.Errorf("tasks = %v, want 3", tasks)
				}
			})
		})
	}
}

func TestALeaderIsCutFromMesosUntilTheNetworkHeals(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m := mesostest.Start(t, mesostest.Options{VirtualTime: true})
		c := backendtest.Start(t, m, coarse, storetest.Options{Nodes: 1})
		n := c.Leader()
		c.Until("a subscription", func() bool { return n.Inside().Status().Subscribed })
		c.Network.Cut(n.Addr, m.Addr())
		c.Until("the subscription to end", func() bool { return !n.Inside().Status().Subscribed })
		c.Network.Heal()
		c.Until("another subscription", func() bool { return n.Inside().Status().Subscribed })
	})
}

func TestMistakesFailTheTest(t *testing.T) {
	var p storetest.Program
	defer p.End()
	for want, m := range map[string]*mesostest.Mesos{"mesostest.Start": nil, "spark.app.name": mesostest.Start(&p, mesostest.Options{})} {
		func() {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("got %q, want a failure with %q", got, want)
				}
			}()
			backendtest.Start(&p, m, backend.New, storetest.Options{}) // without a Context
		}()
	}
}

func TestANodeThatRestartsDuringStopStillEndsTheExecutors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := mesostest.Start(t, mesostest.Options{VirtualTime: true})
		c := backendtest.Start(t, m, coarse, storetest.Options{Nodes: 1})
		n := c.Leader()
		app := n.Inside()
		request := func() error { return app.RequestTotalExecutors(c.Ctx(), backend.Totals{Executors: 1}) }
		if err := request(); err != nil {
			t.Fatal(err)
		}
		c.Until("an executor", func() bool { return len(m.Tasks(mesos.TASK_RUNNING)) == 1 })

		c.Network.Cut(n.Addr, m.Addr())
		c.Until("the subscription to end", func() bool { return !app.Status().Subscribed })
		go app.Stop(t.Context())
		c.Until("the stop to be committed", func() bool { return errors.Is(request(), backend.ErrStopped) })
		n.Crash()
		c.Network.Heal()
		n.Start()
		c.Until("the executor to end", func() bool { return len(m.Tasks(mesos.TASK_RUNNING)) == 0 })
	})
}
