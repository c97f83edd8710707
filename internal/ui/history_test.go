package ui

import (
	"net/http"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

func TestADateFindsADriverOfWhichOnlyTheOutcomeIsKept(t *testing.T) {
	n, b := fake.NewState(), newBackend(t)
	b.state = n.State
	n.Apply(fsmpb.NumberSetPolicy, &fsm.Policy{MaxDrivers: 9, RetainedDrivers: 1, DedupWindow: 10, HistoryMib: 1})
	id := n.Apply(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "d-", Name: "old-report", Labels: []byte("team:etl")}).DriverId
	n.Launch(id, fsmpb.TaskFinished)
	n.SubmitInState(fsm.DriverKilled)
	p := b.pages(testConfig())
	assert.NotContains(t, getOK(t, p, "/drivers?since=&until="), "old-report")
	list := getOK(t, p, "/drivers?since=2023-11-13&until=2023-11-15&label=team:etl")
	assert.Contains(t, list, "old-report", `value="2023-11-13"`)
	assert.NotContains(t, list, "complete only since", "/resubmit")
	page := getOK(t, p, "/driver?id="+id)
	assert.Contains(t, page, "old-report", "Only its outcome is kept", "core-hours", "team:etl")
	assert.NotContains(t, page, "Submit again", "stderr")

	for range 3000 {
		n.SubmitInState(fsm.DriverKilled)
	}
	assert.Contains(t, getOK(t, p, "/drivers?since=2023-11-13&q=old-report"), "complete only since", "No drivers match")
}

func TestADateFindsAnApplicationOfWhichOnlyTheOutcomeIsKept(t *testing.T) {
	n, b := fake.NewState(), newBackend(t)
	b.state = n.State
	for name := "old-report"; n.State.View().Index() < 410; name = "later" {
		id := n.Apply(fsmpb.NumberHostApp, &fsmpb.HostApp{
			App: &fsmpb.RegisterApp{}, IdPrefix: "app-", FailoverTimeoutMs: 1000, Summary: &fsmpb.AppSummary{Name: name},
		}).AppId
		n.Apply(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: id, Force: true})
	}
	cfg := testConfig()
	cfg.Applications = hosted{}
	p := b.pages(cfg)
	assert.NotContains(t, getOK(t, p, "/apps?q=report"), "old-report")
	list := getOK(t, p, "/apps?q=report&since=2023-11-13")
	assert.Contains(t, list, "old-report", "core-hours")
	assert.NotContains(t, list, "app-0002")
	status, _ := get(t, p, "/apps?since=yesterday")
	assert.Equal(t, "the status for an invalid date", status, http.StatusBadRequest)
}
