package typed

import (
	"bytes"
	"fmt"
	"math"
	"strconv"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

func TestADelayedAttemptAtARefusedCommandIsNotExecuted(t *testing.T) {
	kind := intKind("a")
	m := withKinds[int](kind)
	attempt := func(sequence uint64) Response {
		command := joinKind("a", []byte("1"))
		entry := EncodeEntry(EntryHead{SessionID: "s", Sequence: sequence}, roundtrip.Notes{TypeHash: m.Commands.TypeHash()}, command)
		return assert.Must(DecodeResponse(assert.Must(m.Apply(EntryInfo{Index: 2}, entry))))
	}
	assert.NoError(t, commit(m, 1, OperatorRequest{Disable: "a"}.Entry()))
	refusal := attempt(1)
	assert.Equal(t, "whether it is refused", refusal.KindDisabled, true)
	assert.Equal(t, "whether a sender of 0.9.0 sees that", refusal.KeyForgotten, true)
	assert.NoError(t, commit(m, 3, OperatorRequest{Enable: "a"}.Entry()))
	assert.Equal(t, "whether its repetition is refused", attempt(1).KindDisabled, true)
	assert.Equal(t, "whether the next command is refused", attempt(2).KindDisabled, false)
}

// countedTimers counts how often the machine looks at a timer.
type countedTimers struct {
	AnyTimers
	looks *int
}

func (c countedTimers) earliest() (dueTimer, bool) {
	*c.looks++
	return c.AnyTimers.earliest()
}

func TestWaitingTimersCostLaterEntriesNothing(t *testing.T) {
	kind, looks := intKind("a"), 0
	m := withKinds[int](kind)
	m.program.Timers = func(s any) AnyTimers { return countedTimers{&s.(*agenda).Timers, &looks} }
	assert.NoError(t, commit(m, 1, OperatorRequest{Disable: "a"}.Entry()))
	for i := range 1000 {
		SetTimer(&m.value.(*agenda).Timers, strconv.Itoa(i), time.UnixMilli(1), kind.NewCommand(&i))
	}
	assert.NoError(t, commit(m, 2, []byte(FireTimersEntry)))
	looks = 0
	assert.NoError(t, commit(m, 3, []byte(FireTimersEntry)))
	assert.Equal(t, "the looks at the timers", looks, 2)
	assert.Equal(t, "the leader's alarm", m.alarm.atMs.Load(), math.MaxInt64)
	assert.NoError(t, commit(m, 4, OperatorRequest{Enable: "a"}.Entry()))
	wantAlarm(t, m, 1)
}

func TestASwitchOfBuildsComparesTheKindsThatAreOff(t *testing.T) {
	on, off := withKinds[int](intKind("a")), withKinds[int](intKind("a"))
	assert.NoError(t, commit(on, 1, OperatorRequest{Enable: "a"}.Entry()))
	assert.NoError(t, commit(off, 1, OperatorRequest{Disable: "a"}.Entry()))
	assert.Equal(t, "whether the checksums are equal", on.ExactChecksum(t.Context(), 0) == off.ExactChecksum(t.Context(), 0), false)
}

func TestTheCommandOfATasksEventIsExecutedAlthoughItsKindIsOff(t *testing.T) {
	kind := intKind("a")
	m := withKinds[int](kind)
	assert.NoError(t, commit(m, 1, OperatorRequest{Disable: "a"}.Entry()))
	assert.NoError(t, m.executeEmbedded(stepInputs{}, new(kind.NewCommand(new(1)))))
	assert.Equal(t, "whether it was executed", m.current.executed, true)
	var r Rescue
	r.add(&execution{embedded: true}, kind)
	assert.Equal(t, "the kinds that a rescue switches off, and leaves on", fmt.Sprint(r.Disabled, r.StillOn), "[] [a]")
}

// Release 0.9.0 does not know the member "operator", and takes "TYPES" for "types".
func TestTheLastReleaseStopsWhereAKindIsOff(t *testing.T) {
	m, old := withKinds[int](intKind("a")), withKinds[int](intKind("a"))
	oldRestore := func() error {
		return old.Restore(bytes.NewReader(bytes.Replace(assert.Must(m.Snapshot()), []byte(`"TYPES"`), []byte(`"types"`), 1)))
	}
	entry := OperatorRequest{Disable: "a"}.Entry()
	assert.ErrorIs(t, "the entry", commit(old, 1, bytes.Replace(entry, []byte(`"operator"`), []byte(`"unknown"`), 1)), errs.ErrDataLoss)
	assert.NoError(t, commit(m, 1, entry))
	assert.ErrorIs(t, "a snapshot", oldRestore(), errs.ErrDataLoss)
	assert.NoError(t, commit(m, 2, OperatorRequest{Enable: "a"}.Entry()))
	assert.ErrorIs(t, "a snapshot once the kind is on again", oldRestore(), nil)
}
