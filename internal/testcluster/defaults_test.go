package testcluster_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

func TestADefaultTimeLimitEndsADriverWhoseDownloadHangs(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{Conf: map[string]string{
			"spark.mesos.dispatcher.driverDefault.spark.mesos.dispatcher.driver.maxRunTime": "2s",
		}})
		silent := c.Serve(func(_ http.ResponseWriter, r *http.Request) {
			select {
			case <-r.Context().Done():
			case <-t.Context().Done():
			}
		})
		leader := c.WaitReady()
		conf := map[string]string{"spark.mesos.uris": silent + "/a.jar"}
		id := c.Submit(leader, testcluster.Submission{Key: "hangs", Supervise: true, Conf: conf})
		c.WaitDriver(id, func(d *fsm.Driver) bool { return len(d.Attempts) > 0 })
		leader.Crash()
		if d := c.WaitDriverState(id, fsm.DriverKilled); !strings.Contains(d.Reason, "has not started within its maximum time of 2s") {
			t.Errorf("reason = %q, want it to say that the driver has not started within 2s", d.Reason)
		}
	})
}
