package fsm

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// wantUnchanged runs do and fails if it changed anything but the index.
func (n *node) wantUnchanged(do func()) {
	n.t.Helper()
	before := n.s.View()
	do()
	after := n.s.View()
	before.scalars.index, before.scalars.timeMs = after.scalars.index, after.scalars.timeMs
	if string(snapshotOf(before)) != string(snapshotOf(after)) {
		n.t.Error("a refusal changed the state")
	}
}

func TestAMalformedEntryIsRefused(t *testing.T) {
	n := subscribed(t)
	n.submit(nil)
	id := RequestID{5}
	encode := func(c *fsmpb.Command) []byte {
		data, err := proto.Marshal(c)
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	for _, c := range []struct {
		name  string
		entry []byte
		want  Code
	}{
		{"empty", nil, CodeUnknownCommand},
		{"garbage", []byte{0xff, 0xff, 0xff}, CodeMalformed},
		{"text", []byte("no command"), CodeMalformed},
		{"number of the future", encode(&fsmpb.Command{Number: 200, RequestId: id[:], TimeMs: 1}), CodeUnknownCommand},
		{"largest number", encode(&fsmpb.Command{Number: math.MaxUint32, RequestId: id[:], TimeMs: 1}), CodeUnknownCommand},
		{"no request id", encode(&fsmpb.Command{Number: 1, TimeMs: 1}), CodeMalformed},
		{"request id of zeros", encode(&fsmpb.Command{Number: 1, RequestId: make([]byte, 16), TimeMs: 1}), CodeMalformed},
		{"short request id", encode(&fsmpb.Command{Number: 1, RequestId: id[:15], TimeMs: 1}), CodeMalformed},
		{"long request id", encode(&fsmpb.Command{Number: 1, RequestId: append(id[:], 1), TimeMs: 1}), CodeMalformed},
		{"no time", encode(&fsmpb.Command{Number: 1, RequestId: id[:]}), CodeMalformed},
		{"negative time", encode(&fsmpb.Command{Number: 1, RequestId: id[:], TimeMs: -1}), CodeMalformed},
		{"time without end", encode(&fsmpb.Command{Number: 1, RequestId: id[:], TimeMs: math.MaxInt64}), CodeMalformed},
		{"too long", make([]byte, maxCommand+1), CodeMalformed},
	} {
		t.Run(c.name, func(t *testing.T) {
			n.t = t
			n.wantUnchanged(func() { wantCode(t, n.raw(c.entry).Code, c.want) })
		})
	}
	for number := range Number(10) {
		if number == 0 {
			continue
		}
		t.Run("body of "+CommandName(number), func(t *testing.T) {
			n.t = t
			n.wantUnchanged(func() {
				entry := encode(&fsmpb.Command{Number: uint32(number), RequestId: id[:], TimeMs: 1, Body: []byte{0xff}})
				wantCode(t, n.raw(entry).Code, CodeMalformed)
			})
		})
	}
	t.Run("invalid UTF-8", func(t *testing.T) {
		body := append([]byte{0x0a, 2}, 0xff, 0xfe) // id_prefix
		entry := encode(&fsmpb.Command{Number: 1, RequestId: id[:], TimeMs: 1, Body: body})
		n.t = t
		n.wantUnchanged(func() { wantCode(t, n.raw(entry).Code, CodeMalformed) })
	})
	t.Run("invalid text is not encoded", func(t *testing.T) {
		if _, err := Encode(fsmpb.NumberKillDriver, n.stamp(), &fsmpb.KillDriver{DriverId: "\xff"}); err == nil {
			t.Error("Encode accepted invalid UTF-8, want an error")
		}
	})
}

func TestOutcomesHaveNamesAndErrors(t *testing.T) {
	for c, name := range codeNames {
		err := ResultError(refuse(c, "why"))
		var refused *RefusedError
		if c.String() != name || c.Refused() != (c >= 100) || c.Refused() != errors.As(err, &refused) {
			t.Errorf("code %d has the name %s and the error %v, want %s, and a RefusedError exactly from code 100", c, c, err, name)
		}
		if refused != nil && (refused.Error() != "why" || refused.Code != c) {
			t.Errorf("error %q with code %s, want \"why\" with %s", refused, refused.Code, c)
		}
	}
	if Code(99).String() != "code_99" || (&RefusedError{Code: CodeConflict}).Error() != "conflict" {
		t.Errorf("got the texts %q and %q, want code_99 and conflict", Code(99), &RefusedError{Code: CodeConflict})
	}
	if _, err := fsmpb.DecodeResult([]byte{0xff}); err == nil {
		t.Error("garbage is decoded as a result, want an error")
	}
}

func TestCheckCommandRejectsOnlyUnknownCommands(t *testing.T) {
	command := func(number uint32) []byte {
		data, err := proto.Marshal(&fsmpb.Command{Number: number, RequestId: make([]byte, 16), TimeMs: 1})
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	for n := range commands {
		if err := CheckCommand(command(uint32(n))); err != nil {
			t.Error(err)
		}
	}
	if CheckCommand(command(200)) == nil {
		t.Error("CheckCommand accepted command 200, want an error")
	}
	for _, garbage := range [][]byte{nil, {0xff}, []byte("hello"), {8}} {
		if err := CheckCommand(garbage); err != nil {
			t.Errorf("CheckCommand(%q) = %v, want nil", garbage, err)
		}
	}
}

func TestAnEntryGetsOnlyTheStampsThatAllMembersKnow(t *testing.T) {
	for set, want := range map[uint32]*fsmpb.Command{2: {}, 3: {ClockMs: 7}, 4: {ClockMs: 7, CommandSet: 4}} {
		got := new(fsmpb.Command)
		if err := proto.Unmarshal(StampClock(nil, 7, set), got); err != nil || !proto.Equal(got, want) {
			t.Errorf("command set %d: got {%v} and %v, want {%v}", set, got, err, want)
		}
	}
}

// padded is a tree that counts as larger than it is, which saves filling it.
type padded[K cmp.Ordered, V any] struct {
	orderedMap[K, V]
	more int
}

func (p padded[K, V]) Len() int { return p.orderedMap.Len() + p.more }

func TestRecordsBeyondTheirLimitAreRefused(t *testing.T) {
	newFile := func(n *node, id string) Code {
		return Code(n.do(fsmpb.NumberAddFile, addFile(strings.Repeat(id, 64), "ann", 1)).Code)
	}
	for name, c := range map[string]struct {
		leaveRoomForOne func(*node, *trees)
		add             func(n *node, id string) Code
	}{
		"hosted applications": {
			func(_ *node, r *trees) { r.apps = padded[string, *App]{r.apps, maxApps - 1} },
			func(n *node, id string) Code { return Code(n.do(fsmpb.NumberHostApp, hostedApp(id)).Code) },
		},
		"quotas": {
			func(_ *node, r *trees) {
				r.quotas = padded[string, *Quota]{r.quotas, maxQuotas - 1}
			},
			func(n *node, id string) Code { return n.quota(&Quota{Queue: id, Running: 1}) },
		},
		"schedules": {
			func(_ *node, r *trees) { r.schedules = padded[string, *Schedule]{r.schedules, maxSchedules - 1} },
			func(n *node, id string) Code {
				return Code(n.do(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: newSchedule(id, schedule.OverlapAllow)}).Code)
			},
		},
		"files of a user": {func(_ *node, r *trees) { r.fileUsage.Set(userUsageKey("ann"), fileUsage{files: maxFilesPerUser - 1}) }, newFile},
		"files":           {func(_ *node, r *trees) { r.fileUsage.Set(clusterUsageKey, fileUsage{files: maxFiles - 1}) }, newFile},
		"exclusions": {
			func(n *node, _ *trees) { n.host("app").Exclusions = slices.Repeat([]*Exclusion{{}}, maxExclusions-1) },
			func(n *node, id string) Code {
				return Code(n.do(fsmpb.NumberExcludeHost, &fsmpb.ExcludeHost{AppId: "app", Host: id}).Code)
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
	for _, end := range []TaskState{fsmpb.TaskFailed, fsmpb.TaskDropped} {
		n.execStatus("app", n.executor("app", "a"), end)
	}
	assert.Equal(t, "exclusions", len(n.hostedAs("app").Exclusions), maxExclusions)
}

func TestDriversWithTheirOwnRetentionAreLimited(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapAllow)
	n.kill(n.advance("s"))
	n.s.records.kept.all = padded[uint64, *Driver]{n.s.records.kept.all, maxKept - 1}
	for range 2 {
		n.kill(n.submit(func(c *fsmpb.SubmitDriver) { c.TimeLimits = &TimeLimits{KeepMs: dayMs} }))
	}
	n.ok(fsmpb.NumberDeleteSchedule, &fsmpb.DeleteSchedule{Name: "s"})
	assert.Equal(t, "finished drivers", n.s.Counts().Finished, maxKept)
	assert.Equal(t, "real ones among them", n.s.records.bySeq.Len(), 1)
}

func TestTheUnfinishedRunsOfAScheduleAreLimited(t *testing.T) {
	times := slices.Repeat([]int64{1}, schedule.MaxRuns)
	for _, reason := range []WaitReason{fsmpb.WaitRequested, fsmpb.WaitDelayed} {
		n := subscribed(t)
		n.policy(func(p *Policy) { p.MaxDrivers = 0 })
		n.scheduled("s", schedule.OverlapAllow)
		n.schedule("s").addWaiting(reason, times...)
		n.advance("s")
		assert.Equal(t, "pending runs", len(n.schedule("s").PendingMs()), schedule.MaxRuns)
	}
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapAllow)
	run := n.advance("s")
	n.kill(run)
	again := n.resubmit(run)
	n.schedule("s").Runs = slices.Repeat([]string{again}, schedule.MaxRuns)
	wantCode(t, n.do(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{Repeats: run}).Code, CodeConflict)
}

func TestOversizedValuesStayOutOfTheState(t *testing.T) {
	n := subscribed(t)
	n.app("app", 1)
	wantCode(t, n.do(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{Spec: make([]byte, maxCommand)}).Code, CodeMalformed)
	wantCode(t, n.do(fsmpb.NumberSetTotals, &fsmpb.SetTotals{AppId: "app", Hosts: slices.Repeat([]string{"h"}, maxHosts+1)}).Code,
		CodeMalformed)
	wantCode(t, n.tryExecutor("app", 1, -1).Code, CodeMalformed)
	left := leaveOut("fw", "d")
	left.LeftOut.Entries[0].Digest = strings.Repeat("x", maxImportDigest+1)
	wantCode(t, n.do(fsmpb.NumberImportDrivers, left).Code, CodeMalformed)

	n.execStatus("app", n.executor("app", "a"), fsmpb.TaskRunning, func(st *Status) { st.Message = strings.Repeat("x", 2*maxText) })
	assert.Equal(t, "length of a message", len(n.wantExecutor("app", "0", ExecutorRunning).Last.Message), maxText)

	n.task(n.tasksApp("fine"), "a", 0)
	ports := make([]uint32, commandset.MaxTaskPorts+1)
	for _, l := range []*fsmpb.ExecutorLaunch{{MemMib: maxTaskMemMiB + 1}, {Gpus: Unlimited + 1}, {Ports: ports}} {
		l.Number, l.AgentId = 1, "a"
		r := n.ok(fsmpb.NumberLaunchTasks, &fsmpb.LaunchTasks{AppId: "fine", Launches: []*fsmpb.ExecutorLaunch{l}})
		wantCode(t, r.Launches[0].Code, CodeMalformed)
	}
}
