package fsm

import (
	"bytes"
	"math"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func (n *node) restoreAt(archive []byte, now Present) {
	n.t.Helper()
	v, err := PrepareRestoreAt(bytes.NewReader(archive), now)
	if err == nil {
		err = n.s.Restore(bytes.NewReader(snapshotOf(v)))
	}
	if err != nil {
		n.t.Fatal(err)
	}
	n.index = n.s.Index()
}

func TestNoExecutorNumberIsUsedAgain(t *testing.T) {
	n := newNode(t)
	app := n.app("app", 100)
	archive := snapshot(t, n.s) // before its first executor
	used := map[string]bool{}
	launch := func(after string) {
		t.Helper()
		for range 3 {
			id := n.executor(app, "agent")
			a, _ := n.s.App(app)
			if used[id] {
				t.Errorf("after %s: got the executor %s again, want a new number", after, id)
			}
			if a.NextNumber > math.MaxInt32 {
				t.Errorf("after %s: the next executor number: got %v, want at most %v", after, a.NextNumber, math.MaxInt32)
			}
			used[id] = true
		}
	}
	const day = 24 * time.Hour
	later := func(d time.Duration) time.Time { return time.UnixMilli(startMs).Add(d) }
	launch("the backup")
	for range 2 {
		n.restoreAt(archive, Present{State: n.s.View()})
		launch("a restore")
	}
	for _, age := range []time.Duration{time.Minute, 2 * time.Minute, 100 * day, 101 * day, 3650 * day} {
		n = newNode(t)
		n.restoreAt(archive, Present{Time: later(age)})
		launch("a move")
	}
	for range 4 {
		n.restoreAt(archive, Present{State: n.s.View(), Time: later(3650 * day)})
		launch("the restore of a very old backup")
	}
	survivor := restored(t, snapshot(t, n.s))
	launch("a node has stopped")
	survivor.Recover(time.Time{})
	n.s = survivor
	launch("a recovery")
}

func TestAnApplicationCanRunTasksAfterItsNumbersWereSkipped(t *testing.T) {
	n := newNode(t)
	app := n.tasksApp("app")
	archive := snapshot(t, n.s)
	n.task(app, "agent", 0)
	n = newNode(t)
	n.restoreAt(archive, Present{})
	wantCode(t, uint32(n.tryTask(app, "agent", 0)), CodeConflict)
	a, _ := n.s.App(app)
	n.task(app, "agent", a.NextNumber)
}

func TestAClientOfForgottenChangesMustStartOver(t *testing.T) {
	n := subscribed(t)
	archive := snapshot(t, n.s)
	n.submit(nil)
	seen := n.s.Feed().Next()
	n = newNode(t)
	n.restoreAt(archive, Present{})
	for range 3 {
		n.submit(nil)
	}
	if changes, lost, _ := n.s.Feed().Since(seen, 0); !lost {
		t.Errorf("it would continue with %+v", changes)
	}
}

func TestNoTaskNumberIsUsedAgainAfterAMove(t *testing.T) {
	n := newNode(t)
	n.task(n.tasksApp("app"), "agent", 0)
	n.restoreAt(snapshot(t, n.s), Present{Time: time.UnixMilli(n.now).Add(time.Hour)})
	assert.Equal(t, "a number from an hour at 10,000 tasks a second", n.tryTask("app", "agent", 36_000_000), CodeConflict)
}

func TestAnIdleApplicationCanRunTasksAfterARestoreBesideAnOldMember(t *testing.T) {
	n := newNode(t)
	n.set = commandset.SkippedNumbersSince - 1
	n.tasksApp("app")
	n.restore(snapshot(t, n.s))
	assert.Equal(t, "launch", n.tryTask("app", "agent", n.hostedAs("app").NextNumber), CodeOK)
}
