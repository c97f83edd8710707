package node

import (
	"slices"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

func TestExecutorsGoWithoutFilesOnlyWhereFetchesKeepFailing(t *testing.T) {
	failed := func(agent string, second int64) *fsm.Executor {
		return &fsm.Executor{AgentID: agent, Uploads: true, Dropped: true, EndedMs: second * 1000}
	}
	started := func(uploads bool) *fsm.Executor { return &fsm.Executor{AgentID: "a", Uploads: uploads, StartedMs: 1} }
	for what, c := range map[string]struct {
		executors []*fsm.Executor
		now       int64
		want      bool
	}{
		"one outage":            {[]*fsm.Executor{failed("a", 1), failed("a", 2)}, 100, false},
		"lasting failures":      {[]*fsm.Executor{failed("a", 1), failed("a", 31)}, 100, true},
		"on another agent":      {[]*fsm.Executor{failed("b", 1), failed("b", 31)}, 100, false},
		"long ago":              {[]*fsm.Executor{failed("a", 1), failed("a", 31)}, 1000, false},
		"a start without files": {[]*fsm.Executor{failed("a", 1), failed("a", 31), started(false)}, 100, true},
		"a start with files":    {[]*fsm.Executor{failed("a", 1), failed("a", 31), started(true)}, 100, false},
		"a start elsewhere":     {[]*fsm.Executor{failed("a", 1), failed("a", 31), {AgentID: "b", Uploads: true, StartedMs: 1}}, 100, true},
		"one was killed":        {[]*fsm.Executor{failed("a", 1), {AgentID: "a", Uploads: true, EndedMs: 31_000}}, 100, false},
		"a start among many":    {append(slices.Repeat([]*fsm.Executor{failed("b", 1)}, maxFailedFetches), started(true)), 2, false},
		"everywhere":            {slices.Repeat([]*fsm.Executor{failed("b", 1)}, maxFailedFetches), 2, true},
	} {
		if got := cannotFetch(slices.Values(c.executors), "a", time.Unix(c.now, 0)); got != c.want {
			t.Errorf("%s: got %t", what, got)
		}
	}
}
