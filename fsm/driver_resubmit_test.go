package fsm

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func (n *node) resubmitOnce(id string) *fsmpb.Result {
	return n.do(NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "driver-", Cores: 1, Repeats: id, Once: true})
}

func (n *node) wantResubmissions(id, of, as string) {
	n.t.Helper()
	checkInvariants(n.t, n.s)
	n.s = restored(n.t, snapshot(n.t, n.s))
	if d, _ := n.s.Driver(id); d.ResubmissionOf != of || d.ResubmittedAs != as {
		n.t.Errorf("%s repeats %q and is resubmitted as %q, want %q and %q", id, d.ResubmissionOf, d.ResubmittedAs, of, as)
	}
}

func TestADriverRemembersItsResubmission(t *testing.T) {
	n := subscribed(t)
	first := n.submit(nil)
	n.status(n.launch(first), TaskFailed)
	second := n.resubmitOnce(first).DriverId
	n.wantResubmissions(first, "", second)
	n.wantResubmissions(second, first, "")
	if r := n.resubmitOnce(first); Code(r.Code) != CodeUnchanged || r.DriverId != second || n.s.View().Len() != 2 {
		t.Errorf("a second selection: {%v} and %d drivers, want CodeUnchanged for %s and 2", r, n.s.View().Len(), second)
	}
	if r := n.resubmitOnce("driver-gone"); Code(r.Code) != CodeNotFound {
		t.Errorf("a forgotten driver: %v, want %v", r, CodeNotFound)
	}

	// Naming the first driver again leaves one driver to select, whatever the state of the others.
	n.launch(second)
	third := n.resubmit(first)
	fourth := n.resubmit(second)
	n.wantResubmissions(first, "", third)
	n.wantResubmissions(second, first, fourth)
	n.wantResubmissions(third, first, fourth)
	n.wantResubmissions(fourth, second, "")
}

func TestABackfillCountsAsAResubmission(t *testing.T) {
	n := subscribed(t)
	n.scheduled("history", OverlapForbid)
	first := n.backfill("history", 1, 2).DriverId
	n.runAll(1, 2)
	s, _ := n.s.View().Schedule("history")
	second := s.Runs[1]
	again := n.backfill("history", 1, 2).DriverId
	n.wantResubmissions(first, "", again)
	n.wantResubmissions(again, first, "")
	if r := n.resubmitOnce(second); Code(r.Code) != CodeConflict {
		t.Errorf("a run that the backfill has yet to repeat: %v, want %v", r, CodeConflict)
	}
}

func TestResubmissionsDoNotPushTheirSelectionOutOfTheHistory(t *testing.T) {
	n := subscribed(t)
	var failed []string
	for range DefaultPolicy().RetainedDrivers {
		failed = append(failed, n.submit(nil))
		n.status(n.launch(failed[len(failed)-1]), TaskFailed)
	}
	for _, id := range failed {
		r := n.resubmitOnce(id)
		if Code(r.Code) != CodeOK {
			t.Fatalf("%s: %v, want %v", id, r, CodeOK)
		}
		n.status(n.launch(r.DriverId), TaskFinished)
	}
	checkInvariants(t, n.s)
	if got := n.s.View().Len(); got != len(failed) {
		t.Errorf("the history has %d drivers, want %d", got, len(failed))
	}
}

func TestASkippedResubmissionDoesNotDisplaceTheRequestOfTheFirst(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.DedupWindow = 2 })
	id := n.in(DriverFinished, false)
	stamp, body := n.stamp(), &fsmpb.SubmitDriver{Repeats: id}
	first := n.stamped(NumberSubmitDriver, stamp, body)
	wantCode(t, n.resubmitOnce(id).Code, CodeUnchanged)
	n.overflowWindow()
	assert.Equal(t, "the first request is recognized", n.deduplicates(NumberSubmitDriver, stamp, body, first), true)
}
