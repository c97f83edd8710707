package fsm

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// padded is a tree that counts as larger than it is, which saves filling it.
type padded[K cmp.Ordered, V any] struct {
	orderedMap[K, V]
	more int
}

func (p padded[K, V]) Len() int { return p.orderedMap.Len() + p.more }

func TestRecordsBeyondTheirLimitAreRefused(t *testing.T) {
	newFile := func(n *node, id string) Code {
		return Code(n.do(NumberAddFile, addFile(strings.Repeat(id, 64), "ann", 1)).Code)
	}
	for name, c := range map[string]struct {
		leaveRoomForOne func(*node, *trees)
		add             func(n *node, id string) Code
	}{
		"hosted applications": {
			func(_ *node, r *trees) { r.apps = padded[string, *App]{r.apps, maxApps - 1} },
			func(n *node, id string) Code { return Code(n.do(NumberHostApp, hostedApp(id)).Code) },
		},
		"quotas": {
			func(_ *node, r *trees) {
				r.quotas.orderedMap = padded[string, *Quota]{r.quotas.orderedMap, maxQuotas - 1}
			},
			func(n *node, id string) Code { return n.quota(&Quota{Queue: id, Running: 1}) },
		},
		"schedules": {
			func(_ *node, r *trees) { r.schedules = padded[string, *Schedule]{r.schedules, maxSchedules - 1} },
			func(n *node, id string) Code {
				return Code(n.do(NumberSetSchedule, &fsmpb.SetSchedule{Schedule: newSchedule(id, OverlapAllow)}).Code)
			},
		},
		"files of a user": {func(_ *node, r *trees) { r.fileUsage.Set(userUsageKey("ann"), fileUsage{files: maxFilesPerUser - 1}) }, newFile},
		"files":           {func(_ *node, r *trees) { r.fileUsage.Set(clusterUsageKey, fileUsage{files: maxFiles - 1}) }, newFile},
		"exclusions": {
			func(n *node, _ *trees) { n.host("app").Exclusions = slices.Repeat([]*Exclusion{{}}, maxExclusions-1) },
			func(n *node, id string) Code {
				return Code(n.do(NumberExcludeHost, &fsmpb.ExcludeHost{AppId: "app", Host: id}).Code)
			},
		},
		"executors in fine-grained mode": {
			func(n *node, _ *trees) {
				n.hostedAs(n.tasksApp("app")).AgentExecutors = slices.Repeat([]*AgentExecutor{{}}, maxAgentExecutors-1)
			},
			func(n *node, id string) Code { return n.tryTask("app", id, n.index) },
		},
	} {
		n := subscribed(t)
		c.leaveRoomForOne(n, &n.s.records)
		assert.Equal(t, name+": the last one", c.add(n, "a"), CodeOK)
		assert.Equal(t, name+": one more is refused", c.add(n, "b").Refused(), true)
	}
}

func TestFailuresOnFurtherAgentsAreNotRecordedBeyondTheLimit(t *testing.T) {
	n := subscribed(t)
	n.host("app").Exclusions = slices.Repeat([]*Exclusion{{}}, maxExclusions)
	for _, end := range []TaskState{TaskFailed, TaskDropped} {
		n.execStatus("app", n.executor("app", "a"), end)
	}
	assert.Equal(t, "exclusions", len(n.hostedAs("app").Exclusions), maxExclusions)
}

func TestDriversWithTheirOwnRetentionAreLimited(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", OverlapAllow)
	n.kill(n.advance("s"))
	n.s.records.kept = padded[uint64, *Driver]{n.s.records.kept, maxKept - 1}
	for range 2 {
		n.kill(n.submit(func(c *fsmpb.SubmitDriver) { c.TimeLimits = &TimeLimits{KeepMs: dayMs} }))
	}
	n.ok(NumberDeleteSchedule, &fsmpb.DeleteSchedule{Name: "s"})
	assert.Equal(t, "finished drivers", n.s.Counts().Finished, maxKept)
	assert.Equal(t, "real ones among them", n.s.records.bySeq.Len(), 1)
}

func TestTheUnfinishedRunsOfAScheduleAreLimited(t *testing.T) {
	times := slices.Repeat([]int64{1}, MaxRuns)
	for _, fill := range []func(*Schedule){func(s *Schedule) { s.WaitingMs = times }, func(s *Schedule) { s.DelayedMs = times }} {
		n := subscribed(t)
		n.policy(func(p *Policy) { p.MaxDrivers = 0 })
		n.scheduled("s", OverlapAllow)
		fill(n.schedule("s"))
		n.advance("s")
		assert.Equal(t, "pending runs", len(n.schedule("s").PendingMs()), MaxRuns)
	}
	n := subscribed(t)
	n.scheduled("s", OverlapAllow)
	run := n.advance("s")
	n.kill(run)
	again := n.resubmit(run)
	n.schedule("s").Runs = slices.Repeat([]string{again}, MaxRuns)
	wantCode(t, n.do(NumberSubmitDriver, &fsmpb.SubmitDriver{Repeats: run}).Code, CodeConflict)
}

func TestOversizedValuesStayOutOfTheState(t *testing.T) {
	n := subscribed(t)
	n.app("app", 1)
	wantCode(t, n.do(NumberSubmitDriver, &fsmpb.SubmitDriver{Spec: make([]byte, maxCommand)}).Code, CodeMalformed)
	wantCode(t, n.do(NumberSetTotals, &fsmpb.SetTotals{AppId: "app", Hosts: slices.Repeat([]string{"h"}, maxHosts+1)}).Code, CodeMalformed)
	wantCode(t, n.tryExecutor("app", 1, -1).Code, CodeMalformed)
	left := leaveOut("fw", "d")
	left.LeftOut.Entries[0].Digest = strings.Repeat("x", maxImportDigest+1)
	wantCode(t, n.do(NumberImportDrivers, left).Code, CodeMalformed)

	n.execStatus("app", n.executor("app", "a"), TaskRunning, func(st *Status) { st.Message = strings.Repeat("x", 2*maxText) })
	assert.Equal(t, "length of a message", len(n.wantExecutor("app", "0", ExecutorRunning).Last.Message), maxText)

	n.task(n.tasksApp("fine"), "a", 0)
	ports := make([]uint32, commandset.MaxTaskPorts+1)
	for _, l := range []*fsmpb.ExecutorLaunch{{MemMib: maxTaskMemMiB + 1}, {Gpus: Unlimited + 1}, {Ports: ports}} {
		l.Number, l.AgentId = 1, "a"
		r := n.ok(NumberLaunchTasks, &fsmpb.LaunchTasks{AppId: "fine", Launches: []*fsmpb.ExecutorLaunch{l}})
		wantCode(t, r.Launches[0].Code, CodeMalformed)
	}
}
