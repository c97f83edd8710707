package ui

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestADriversPageShowsWhatItNeedsAndItsRetryLimit(t *testing.T) {
	b := newBackend(t)
	b.apply(fsmpb.NumberSetPolicy, &fsm.Policy{MaxDrivers: 9, RetainedDrivers: 9, RetryWaitMaxS: 60, DedupWindow: 10, MaxRetries: 77})
	b.waiting = &api.Placement{Reason: "no offers"}
	d := description("train")
	d.GPUs, d.Supervise = 2, true
	d.Ports = append(d.Ports, 4711)
	p := b.pages(testConfig())
	page := getOK(t, p, "/driver?id="+b.submit(d))
	assert.Contains(t, page, "on one agent, 2 gpus", "GPUs", "4711")
	assert.Contains(t, between(t, page, "Retry limit", "Client Spark version"), ">77<")
	own := b.submitRaw(&fsmpb.SubmitDriver{Supervise: true, MaxRetries: 55, Spec: []byte("damaged")})
	assert.Contains(t, getOK(t, p, "/driver?id="+own), ">55<")
}

func TestADroppedAttemptHasNoRunTimeAndNoLinks(t *testing.T) {
	b := newBackend(t)
	pr := &pageRequest{Pages: b.pages(testConfig()), req: httptest.NewRequest(http.MethodGet, "/", nil), view: b.state.View()}
	a := &fsm.Attempt{TaskID: "t", AgentID: testAgent, FrameworkID: "fw-t", LaunchedMs: 1, EndedMs: 2, Dropped: true}
	row := pr.attemptRow(a)
	assert.Equal(t, "the outcome", row.Outcome, "DROPPED")
	assert.Equal(t, "the reason", row.Why, "Mesos did not start it.")
	assert.Equal(t, "the link to the history server", row.History, "")
	assert.Equal(t, "the link to the sandbox", row.Sandbox, "")
	assert.Equal(t, "the run time", pr.runTimeMs(&fsm.Driver{Attempts: []*fsm.Attempt{a}}), -1)
}

func TestARetriedDriverIsListedWithItsAttempt(t *testing.T) {
	d := &fsm.Driver{State: fsm.DriverRunning, NextAttempt: 2, Attempts: []*fsm.Attempt{{Number: 1, AgentHost: "h"}}}
	assert.Equal(t, "the detail", driverDetail(d), "attempt 2 on h")
}

func TestADriversPageHidesALinkWithASecret(t *testing.T) {
	b := newBackend(t)
	d := description("job")
	d.Properties = append(d.Properties, launch.KV{Key: sparkconf.DriverWebUIURL.Name, Value: "http://h/hunter2"})
	slices.SortFunc(d.Properties, func(a, b launch.KV) int { return strings.Compare(a.Key, b.Key) })
	id := b.submit(d)
	b.report(b.launch(id), fsmpb.TaskRunning, "", -1)
	assert.NotContains(t, getOK(t, b.pages(testConfig()), "/driver?id="+id), "hunter2")
}

func TestADriversPageNamesALostFileWhileThatMatters(t *testing.T) {
	b := newBackend(t)
	hash := strings.Repeat("a", 64)
	b.apply(fsmpb.NumberAddFile, &fsmpb.AddFile{File: &fsmpb.File{Sha256: hash}})
	id := b.submitRaw(&fsmpb.SubmitDriver{Files: []string{hash}})
	f, _ := b.state.View().AnyFile(hash)
	b.apply(fsmpb.NumberUpdateFiles, &fsmpb.UpdateFiles{Mark: []*fsmpb.File{{Sha256: hash, UsedMs: f.UsedMs, Lost: true}}})
	p := b.pages(testConfig())
	assert.Contains(t, getOK(t, p, "/driver?id="+id), "no node has its uploaded file")
	b.apply(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: id})
	assert.NotContains(t, getOK(t, p, "/driver?id="+id), "no node has its uploaded file")
}
