package apphost

import (
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// In these tests, the exceptions to Reads are the fields that the API doesn't show, and the
// exceptions to Written are the ones that come from somewhere else.

func TestEveryFieldOfAnExecutorIsShown(t *testing.T) {
	failed := func() *fsm.Executor {
		e := testutil.Filled[fsm.Executor]()
		e.State = fsm.ExecutorFailed
		e.Last.State = int32(fsmpb.TaskFailed)
		e.Dropped = false
		return e
	}
	testutil.ReadsEveryField(t, failed, func(e *fsm.Executor) any { return apiExecutor(e, query.Redact) },
		"AppID FrameworkID StartedMs EndSeq Last.TaskId Last.ExecutorId Last.Uuid Last.Result RunningClockMs KillClockMs Name First Key "+
			"Ports Uploads")
	testutil.WritesEveryField(t, new(apiExecutor(failed(), query.Redact)), "")
}

type leaderless struct{ Log }

func (leaderless) Leader() (m raftstore.Member, term uint64, known bool) { return }

func TestEveryFieldOfAnApplicationIsShown(t *testing.T) {
	now := func() time.Time { return time.UnixMilli(1) }
	h := &Host{cfg: Config{Log: leaderless{}, Clock: now, LogTime: now}}
	show := func(a *fsm.App) api.AppStatus { return h.status(fsm.New().View(), a) }
	testutil.ReadsEveryField(t, testutil.Filled[fsm.App], show,
		"Seq Spec Origin SecretHash SecretSalt Heard NextNumber NextEnd AgentExecutors Agents Owner.User Owner.TaskId "+
			"User "+ // Owner.TaskUser replaces it
			"Framework.State Framework.Master Framework.Message Framework.SinceMs Framework.Restored Framework.Former Framework.Retired "+
			"Framework.Owner Totals.Hosts.Tasks TotalsMs TotalsClockMs MaxAgentFailures ExcludeMs Options Spent Summary.Name "+
			"Exclusions.Failures Exclusions.Drops Exclusions.NotBeforeMs Exclusions.FailedMs")
	testutil.WritesEveryField(t, new(show(testutil.Filled[fsm.App]())), "Expired AgentExecutors Live Running Draining Cores GPUs "+
		"Exclusions.ByDriver Exclusions.AgentID Exclusions.Until Nodes Leader LeaderURL HeldBack Problem Waiting DriverID "+
		"WebUIURL HistoryURL Warnings Cost Forgotten")
}
