package backend

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/statemachine"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// embeddedRig applies entries to the state of a Program, as its log would.
type embeddedRig struct {
	*embeddedState[TaskEvent]
	t      *testing.T
	set    uint32
	events []TaskEvent
}

const embeddedLogMs = 1_700_000_000_000

func asCommand(e TaskEvent) TaskEvent { return e }

func encodeCommand(t *testing.T, n fsmpb.Number, body proto.Message) []byte {
	t.Helper()
	data, err := fsm.Encode(n, propose.Stamp(time.Now(), "", ""), body)
	assert.Equal(t, "encoding", err, nil)
	return data
}

// newEmbeddedRig returns a state whose application is subscribed.
func newEmbeddedRig(t *testing.T, set uint32) *embeddedRig {
	g := &embeddedRig{embeddedState: newEmbeddedState(asCommand, slog.Default()), t: t, set: set}
	g.commit(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "app"})
	subscribed := &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw"}
	g.commit(fsmpb.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{AppId: "app", Event: subscribed})
	return g
}

func (g *embeddedRig) commit(n fsmpb.Number, body proto.Message) {
	g.t.Helper()
	e := statemachine.Entry{Index: g.state.Index() + 1, TimeMs: embeddedLogMs, Version: g.set, Command: encodeCommand(g.t, n, body)}
	_, err := g.Apply(e, func(command any) error {
		g.events = append(g.events, *command.(*TaskEvent))
		return nil
	})
	assert.Equal(g.t, fsm.CommandName(n), err, nil)
	assert.Equal(g.t, "index", g.state.Index(), e.Index)
}

// launch launches the first task.
func (g *embeddedRig) launch() {
	g.t.Helper()
	g.commit(fsmpb.NumberLaunchTasks, &fsmpb.LaunchTasks{
		AppId: "app", Executors: []*fsm.AgentExecutor{{AgentId: "s1"}},
		Launches: []*fsmpb.ExecutorLaunch{{AgentId: "s1", Key: "k", Ports: []uint32{80}}},
	})
}

// restore returns the next task number after the restore of an archive.
func (g *embeddedRig) restore(archive []byte, at time.Time) uint64 {
	g.t.Helper()
	prepared, err := g.PrepareRestore(archive, at)
	assert.Equal(g.t, "the restore", errors.Join(err, g.Restore(prepared)), nil)
	return g.nextNumber()
}

func (g *embeddedRig) nextNumber() uint64 {
	a, _ := g.state.App("app")
	return a.NextNumber
}

func TestAProgramsEntriesAreAppliedWithTheTimeAndTheRulesOfTheLog(t *testing.T) {
	for set, want := range map[uint32]uint32{0: 8, 8: 8, 9: 9, fsm.CommandVersion: fsm.CommandVersion} {
		g := newEmbeddedRig(t, set)
		g.launch()
		g.commit(fsmpb.NumberRecordExecutorStatuses, &fsmpb.RecordExecutorStatuses{
			AppId: "app", Statuses: []*fsm.Status{{TaskId: "0", State: int32(fsmpb.TaskError)}},
		})
		if e := g.events; len(e) != 2 || e[0].Key != "k" || (len(e[0].Ports) > 0) != (want > 8) || e[1].Refused != (want > 8) {
			t.Errorf("command set %d: got %+v, want the key, and ports and a refusal only from set 9 on", set, e)
		}
		assert.Equal(t, "command set", g.state.CommandSet(), want)
		assert.Equal(t, "log time", g.state.ClockMs(), embeddedLogMs)
	}
}

func TestAProgramReportsWhatItsBackendCannotRead(t *testing.T) {
	g := newEmbeddedRig(t, fsm.CommandVersion)
	before := string(g.Snapshot())
	assert.Equal(t, "the announced command set", g.Version(), fsm.CommandVersion)
	if _, err := g.Apply(statemachine.Entry{Index: 9, Command: encodeCommand(t, 9999, &fsmpb.Policy{})}, nil); err == nil {
		t.Error("a command of a later release was skipped")
	}
	_, err := g.PrepareRestore([]byte("damaged"), time.Now())
	assert.Equal(t, "a damaged archive is refused", errors.Is(err, fsm.ErrSnapshot), true)
	_, err = g.PrepareRestore(nil, time.Now())
	assert.Equal(t, "an archive without a backend is refused", errors.Is(err, raftstore.ErrWrongCluster), true)
	assert.Equal(t, "a damaged snapshot is refused", errors.Is(g.Restore([]byte("damaged")), fsm.ErrSnapshot), true)
	assert.Equal(t, "the state is as before", string(g.Snapshot()) == before, true)
}

func TestACopyOfAProgramHasItsOwnBackend(t *testing.T) {
	g := newEmbeddedRig(t, fsm.CommandVersion)
	second, before := g.Empty(), string(g.Snapshot())
	empty := string(second.Snapshot())
	assert.Equal(t, "a restore", second.Restore(g.Snapshot()), nil)
	assert.Equal(t, "the copy is as before", string(second.Snapshot()) == before, true)
	assert.Equal(t, "a restore of nothing", second.Restore(nil), nil)
	assert.Equal(t, "the copy is empty", string(second.Snapshot()) == empty, true)
	assert.Equal(t, "the original is as before", string(g.Snapshot()) == before, true)
}

func TestAProgramUsesNoTaskNumberAgainAfterGoingBack(t *testing.T) {
	g, now := newEmbeddedRig(t, fsm.CommandVersion), time.Now()
	g.launch()
	archive, used := g.Snapshot(), g.nextNumber()
	wantNew := func(what string, next uint64) {
		if next <= used {
			t.Errorf("%s: the next number is %d, want more than %d", what, next, used)
		}
		used = next
	}
	wantNew("a restore", g.restore(archive, now))
	wantNew("another one", g.restore(archive, now))
	assert.Equal(t, "emptying the state", g.Restore(nil), nil)
	wantNew("a later one into a new cluster", g.restore(archive, now.Add(time.Hour)))
	assert.Equal(t, "loading the old state", g.Restore(archive), nil)
	g.Recover(now.Add(2 * time.Hour))
	wantNew("a later recovery", g.nextNumber())
}

// Under command set 8, skipped numbers would keep the application from ever launching a task.
func TestARestoreOfAnIdleProgramSkipsNumbersOnlyIfAllMembersCan(t *testing.T) {
	for set, want := range map[uint32]bool{8: false, 9: true} {
		synctest.Test(t, func(t *testing.T) {
			g := newEmbeddedRig(t, 8)
			g.Attach(statemachine.Host{Version: func() uint32 { return set }})
			assert.Equal(t, "numbers are skipped", g.restore(g.Snapshot(), time.Now()) > 0, want)
		})
	}
}
