package testcluster_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// The driver is launched between two restores, so both its secret and its framework id are random. The leader
// dies while it recovers them.
func TestAnAdoptedDriverKeepsItsIdentityAndItsQueue(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{Backends: true})
		leader, cl := c.WaitReady(), clientOf(t, c)
		pause := func(paused bool) {
			_, err := cl.SetQuota(c.Ctx(), api.QuotaChange{Queue: "default", Paused: &paused})
			c.Must(err)
		}
		pause(true)
		id := c.Submit(leader, testcluster.Submission{
			Key: "job", Command: c.Journal.RunUntilEnd("job"),
			Conf: map[string]string{sparkconf.DriverLabels.Name: "ha-dispatcher.identity:-AAAAAAAA"},
		})
		var backup bytes.Buffer
		c.Must(cl.SaveSnapshot(c.Ctx(), &backup))
		restore := func() {
			c.Must(cl.RestoreSnapshot(c.Ctx(), bytes.NewReader(backup.Bytes())))
		}
		restore()
		resume(t, c)
		pause(false)
		want := c.WaitDriverState(id, fsm.DriverRunning).Current()
		fp := c.Arm(dispatcher.FailLaunchesRead, testcluster.ActionPause) // a crash there could cut off the response
		restore()
		c.WaitTriggered(fp).Crash()

		// The client retries until the next leader knows the driver.
		app, _, err := clientOf(t, c).RegisterApp(c.Ctx(), api.Application{
			Name: "app", DriverURL: "spark://CoarseGrainedScheduler@127.0.0.1:1", SparkHome: "/spark",
			Properties: map[string]string{sparkconf.FrameworkID.Name: want.FrameworkID},
		}, "key", 0)
		c.Must(err)
		c.WaitReady().WaitState("the application to count for the driver's queue", func(s *fsm.State) bool {
			a, found := s.App(app.ID)
			return found && a.Owner.GetQueue() == "default" && a.Owner.GetTaskId() == id
		})
		got := c.WaitDriverState(id, fsm.DriverRunning).Current()
		if got.FrameworkID != want.FrameworkID || got.AgentHost != want.AgentHost || len(got.SecretHash) == 0 || !bytes.Equal(got.SecretHash, want.SecretHash) {
			t.Errorf("the attempt is %+v, and was %+v", got, want)
		}
		c.WaitRuns("job", 1)
		c.CheckConsistent()
	})
}

// Two drivers wait in a backup that is older than their maximum queue time, and one of them has been launched since.
// The leader dies before Mesos has told it so.
func TestAnOldBackupTimesOutOnlyTheDriversThatStillWait(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var passed atomic.Int64
		c := testcluster.New(t, testcluster.Options{Tune: func(d *dispatcher.Config, _ *raftstore.Config) {
			d.Clock = func() time.Time { return time.Now().Add(time.Duration(passed.Load())) }
		}})
		leader, cl := c.WaitReady(), clientOf(t, c)
		_, err := cl.SetQuota(c.Ctx(), api.QuotaChange{Queue: "default", Paused: new(true)})
		c.Must(err)
		submit := func(key string) string {
			return c.Submit(leader, testcluster.Submission{Key: key, Conf: map[string]string{sparkconf.MaxQueueTime.Name: "1h"}})
		}
		launched, waiting := submit("launched"), submit("waiting")
		var backup bytes.Buffer
		c.Must(cl.SaveSnapshot(c.Ctx(), &backup))
		_, err = cl.SetQuota(c.Ctx(), api.QuotaChange{Queue: "default", Paused: new(false), Running: new(uint32(1))})
		c.Must(err)
		c.WaitDriverState(launched, fsm.DriverRunning)
		passed.Store(int64(2 * time.Hour))
		fp := c.Arm(dispatcher.FailSubscribed, testcluster.ActionCrash)
		if err := cl.RestoreSnapshot(c.Ctx(), &backup); !errors.Is(err, client.ErrOutcomeUnknown) { // the crash may cut off the response
			c.Must(err)
		}
		c.WaitTriggered(fp)
		assert.Equal(t, "the drivers that would time out", len(completePlan(t, c).Expire), 1)
		resume(t, c)

		c.WaitDriverState(waiting, fsm.DriverKilled)
		if d := c.WaitDriver(launched, func(d *fsm.Driver) bool { return d.State != fsm.DriverQueued }); d.State != fsm.DriverRunning {
			t.Fatalf("the launched driver is %s (%s), want it to keep running", d.State, d.Reason)
		}
		c.WaitRuns("launched", 1)
		c.CheckConsistent()
	})
}

func TestARetiredClusterStaysAwayFromMesosThroughRestarts(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{Backends: true})
		cl := clientOf(t, c)
		leader := c.WaitReady()
		if _, err := cl.Retire(c.Ctx(), false); err == nil {
			t.Fatal("a connected cluster was retired without force")
		}
		_, err := cl.Retire(c.Ctx(), true)
		c.Must(err)
		leader.Crash()
		for _, n := range c.Others(leader) {
			n.Crash()
		}
		for _, n := range c.Nodes() {
			n.Start()
		}
		c.Try("a submission to be refused", func(ctx context.Context) error {
			a := c.Leader().Submit(ctx, testcluster.Submission{Key: "late", Command: "true"})
			if a.Outcome != testcluster.Refused || !strings.Contains(a.Message, "retired") {
				return fmt.Errorf("got %+v", a)
			}
			return nil
		})
		if ready, checks := c.Leader().Inside().Ready(c.Ctx()); ready {
			t.Errorf("the retired leader is ready, want it not ready: %+v", checks)
		} else if c.Leader().Inside().LeaderStatus().Subscribed {
			t.Errorf("the retired leader is subscribed, want it unsubscribed: %+v", checks)
		}
		_, err = clientOf(t, c).Reinstate(c.Ctx())
		c.Must(err)
		c.WaitReady()
	})
}
