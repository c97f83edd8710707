package syncutil

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestAStallCountsTheChecksSinceTheWorkLastMoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Stall
		began := time.Now()
		for i, check := range []struct {
			waiting     bool
			steps       uint64
			checks      int
			sinceSecond int
		}{
			{true, 0, 0, 0}, // the first check has nothing to compare with
			{false, 0, 0, 1},
			{true, 0, 1, 1},
			{true, 0, 2, 1},
			{false, 0, 0, 1}, // the caller has given up
			{true, 0, 3, 1},  // and tries again
			{true, 1, 0, 6},
			{true, 1, 1, 6},
		} {
			s.Observe(check.waiting, check.steps)
			if since := s.Since.Sub(began); s.Checks != check.checks || since != time.Duration(check.sinceSecond)*time.Second {
				t.Errorf("check %d: got %d checks since %v, want %+v", i, s.Checks, since, check)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestATaskIsStuckOnlyBetweenItsWaits(t *testing.T) {
	var tasks Tasks
	checksAfterFive := func() int {
		for range 4 {
			tasks.Check()
		}
		_, longest := tasks.Check()
		return longest.Checks
	}
	assert.NoError(t, RunWatched(tasks.NewContext(t.Context()), "outer", func(ctx context.Context) error {
		assert.Equal(t, "the checks of a busy task", checksAfterFive(), 4)
		resume, resumeOther := Await(ctx), Await(ctx)
		resume()
		assert.Equal(t, "the checks while one wait is left", checksAfterFive(), 0)
		resumeOther()
		assert.Equal(t, "the checks after the wait", checksAfterFive(), 4)
		return RunWatched(ctx, "inner", func(ctx context.Context) error {
			checksAfterFive()
			Await(ctx)()
			name, longest := tasks.Check()
			assert.Equal(t, "the task that is stuck longest", name, "outer")
			assert.Equal(t, "its checks", longest.Checks, 10)
			return nil
		})
	}))
	assert.Equal(t, "the checks once the tasks have ended", checksAfterFive(), 0)
}

// The tasks are checked in no particular order, so the test has many.
func TestTasksThatHaveStalledLaterDoNotHideAStuckOne(t *testing.T) {
	var tasks Tasks
	var ends []func()
	for i := range 10 {
		ends = append(ends, Busy(tasks.NewContext(t.Context()), fmt.Sprint("task ", i)))
		tasks.Check()
	}
	for i, end := range ends {
		name, _ := tasks.Check()
		assert.Equal(t, "the task that is stuck longest", name, fmt.Sprint("task ", i))
		end()
	}
}

func TestWorkRunsWithoutAWatcher(t *testing.T) {
	Await(t.Context())()
	assert.ErrorIs(t, "Run", RunWatched(t.Context(), "task", func(context.Context) error { return context.Canceled }), context.Canceled)
}
