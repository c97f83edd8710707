package fsm

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func importOf(id string, state DriverState, attempt uint32) *fsmpb.ImportDriver {
	c := &fsmpb.ImportDriver{
		FrameworkId: "fw", State: string(state),
		Driver: &fsmpb.SubmitDriver{DriverId: id, Name: "job", Cores: 1, MemMib: 1024, Supervise: true, SubmittedMs: startMs - 9000},
	}
	if state != DriverQueued {
		c.Attempt, c.TaskId, c.AgentId, c.AppId, c.LaunchedMs = attempt, TaskID(id, attempt), "agent-1", "fw-"+TaskID(id, attempt), startMs-8000
	}
	return c
}

func TestAnImportedDriverKeepsItsStateAndAttempts(t *testing.T) {
	n := newNode(t)
	n.policy(func(p *Policy) { p.MaxDrivers = 1 })
	for _, id := range []string{"q-1", "q-2", "q-3"} { // upstream's queue has no limit
		n.ok(fsmpb.NumberImportDriver, importOf(id, DriverQueued, 0))
	}
	n.ok(fsmpb.NumberImportDriver, importOf("run", DriverRunning, 0))
	n.ok(fsmpb.NumberImportDriver, importOf("rerun", DriverRunning, 5))
	retry := importOf("retry", DriverRetrying, 1)
	retry.Retries, retry.WaitS, retry.NotBeforeMs = 2, 2, startMs+5000
	retry.Last = &Status{State: int32(fsmpb.TaskFailed), Message: "exit 1"}
	n.ok(fsmpb.NumberImportDriver, retry)
	fw := n.s.Framework()
	assert.Equal(t, "State", fw.State, FrameworkNew)
	assert.Equal(t, "ID", fw.ID, "fw")
	wantCode(t, n.framework(FrameworkSubscribe, "other").Code, CodeFrameworkID)
	wantCode(t, n.framework(FrameworkSubscribe, "fw").Code, CodeOK)
	checkInvariants(t, n.s)

	var queue []string
	n.s.View().Waiting(func(d *Driver) bool { queue = append(queue, d.ID); return true })
	if strings.Join(queue, " ") != "q-1 q-2 q-3" || n.driver("q-1").SubmittedMs != startMs-9000 {
		t.Errorf("queue %v with q-1 submitted at %d, want [q-1 q-2 q-3] and %d", queue, n.driver("q-1").SubmittedMs, int64(startMs-9000))
	}
	if task := n.launch("q-1"); task != "q-1" {
		t.Errorf("task %s, want q-1", task)
	}
	d := n.driver("retry")
	assert.Equal(t, "State", d.State, DriverRetrying)
	assert.Equal(t, "Retries", d.Retries, 2)
	assert.Equal(t, "WaitSeconds", d.WaitSeconds, 2)
	assert.Equal(t, "NotBeforeMs", d.NotBeforeMs, startMs+5000)
	assert.Equal(t, "LastStatus().Message", d.LastStatus().Message, "exit 1")
	if task := n.launch("retry"); task != "retry-retry-2" {
		t.Errorf("next task of a driver with two failures is %s, want retry-retry-2", task)
	}
	n.status("rerun-retry-5", fsmpb.TaskRunning)
	n.status("rerun-retry-5", fsmpb.TaskFinished)
	d = n.driver("rerun")
	assert.Equal(t, "State", d.State, DriverFinished)
	assert.Equal(t, "AttemptsForgotten", d.AttemptsForgotten, 4)
	checkInvariants(t, n.s)
}

func TestAnImportedTaskThatMesosDoesNotKnowMayHaveRun(t *testing.T) {
	n := newNode(t)
	n.ok(fsmpb.NumberImportDriver, importOf("again", DriverRunning, 0))
	once := importOf("once", DriverRunning, 0)
	once.Driver.Supervise = false
	n.ok(fsmpb.NumberImportDriver, once)
	n.framework(FrameworkSubscribe, "fw")
	for id, want := range map[string]DriverState{"again": DriverRetrying, "once": DriverLost} {
		n.status(id, fsmpb.TaskLost, reason(reasonReconciliation))
		if d := n.driver(id); d.State != want {
			t.Errorf("%s is %s, want %s", id, d.State, want)
		}
	}
}

