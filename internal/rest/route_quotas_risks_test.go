package rest

import (
	"context"
	"encoding/json"
	"testing"
	"testing/synctest"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// quickLeader fails the drivers in doomed before it responds to a change of a quota.
type quickLeader struct {
	*node
	doomed []string
}

func (l quickLeader) SetQuota(_ context.Context, c api.QuotaChange, _ dispatcher.Request) error {
	l.apply("", fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: c.Queue, AllowedUsers: *c.AllowedUsers, TaskUser: "u-etl"}})
	for _, id := range l.doomed {
		l.apply("", fsmpb.NumberRejectDriver, &fsmpb.RejectDriver{DriverId: id, Reason: "not allowed"})
	}
	return nil
}

func TestAWarningIncludesDriversThatTheChangeHasAlreadyFailed(t *testing.T) {
	l := quickLeader{node: newNode()}
	l.set = fsm.CommandVersion
	for range maxNamedJobs + 2 {
		l.doomed = append(l.doomed, l.submitNamed("job", ""))
	}
	s := newServer(t, testConfig(), l)
	var list api.QuotaList
	assert.NoError(t, json.Unmarshal(do(s, "POST", "/v1/quotas", `{"queue":"default","allowedUsers":["bob"]}`).Body.Bytes(), &list))
	assert.Equal(t, "the jobs at risk", list.JobsAtRisk, len(l.doomed))
	assert.Contains(t, list.Warnings, "(ann) and 2 more")
}

func TestAWarningIncludesDriversThatWaitForARetry(t *testing.T) {
	l := quickLeader{node: newNode()}
	l.set = fsm.CommandVersion
	id := l.supervised()
	l.launchDriver(id, running())
	l.end(id, fsmpb.TaskFailed)
	assert.Equal(t, "the retrying drivers", l.state.View().Counts().Retrying, 1)
	s := newServer(t, testConfig(), l)
	var list api.QuotaList
	assert.NoError(t, json.Unmarshal(do(s, "POST", "/v1/quotas", `{"queue":"default","allowedUsers":["bob"]}`).Body.Bytes(), &list))
	assert.Equal(t, "the jobs at risk", list.JobsAtRisk, 1)
	assert.Contains(t, list.Warnings, "1 waiting driver will fail", id)
}

func TestAStandInCannotDismissUncertainTimesAndMayRetryAKill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTeams(t)
		c.must(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "finance", StandIn: true}, AddUsers: []string{"olga"}})
		for _, want := range []int{200, 403} { // the first request ends a pause
			s, _ := c.state.View().Schedule("nightly")
			s.DoubtfulMs = 1000 // as after a restore
			assert.Equal(t, "the status", statusOf(c.server, "POST /v1/schedules/nightly/resume", "", c.headers["mia"]...), want)
		}
		deleted := c.ids["/v1/drivers/"][3]
		assert.Contains(t, c.ask("mia", "POST", "/v1/submissions/kill/"+deleted, ""), "already terminated")
	})
}

func TestAWarningNamesApplicationsThatKeepTheUnixUserOfAQueue(t *testing.T) {
	l := quickLeader{node: newNode()}
	l.set = fsm.CommandVersion
	assert.NoError(t, l.SetQuota(t.Context(), api.QuotaChange{Queue: "default", AllowedUsers: &[]string{"ann", "bob"}}, dispatcher.Request{}))
	for _, user := range []string{"ann", "bob"} {
		assert.NoError(t, fsm.ResultError(l.apply("", fsmpb.NumberHostApp, &fsmpb.HostApp{
			App: &fsmpb.RegisterApp{AppId: "of-" + user}, Queue: "default", RegisteredBy: user, FailoverTimeoutMs: 1,
		})))
	}
	body := do(newServer(t, testConfig(), l), "POST", "/v1/quotas", `{"queue":"default","allowedUsers":["bob"]}`).Body.String()
	assert.Contains(t, body, "may not use the queue: of-ann (ann); stop them")
}
