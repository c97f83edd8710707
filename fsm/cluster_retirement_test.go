package fsm

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestARetiredClusterChangesNothingUntilItIsReinstated(t *testing.T) {
	n := subscribed(t)
	id := n.submit(nil)
	earlier := snapshot(t, n.s)
	_, changed := n.s.Retirement()
	wantCode(t, n.do(NumberSetRetired, &fsmpb.SetRetired{Retired: true}).Code, CodeConflict)
	n.ok(NumberSetRetired, &fsmpb.SetRetired{Retired: true, EvenIfSubscribed: true})
	<-changed
	subscribe := &fsmpb.FrameworkEvent{Event: FrameworkSubscribe, FrameworkId: n.s.Framework().ID}
	wantCode(t, n.do(NumberFrameworkEvent, subscribe).Code, CodeNotReady)
	wantCode(t, n.kill(id).Code, CodeNotReady)
	assert.Equal(t, "retired after a restart", restored(t, snapshot(t, n.s)).Framework().Retired, true)

	n.restoreAt(earlier, Present{State: n.s.View()})
	fw := n.s.Framework()
	assert.Equal(t, "retired after a restore", fw.Retired, true)
	if fw.State == FrameworkSubscribed {
		t.Errorf("the framework after a restore: got %+v, want it not subscribed", fw)
	}
	n.ok(NumberSetRetired, &fsmpb.SetRetired{})
	n.ok(NumberFrameworkEvent, subscribe)
	n.launch(id)
}

func TestARetirementThatArrivesInASnapshotIsAnnounced(t *testing.T) {
	leader, follower := newNode(t), newNode(t)
	leader.ok(NumberSetRetired, &fsmpb.SetRetired{Retired: true})
	_, changed := follower.s.Retirement()
	follower.restore(snapshot(t, leader.s))
	select {
	case <-changed:
	default:
		t.Error("those who wait for the retirement were not woken")
	}
}