func TestAnImportMayBeRepeatedAndEndsWithTheFirstSubscription(t *testing.T) {
	n := newNode(t)
	n.ok(fsmpb.NumberImportDriver, importOf("a", DriverQueued, 0))
	want := describe(n.s)
	wantCode(t, n.do(fsmpb.NumberImportDriver, importOf("a", DriverRunning, 0)).Code, CodeUnchanged)
	if got := n.driver("a"); got.State != DriverQueued {
		t.Errorf("after a repeated import, the driver is %s, want QUEUED; the state before:\n%s", got.State, want)
	}
	foreign := importOf("b", DriverQueued, 0)
	foreign.FrameworkId = "other"
	wantCode(t, n.do(fsmpb.NumberImportDriver, foreign).Code, CodeFrameworkID)

	n.framework(FrameworkSubscribe, "fw")
	wantCode(t, n.do(fsmpb.NumberImportDriver, importOf("a", DriverQueued, 0)).Code, CodeUnchanged)
	r := n.do(fsmpb.NumberImportDriver, importOf("b", DriverQueued, 0))
	wantCode(t, r.Code, CodeConflict)
	if !strings.Contains(r.Message, "first subscription") {
		t.Errorf("message %q, want it to mention the first subscription", r.Message)
	}
	n.framework(FrameworkDisconnect, "fw")
	wantCode(t, n.do(fsmpb.NumberImportDriver, importOf("b", DriverQueued, 0)).Code, CodeConflict)
}

func TestAClusterThatHadDriversImportsNone(t *testing.T) {
	n := subscribed(t)
	n.kill(n.submit(nil))
	n.framework(FrameworkRemove, "fw")
	n.framework(FrameworkReset, "")
	wantCode(t, n.do(fsmpb.NumberImportDriver, importOf("a", DriverQueued, 0)).Code, CodeConflict)
	fw := n.s.Framework()
	assert.Equal(t, "ID", fw.ID, "")
}

func TestAnInvalidImportIsRefused(t *testing.T) {
	n := newNode(t)
	for what, damage := range map[string]func(*fsmpb.ImportDriver){
		"no framework":         func(c *fsmpb.ImportDriver) { c.FrameworkId = "" },
		"no driver":            func(c *fsmpb.ImportDriver) { c.Driver = nil },
		"no id":                func(c *fsmpb.ImportDriver) { c.Driver.DriverId = "" },
		"id with a slash":      func(c *fsmpb.ImportDriver) { c.Driver.DriverId = "a/b" },
		"terminal state":       func(c *fsmpb.ImportDriver) { c.State = string(DriverFinished) },
		"no state":             func(c *fsmpb.ImportDriver) { c.State = "" },
		"task of another":      func(c *fsmpb.ImportDriver) { c.TaskId = "x" },
		"attempt out of range": func(c *fsmpb.ImportDriver) { c.Attempt, c.TaskId = 1<<21, TaskID("d", 1<<21) },
		"negative retries":     func(c *fsmpb.ImportDriver) { c.Retries = -1 },
		"negative wait":        func(c *fsmpb.ImportDriver) { c.WaitS = -1 },
		"negative time":        func(c *fsmpb.ImportDriver) { c.LaunchedMs = -1 },
		"long names":           func(c *fsmpb.ImportDriver) { c.AgentHost = strings.Repeat("h", maxText+1) },
		"unknown status":       func(c *fsmpb.ImportDriver) { c.Last = &Status{State: 99} },
		"long status":          func(c *fsmpb.ImportDriver) { c.Last = &Status{Uuid: make([]byte, maxText+1)} },
	} {
		c := proto.Clone(importOf("d", DriverRunning, 1)).(*fsmpb.ImportDriver)
		damage(c)
		if r := n.do(fsmpb.NumberImportDriver, c); Code(r.Code) != CodeMalformed {
			t.Errorf("%s: %s %s, want %v", what, Code(r.Code), r.Message, CodeMalformed)
		}
	}
	if n.s.View().Len() != 0 || n.s.Framework().ID != "" {
		t.Errorf("after refused imports: %d drivers and the framework %q, want neither", n.s.View().Len(), n.s.Framework().ID)
	}
}

func TestABatchImportKeepsItsOrderAndSkipsInvalidDrivers(t *testing.T) {
	n := newNode(t)
	bad := importOf("bad", DriverFinished, 0)
	batch := &fsmpb.ImportDrivers{Drivers: []*fsmpb.ImportDriver{
		importOf("b", DriverQueued, 0), bad, importOf("a", DriverQueued, 0), importOf("b", DriverQueued, 0),
	}}
	for round, want := range [][]Code{{CodeOK, CodeMalformed, CodeOK, CodeUnchanged}, {CodeUnchanged, CodeMalformed, CodeUnchanged, CodeUnchanged}} {
		r := n.ok(fsmpb.NumberImportDrivers, batch)
		if len(r.Imports) != len(want) {
			t.Fatalf("%d results, want %v", len(r.Imports), len(want))
		}
		for i, w := range want {
			if Code(r.Imports[i].Code) != w {
				t.Errorf("round %d, driver %d: %s, want %s", round, i, Code(r.Imports[i].Code), w)
			}
		}
	}
	var queue []string
	n.s.View().Waiting(func(d *Driver) bool { queue = append(queue, d.ID); return true })
	if strings.Join(queue, " ") != "b a" {
		t.Errorf("queue is %v, want b a", queue)
	}
	if n.ok(fsmpb.NumberImportDrivers, &fsmpb.ImportDrivers{}).Imports != nil || n.s.Framework().ID != "fw" {
		t.Errorf("an empty import has results or has changed the framework (%q), want no results and fw", n.s.Framework().ID)
	}
	checkInvariants(t, n.s)
}

