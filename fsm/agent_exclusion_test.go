package fsm

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestAnExcludedAgentIsTriedByOneJob(t *testing.T) {
	n := newNode(t)
	x := &AgentExclusion{AgentId: "a1", UntilMs: n.logMs() + minuteMs}
	n.ok(fsmpb.NumberChangeAgentExclusion, &fsmpb.ChangeAgentExclusion{Next: x})
	bars := func(job string) bool {
		return n.s.AgentExclusions().Barring(JobRef{ID: job}, "a1", "h", n.logMs()) != nil
	}
	n.executor(n.app("early", 1), "a1")
	assert.Equal(t, "whether it is barred at first", bars("early"), true)
	n.now += minuteMs
	assert.Equal(t, "whether it is barred once the time is up", bars("other"), false)
	n.executor(n.app("trial", 1), "a1")
	n.restart()
	assert.Equal(t, "whether the trial job is barred", bars("trial"), false)
	assert.Equal(t, "whether another job is barred", bars("other"), true)
	stale := n.do(fsmpb.NumberChangeAgentExclusion, &fsmpb.ChangeAgentExclusion{Old: x})
	assert.Equal(t, "a change from before the trial", Code(stale.Code), CodeConflict)
}

func TestMalformedChangesOfAgentsAreRefused(t *testing.T) {
	n := newNode(t)
	for _, r := range []*fsmpb.Result{
		n.do(fsmpb.NumberChangeAgentExclusion, &fsmpb.ChangeAgentExclusion{}),
		n.do(fsmpb.NumberPauseAgent, &fsmpb.PauseAgent{Paused: true}),
		n.do(fsmpb.NumberPauseAgent, &fsmpb.PauseAgent{Host: "h", Paused: true, Note: strings.Repeat("x", maxText)}),
	} {
		assert.Equal(t, "the code", Code(r.Code), CodeMalformed)
	}
}

func TestARestoreLeavesAgentsPaused(t *testing.T) {
	n := newNode(t)
	archive := n.archive()
	n.ok(fsmpb.NumberPauseAgent, &fsmpb.PauseAgent{Host: "h", Paused: true, Note: "disk"})
	n.goBackTo(archive)
	assert.Equal(t, "the note", n.s.AgentExclusions().Barring(JobRef{}, "any", "H", 0).GetReason(), "disk")
}

func TestAnExecutorThatNeverRegisteredCountsAsFailedOnlyWithTheNewCommandSet(t *testing.T) {
	for set, want := range map[uint32]bool{commandset.AgentExclusionsSince - 1: false, commandset.AgentExclusionsSince: true} {
		n := newNode(t)
		n.set = set
		task := n.executor(n.app("app", 1), "a1")
		n.ok(fsmpb.NumberKillExecutors, &fsmpb.KillExecutors{AppId: "app", TaskIds: []string{task}, Reason: fsmpb.ReasonUnregistered})
		n.execStatus("app", task, fsmpb.TaskKilled)
		a, _ := n.s.App("app")
		assert.Equal(t, fmt.Sprint("whether it counts in command set ", set), a.FailedMs("a1") != 0, want)
	}
}
