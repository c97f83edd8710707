package nodetest_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"go.uber.org/goleak"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/node"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/node/nodetest"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, testutil.IgnoreClosing) }

type (
	cluster = storetest.Cluster[*node.Node]
	member  = storetest.Node[*node.Node]
)

func connect(t *testing.T, urls ...string) *client.Client {
	t.Helper()
	return connectOver(t, nil, urls...)
}

func connectOver(t *testing.T, network raftstore.Transport, urls ...string) *client.Client {
	t.Helper()
	cl, err := client.New(client.Config{Servers: urls, Dialer: network})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

func TestADriverRunsOnceWhateverHappensToTheLeader(t *testing.T) {
	for name, fault := range map[string]func(*cluster, *member, *mesostest.Mesos){
		"crash":          func(_ *cluster, n *member, _ *mesostest.Mesos) { n.Crash() },
		"stop":           func(_ *cluster, n *member, _ *mesostest.Mesos) { n.Stop() },
		"isolation":      func(c *cluster, n *member, _ *mesostest.Mesos) { c.Network.Isolate(n.Addr) },
		"cut from Mesos": func(c *cluster, n *member, m *mesostest.Mesos) { c.Network.Cut(n.Addr, m.Addr()) },
		"cut from the others": func(c *cluster, n *member, _ *mesostest.Mesos) {
			for _, other := range c.Others(n) {
				c.Network.Cut(n.Addr, other.Addr)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				m := mesostest.Start(t, mesostest.Options{VirtualTime: true})
				c := nodetest.Start(t, m, node.Config{}, storetest.Options{})
				urls := nodetest.URLs(c)
				cl := connectOver(t, m.Network(), urls...)
				reply, err := cl.Submit(c.Ctx(), api.CreateRequest{SparkProperties: map[string]string{
					"spark.app.name": "d", "spark.mesos.dispatcher.command": "true",
				}}, client.NewKey())
				if err != nil {
					t.Fatal(err)
				}
				c.Until("the driver to run", func() bool { return len(m.Tasks(mesos.TASK_RUNNING)) == 1 })

				old := c.Leader()
				fault(c, old, m)
				next := connectOver(t, m.Network(), c.NextLeader(old).Inside().URL())
				m.EndTask(m.Tasks()[0], 0)
				c.Until("the driver to finish", func() bool {
					status, err := next.Status(c.Ctx(), reply.SubmissionID)
					return err == nil && status.DriverState == "FINISHED"
				})

				c.Network.Heal()
				old.Start()
				c.Same()
				if tasks := m.Tasks(); len(tasks) != 1 {
					t.Errorf("tasks = %v, want 1", tasks)
				}
				if now := nodetest.URLs(c); !slices.Equal(now, urls) {
					t.Errorf("the URLs have changed from %v to %v", urls, now)
				}
			})
		})
	}
}

func TestANodeJoins(t *testing.T) {
	c := nodetest.Start(t, mesostest.Start(t, mesostest.Options{}), node.Config{}, storetest.Options{Nodes: 1})
	cl, n := connect(t, nodetest.URLs(c)...), c.Add()
	c.Try("the join", func(ctx context.Context) error {
		_, err := cl.Join(ctx, n.ID, n.Addr, true)
		return err
	})
	n.Lead()
}

func TestMistakesFailTheTest(t *testing.T) {
	var p storetest.Program
	defer p.End()
	wrong := node.Config{Properties: map[string]string{"spark.mesos.maxDrivers": "many"}}
	for want, m := range map[string]*mesostest.Mesos{"mesostest.Start": nil, "spark.mesos.maxDrivers": mesostest.Start(&p, mesostest.Options{})} {
		func() {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("got %q, want a failure with %q", got, want)
				}
			}()
			nodetest.Start(&p, m, wrong, storetest.Options{})
		}()
	}
}