func leaveOut(framework string, ids ...string) *fsmpb.ImportDrivers {
	c := &fsmpb.ImportLeftOut{FrameworkId: framework, Last: true}
	for _, id := range ids {
		c.Entries = append(c.Entries, &fsmpb.ImportEntry{Id: id, Digest: "left"})
	}
	return &fsmpb.ImportDrivers{LeftOut: c}
}

func importRecordOf(s *State) (text string) {
	entries, whole := s.View().ImportRecord()
	for _, e := range entries {
		text += e.Id + ":" + e.State + e.Digest + " "
	}
	return fmt.Sprint(text, whole)
}

func TestTheRecordOfAnImportOutlastsItsDriversAndASnapshot(t *testing.T) {
	n := newNode(t)
	n.policy(func(p *Policy) { p.RetainedDrivers = 1 })
	n.ok(fsmpb.NumberImportDrivers, leaveOut("fw", "b"))
	for _, id := range []string{"a", "b"} {
		n.ok(fsmpb.NumberImportDriver, importOf(id, DriverQueued, 0))
		assert.Equal(t, "RetainsAllDrivers", n.s.View().RetainsAllDrivers(), true)
		n.ok(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: id})
	}
	assert.Equal(t, "RetainsAllDrivers", n.s.View().RetainsAllDrivers(), false)
	wantCode(t, n.do(fsmpb.NumberImportDriver, importOf("a", DriverRunning, 0)).Code, CodeUnchanged)
	wantCode(t, n.do(fsmpb.NumberImportDrivers, leaveOut("other", "x")).Code, CodeFrameworkID)
	wantCode(t, n.do(fsmpb.NumberImportDrivers, leaveOut("fw", "x", strings.Repeat("x", maxDriverID+1))).Code, CodeMalformed)
	n.ok(fsmpb.NumberImportDrivers, leaveOut("fw", "a", "c"))
	n.framework(FrameworkSubscribe, "fw")
	n.ok(fsmpb.NumberImportDrivers, leaveOut("fw", "late"))

	var snapshot bytes.Buffer
	if _, err := n.s.View().WriteTo(&snapshot); err != nil {
		t.Fatal(err)
	}
	restored := New()
	if err := restored.Restore(&snapshot); err != nil {
		t.Fatal(err)
	}
	assert.Equal(t, "record", importRecordOf(restored), "a:QUEUED b:QUEUED c:left true")
}

func TestAnImportIsOnlyRecordedFromCommandSet8(t *testing.T) {
	n := newNode(t)
	for i, want := range []string{"false", "a:QUEUED b:left true"} {
		n.set = uint32(7 + i)
		n.do(fsmpb.NumberImportDriver, importOf("a", DriverQueued, 0))
		n.ok(fsmpb.NumberImportDrivers, leaveOut("fw", "b"))
		assert.Equal(t, "record", importRecordOf(n.s), want)
	}
}

func TestTheRecordOfAnImportIsBounded(t *testing.T) {
	ids := make([]string, maxImportEntries+1)
	for i := range ids {
		ids[i] = fmt.Sprint(i)
	}
	n := newNode(t)
	n.ok(fsmpb.NumberImportDrivers, leaveOut("fw", ids...))
	if entries, whole := n.s.View().ImportRecord(); len(entries) != maxImportEntries || whole {
		t.Errorf("%d entries, whole = %t; want %d and false", len(entries), whole, maxImportEntries)
	}
}

func importWithLimits(id string, state DriverState) *fsmpb.ImportDriver {
	c := importOf(id, state, 0)
	c.Driver.TimeLimits = &TimeLimits{RunMs: 3000, QueueMs: 5000, KeepMs: 7000}
	return c
}

