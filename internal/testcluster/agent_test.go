package testcluster_test

import (
	"net/http"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// An agent restarts while it fetches the files of a driver, which is then launched again.
func TestADriverIsRelaunchedIfItsAgentRestartsDuringTheFetchOnEachMesos(t *testing.T) {
	subtest(t, "embedded", func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		interruptFetch(t, c, func(d *fsm.Driver) {
			c.Must(c.Mesos.StopAgent(d.Current().AgentID))
			c.Must(c.Mesos.StartAgent(d.Current().AgentID))
		})
	})
	t.Run("real", func(t *testing.T) {
		m := realmesos.Require(t, realmesos.Options{Separate: true})
		interruptFetch(t, testcluster.New(t, testcluster.Options{Master: m.Addr()}), func(*fsm.Driver) {
			if err := m.KillAgent(0); err != nil {
				t.Fatal(err)
			}
			if err := m.RestartAgent(t.Context(), 0); err != nil {
				t.Fatal(err)
			}
		})
	})
}

func interruptFetch(t *testing.T, c *testcluster.Cluster, restart func(*fsm.Driver)) {
	asked, restarted := make(chan struct{}, 10), make(chan struct{})
	files := c.Serve(func(_ http.ResponseWriter, r *http.Request) {
		asked <- struct{}{}
		select {
		case <-restarted:
		case <-r.Context().Done():
		}
	})
	id := c.Submit(c.WaitReady(), testcluster.Submission{
		Key: "d", Command: "true", Conf: map[string]string{"spark.mesos.uris": files + "/file"},
	})
	c.Until("the agent to fetch the file", func() bool { return len(asked) > 0 })
	restart(c.WaitDriverState(id, fsm.DriverLaunching))
	close(restarted)
	d := c.WaitDriver(id, func(d *fsm.Driver) bool { return d.State.Terminal() })
	if d.State != fsm.DriverFinished {
		t.Fatalf("the driver's state: got %s (%s), want %s", d.State, d.Reason, fsm.DriverFinished)
	}
	assert.Equal(t, "the driver's retries", d.Retries, 0)
	assert.Equal(t, "the number of attempts", len(d.Attempts), 2)
	assert.Equal(t, "whether the first attempt was dropped", d.Attempts[0].Dropped, true)
}
