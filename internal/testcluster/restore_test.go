package testcluster_test

import (
	"bytes"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// The driver is launched between two restores, so both its secret and its framework id are random. The leader
// dies while it recovers them.
func TestAnAdoptedDriverKeepsItsIdentityAndItsQueue(t *testing.T) {
	c := testcluster.New(t, testcluster.Options{Memory: true, Backends: true})
	leader, cl := c.Ready(), clientOf(t, c)
	pause := func(paused bool) {
		_, err := cl.SetQuota(c.Ctx(), api.QuotaChange{Queue: "default", Paused: &paused})
		c.Do(err)
	}
	pause(true)
	id := c.Submit(leader, testcluster.Submission{
		Key: "job", Command: c.Journal.Until("job"), Conf: map[string]string{sparkconf.DriverLabels.Name: "ha-dispatcher.identity:-AAAAAAAA"},
	})
	var backup bytes.Buffer
	c.Do(cl.SaveSnapshot(c.Ctx(), &backup))
	restore := func() {
		c.Until("the restore", func() bool { return cl.RestoreSnapshot(c.Ctx(), bytes.NewReader(backup.Bytes())) == nil })
	}
	restore()
	pause(false)
	want := c.In(id, fsm.DriverRunning).Current()
	trap := c.Arm(dispatcher.FailLaunchesRead, testcluster.CrashThere)
	restore()
	c.Snap(trap)

	// The client retries until the next leader knows the driver.
	app, _, err := clientOf(t, c).RegisterApp(c.Ctx(), api.Application{
		Name: "app", DriverURL: "spark://CoarseGrainedScheduler@127.0.0.1:1", SparkHome: "/spark",
		Properties: map[string]string{sparkconf.FrameworkID.Name: want.FrameworkID},
	}, "key", 0)
	c.Do(err)
	c.Ready().WaitState("the application to count for the driver's queue", func(s *fsm.State) bool {
		a, found := s.App(app.ID)
		return found && a.Owner.GetQueue() == "default" && a.Owner.GetTaskId() == id
	})
	got := c.In(id, fsm.DriverRunning).Current()
	if got.FrameworkID != want.FrameworkID || got.AgentHost != want.AgentHost || len(got.SecretHash) == 0 || !bytes.Equal(got.SecretHash, want.SecretHash) {
		t.Errorf("the attempt is %+v, and was %+v", got, want)
	}
	c.Runs("job", 1)
	c.Consistent()
}
