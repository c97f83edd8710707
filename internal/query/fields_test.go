package query

import (
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// In these tests, the exceptions to Reads are the fields that the API doesn't show, and the
// exceptions to Written are the ones that come from somewhere else.

func TestEveryFieldOfADriverIsShown(t *testing.T) {
	driver := func() *fsm.Driver {
		d := testutil.Filled[fsm.Driver]()
		d.State, d.Attempts[0].Last.State = fsm.DriverFailed, int32(fsmpb.TaskFailed)
		d.Run.Detached = false
		return d
	}
	show := func(d *fsm.Driver) api.Driver { return Driver(d, nil) }
	testutil.ReadsEveryField(t, driver, show, "Spent OwnCost KeptAsFailure "+ // see Cost
		"Seq Spec Files Exclusive FinishSeq Drops DueMs WaitingMs Origin TimeLimits.KeepMs FinishedClockMs "+
		"Run.Cron Run.Timezone Run.Held Run.Uncertain NamedRun.Key NamedRun.Generations NamedRun.Job "+
		"Attempts.ExecutorAgentID Attempts.TaskUser Attempts.UnknownClockMs "+
		"ExecutorCores ExecutorMemMiB Attempts.LaunchedClockMs Attempts.StartedClockMs Attempts.SecretHash Attempts.FetchHash Attempts.Restored Unconfirmed Attempts.Last.TaskId Attempts.Last.ExecutorId Attempts.Last.Uuid Attempts.Last.Result")
	testutil.WritesEveryField(t, new(Driver(driver(), nil)), "Summary.Held AppResource AppArgs Properties Environment WebUIURL "+
		"HistoryURL Waiting Cost Forgotten")
}

func TestEveryFieldOfAQuotaIsShown(t *testing.T) {
	testutil.ReadsEveryField(t, testutil.Filled[fsm.Quota], toAPIQuota, "")
	testutil.WritesEveryField(t, new(toAPIQuota(testutil.Filled[fsm.Quota]())), "")
}

func TestEveryFieldOfAnEventIsShown(t *testing.T) {
	testutil.ReadsEveryField(t, testutil.Filled[fsm.ClusterEvent], toAPIEvent, "ClockMs Job.Queue Job.User FormerQueue")
	testutil.WritesEveryField(t, new(toAPIEvent(testutil.Filled[fsm.ClusterEvent]())), "")
}

func TestEveryFieldOfACertificateIsShown(t *testing.T) {
	show := func(c *fsm.Certificate) []api.Certificate {
		return Certificates(&fsm.Node{Id: "n", Certificates: []*fsm.Certificate{c}}, "host:1", time.UnixMilli(100))
	}
	testutil.ReadsEveryField(t, testutil.Filled[fsm.Certificate], show, "")
	testutil.WritesEveryField(t, new(show(testutil.Filled[fsm.Certificate]())), "")
}
