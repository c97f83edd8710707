package jobs

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/node"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/node/nodetest"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// The only server that the client was given never returns.
func TestAWaitOutlastsALongOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := mesostest.Start(t, mesostest.Options{VirtualTime: true})
		c := nodetest.Start(t, m, node.Config{}, storetest.Options{})
		given := c.Leader()
		others := c.Others(given)
		cl, err := client.New(client.Config{Servers: []string{given.Inside().URL()}, Dialer: m.Network()})
		assert.NoError(t, err)
		defer cl.Close()
		job := api.CreateRequest{SparkProperties: map[string]string{"spark.app.name": "d", "spark.mesos.dispatcher.command": "true"}}
		reply, err := cl.Submit(t.Context(), job, "")
		assert.NoError(t, err)
		time.Sleep(5 * time.Second)
		result := make(chan error)
		go func() {
			d, err := (&waiter{c: cl, patient: true, progress: progress{out: io.Discard}}).untilEnded(t.Context(), reply.SubmissionID)
			if err == nil {
				err = unlessFinished(d)
			}
			result <- err
		}()
		time.Sleep(time.Second)
		for _, n := range append(others, given) {
			n.Crash()
		}
		m.EndTask(m.Tasks(mesos.TASK_RUNNING)[0], 0)
		time.Sleep(5 * time.Minute)
		for _, n := range others {
			n.Start()
		}
		select {
		case err := <-result:
			assert.NoError(t, err)
		case <-time.After(time.Minute):
			t.Fatal("the wait has not ended")
		}
	})
}