func TestImportedDriversKeepTheirTimeLimits(t *testing.T) {
	n := newNode(t)
	n.ok(fsmpb.NumberImportDriver, importWithLimits("queued", DriverQueued))
	n.ok(fsmpb.NumberImportDriver, importWithLimits("running", DriverRunning))
	n.ok(fsmpb.NumberImportDriver, importWithLimits("retrying", DriverRetrying))
	n.framework(FrameworkSubscribe, "fw")
	n.status("running", fsmpb.TaskRunning)
	n.status(n.launch("retrying"), fsmpb.TaskRunning)
	for id, limit := range map[string]int64{"queued": 5000, "running": 3000, "retrying": 3000} {
		if got, want := n.driver(id).Deadline(), n.logMs()+limit; got != want {
			t.Errorf("%s: deadline is %d, want %d", id, got, want)
		}
	}
	checkInvariants(t, n.s)

	n.now += 5000
	n.expire("queued", "running")
	wantState(t, n.driver("queued"), DriverKilled)
	wantState(t, n.driver("running"), DriverKilling)
	if got, want := n.driver("queued").Deadline(), n.logMs()+7000; got != want {
		t.Errorf("it is kept until %d, want %d", got, want)
	}
	checkInvariants(t, n.s)
}

// Release 0.3.0 drops the limits, and every node must compute the same state.
func TestImportsOfCommandSet6HaveNoTimeLimits(t *testing.T) {
	n := newNode(t)
	n.set = 6
	n.ok(fsmpb.NumberImportDriver, importWithLimits("queued", DriverQueued))
	n.ok(fsmpb.NumberImportDriver, importWithLimits("running", DriverRunning))
	queued, running := n.driver("queued"), n.driver("running")
	assert.Equal(t, "queued.TimeLimits", queued.TimeLimits, nil)
	assert.Equal(t, "queued.WaitingMs", queued.WaitingMs, 0)
	assert.Equal(t, "running.TimeLimits", running.TimeLimits, nil)
	assert.Equal(t, "running.Current().StartedClockMs", running.Current().StartedClockMs, 0)
}

func TestAnImportedDriverIsNotRecordedAsLeftOut(t *testing.T) {
	n := newNode(t)
	c := importOf("queued", DriverQueued, 0)
	n.ok(fsmpb.NumberImportDriver, c)
	n.ok(fsmpb.NumberImportDrivers, leaveOut(c.FrameworkId, "queued"))
	e, _ := n.s.records.imports.Get("queued")
	assert.Equal(t, "left out", e.GetLeftOut(), false)
}

func TestAnImportedAttemptKeepsItsPlaceAndTimes(t *testing.T) {
	n := newNode(t)
	running, retrying := importOf("running", DriverRunning, 3), importOf("retrying", DriverRetrying, 0)
	running.AgentHost, running.Digest = "host", "digest"
	running.Last = &Status{State: int32(fsmpb.TaskRunning)}
	retrying.LaunchedMs = 0
	retrying.Retries, retrying.WaitS = 1, 8
	assert.Equal(t, "the ID in the result", n.ok(fsmpb.NumberImportDriver, running).DriverId, "running")
	n.ok(fsmpb.NumberImportDriver, retrying)

	a := n.driver("running").Current()
	assert.Equal(t, "Number", a.Number, 3)
	assert.Equal(t, "AgentID", a.AgentID, "agent-1")
	assert.Equal(t, "AgentHost", a.AgentHost, "host")
	assert.Equal(t, "FrameworkID", a.FrameworkID, running.AppId)
	assert.Equal(t, "LaunchedMs", a.LaunchedMs, startMs-8000)
	assert.Equal(t, "StartedMs", a.StartedMs, startMs-8000)
	assert.Equal(t, "the task of its status", a.Last.TaskId, "running-retry-3")

	d := n.driver("retrying")
	assert.Equal(t, "Retries", d.Retries, 1)
	assert.Equal(t, "WaitSeconds", d.WaitSeconds, 8)
	assert.Equal(t, "an unknown time of launch", d.Current().LaunchedMs, d.SubmittedMs)
	assert.Equal(t, "EndedMs", d.Current().EndedMs, n.now)

	e, _ := n.s.records.imports.Get("running")
	assert.Equal(t, "the recorded attempt", e.GetAttempt(), 3)
	assert.Equal(t, "the recorded digest", e.GetDigest(), "digest")
}

func TestTheRecordOfAnImportIsCompleteOnlyAfterItsLastPart(t *testing.T) {
	n := newNode(t)
	first := leaveOut("fw", "a")
	first.LeftOut.Last = false
	n.ok(fsmpb.NumberImportDrivers, first)
	assert.Equal(t, "after the first part", importRecordOf(n.s), "a:left false")
	n.ok(fsmpb.NumberImportDrivers, leaveOut("fw", "b"))
	assert.Equal(t, "after the last part", importRecordOf(n.s), "a:left b:left true")
}
