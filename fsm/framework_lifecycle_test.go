package fsm

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func (n *node) framework(event, id string) *fsmpb.Result {
	n.t.Helper()
	return n.do(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: event, FrameworkId: id, Message: "why"})
}

func TestTheFrameworkIDIsNeverReplacedSilently(t *testing.T) {
	n := newNode(t)
	wantCode(t, n.framework(FrameworkSubscribe, "").Code, CodeMalformed)
	wantCode(t, n.framework(FrameworkSubscribe, "fw-1").Code, CodeOK)
	for _, event := range []string{FrameworkSubscribe, FrameworkDisconnect, FrameworkRemove, FrameworkTearDown} {
		r := n.framework(event, "fw-2")
		wantCode(t, r.Code, CodeFrameworkID)
		if !strings.Contains(r.Message, "fw-1") || n.s.Framework().State != FrameworkSubscribed {
			t.Errorf("message %q in state %s, want one that names fw-1 in %s", r.Message, n.s.Framework().State, FrameworkSubscribed)
		}
	}
	wantCode(t, n.framework(FrameworkSubscribe, "fw-1").Code, CodeUnchanged)
	wantCode(t, n.framework(FrameworkReset, "").Code, CodeIllegal)
	wantCode(t, n.framework(FrameworkRemove, "").Code, CodeOK)
	wantCode(t, n.framework(FrameworkSubscribe, "fw-2").Code, CodeFrameworkID)
	wantCode(t, n.framework(FrameworkSubscribe, "fw-1").Code, CodeIllegal)
	fw := n.s.Framework()
	assert.Equal(t, "ID", fw.ID, "fw-1")
	assert.Equal(t, "State", fw.State, FrameworkRemoved)
	assert.Equal(t, "Message", fw.Message, "why")
	wantCode(t, n.framework(FrameworkReset, "").Code, CodeOK)
	fw = n.s.View().Framework()
	assert.Equal(t, "ID", fw.ID, "")
	assert.Equal(t, "State", fw.State, FrameworkNew)
	assert.Equal(t, "SinceMs", fw.SinceMs, n.now)
	wantCode(t, n.framework(FrameworkSubscribe, "fw-2").Code, CodeOK)
	wantCode(t, n.framework("no such event", "").Code, CodeIllegal)
}

func TestAnEndedFrameworkRefusesSubmissionsAndSuggestsAReset(t *testing.T) {
	for _, end := range []string{FrameworkRemove, FrameworkTearDown} {
		t.Run(end, func(t *testing.T) {
			n := subscribed(t)
			n.framework(end, "fw")
			r := n.do(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "d-"})
			wantCode(t, r.Code, CodeNotReady)
			for _, part := range []string{"Scheduler is not ready to take requests", "ha-dispatcher cluster reset-framework", string(n.s.Framework().State)} {
				if !strings.Contains(r.Message, part) {
					t.Errorf("message %q lacks %q", r.Message, part)
				}
			}
			n.framework(FrameworkReset, "")
			r = n.do(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "d-"})
			assert.Equal(t, "Message", r.Message, "Scheduler is not ready to take requests")
			n.framework(FrameworkSubscribe, "fw-2")
			n.submit(nil)
		})
	}
}

func TestADisconnectedFrameworkAcceptsSubmissions(t *testing.T) {
	n := subscribed(t)
	n.framework(FrameworkDisconnect, "")
	n.submit(nil)
}

func TestAFrameworkResetEndsActiveAttempts(t *testing.T) {
	n := subscribed(t)
	queued := n.submit(nil)
	launching, running, killing := n.submit(nil), n.submit(nil), n.submit(supervised)
	again, retrying, spent := n.submit(supervised), n.submit(supervised), n.submit(func(c *fsmpb.SubmitDriver) { c.Supervise, c.MaxRetries = true, 1 })
	over := n.finish(1)[0]
	n.launch(launching)
	for _, id := range []string{running, killing, again} {
		n.status(n.launch(id), fsmpb.TaskRunning)
	}
	n.kill(killing)
	n.status(n.launch(retrying), fsmpb.TaskFailed)
	n.status(n.launch(spent), fsmpb.TaskFailed)
	n.launch(spent)
	n.framework(FrameworkRemove, "")
	for _, id := range []string{launching, running, again} {
		if !n.driver(id).State.Active() {
			t.Errorf("driver %s is %s, want it active until the reset", id, n.driver(id).State)
		}
	}
	n.now += 1000
	n.framework(FrameworkReset, "")
	for id, want := range map[string]DriverState{
		queued: DriverQueued, launching: DriverLost, running: DriverLost, killing: DriverKilled,
		again: DriverRetrying, retrying: DriverRetrying, spent: DriverLost, over: DriverFinished,
	} {
		wantState(t, n.driver(id), want)
	}
	if d := n.driver(running); !strings.Contains(d.Reason, "framework fw was removed") || d.Current().EndedMs != n.now || d.FinishedMs != n.now {
		t.Errorf("reason %q, ended at %d, finished at %d, want the removal of fw, both at %d", d.Reason, d.Current().EndedMs, d.FinishedMs, n.now)
	}
	d := n.driver(again)
	assert.Equal(t, "Retries", d.Retries, 1)
	assert.Equal(t, "NotBeforeMs", d.NotBeforeMs, n.now+1000)
	checkInvariants(t, n.s)
	n.framework(FrameworkSubscribe, "fw-2")
	if task := n.launch(again); task != again+"-retry-1" {
		t.Errorf("task %s, want %v", task, again+"-retry-1")
	}
}

func TestASubscriptionRecordsTheNewMaster(t *testing.T) {
	n := subscribed(t)
	next := n.s.View().NextChange()
	n.now++
	r := n.do(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: FrameworkSubscribe, FrameworkId: "fw", Master: "other:5050"})
	wantCode(t, r.Code, CodeOK)
	fw := n.s.Framework()
	assert.Equal(t, "Master", fw.Master, "other:5050")
	assert.Equal(t, "SinceMs", fw.SinceMs, n.now)
	changes, _, _ := n.s.Feed().Since(next, 0)
	assert.Equal(t, "len(changes)", len(changes), 1)
	assert.Equal(t, "changes[0].Kind", changes[0].Kind, ChangeFramework)
	assert.Equal(t, "changes[0].ID", changes[0].ID, "fw")
}
