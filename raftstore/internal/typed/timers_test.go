package typed

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/statemachine"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/outcome"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

type tally struct {
	Sum    int
	Timers Timers[int]
}

// apply adds a positive number. A negative one sets a timer that adds 1 at that many milliseconds.
func (s *tally) apply(n int) (int, error) {
	if n < 0 {
		SetTimer(&s.Timers, "t", time.UnixMilli(int64(-n)), 1)
	}
	s.Sum += max(n, 0)
	return s.Sum, nil
}

func newTally(e statemachine.Embedded) *Machine {
	p := ProgramOf((*tally).apply)
	p.Embedded, p.LogTime = e, true
	p.Timers = func(s any) AnyTimers { return &s.(*tally).Timers }
	return NewMachine(Config{Clock: stoppedClock{}, WallClock: time.Now}, p)
}

// commit applies an entry as a leader would stamp it.
func commit(m *Machine, index uint64, entry []byte) error {
	known, _ := m.EmbeddedVersions()
	_, err := m.Apply(EntryInfo{Index: index}, m.Stamp(entry, Support{Timers: m.program.Timers != nil, Offsets: true, EmbeddedVersion: known}))
	return err
}

func send(t *testing.T, m *Machine, index uint64, head EntryHead, n int) {
	t.Helper()
	entry := EncodeEntry(head, roundtrip.Notes{TypeHash: m.Commands.TypeHash()}, []byte(strconv.Itoa(n)))
	assert.ErrorIs(t, "apply", commit(m, index, entry), nil)
}

func wantAlarm(t *testing.T, m *Machine, ms int64) {
	t.Helper()
	at, _, changed := m.NextTimer()
	if at.UnixMilli() != ms || len(changed) == 0 {
		t.Fatalf("the next timer is at %d ms, with %d signals for the leader; want %d ms and a signal", at.UnixMilli(), len(changed), ms)
	}
	<-changed
}

func TestAPostponedTimerIsDueAtItsNewTimeAlsoAfterARestore(t *testing.T) {
	m, other := newTally(nil), newTally(nil)
	send(t, m, 1, EntryHead{SessionID: "a"}, -10)
	send(t, m, 2, EntryHead{SessionID: "b"}, -20)
	wantAlarm(t, m, 20)
	assert.ErrorIs(t, "restore", other.Restore(bytes.NewReader(assert.Must(m.Snapshot()))), nil)
	wantAlarm(t, other, 20)
}

func TestTimersBeyondTheLimitOfAnEntryAreLeftForTheNext(t *testing.T) {
	m := newTally(nil)
	for i := range maxFiredTimers + 1 {
		SetTimer(&m.value.(*tally).Timers, strconv.Itoa(i), time.UnixMilli(1), 1)
	}
	m.setAlarm()
	wantAlarm(t, m, 1)
	assert.ErrorIs(t, "fire", commit(m, 1, []byte(FireTimersEntry)), nil)
	wantAlarm(t, m, 1)
}

func TestAProgramWithoutTimersStopsAtAnEntryThatFiresThem(t *testing.T) {
	assert.ErrorIs(t, "fire", commit(machineFor[int](), 1, []byte(FireTimersEntry)), errs.ErrDataLoss)
}

func TestNothingIsExecutedAfterAnOutcomeHasDiffered(t *testing.T) {
	m := newTally(nil)
	s := m.value.(*tally)
	SetTimer(&s.Timers, "t", time.UnixMilli(1), 1)
	m.Outcomes.Begin(new(outcome.List))
	m.Outcomes.Add(outcome.Command{})
	send(t, m, 1, EntryHead{SessionID: "a"}, 5)
	assert.Equal(t, "the sum", s.Sum, 0)
	assert.Equal(t, "the timers that count as fired", m.Stats.FiredTimers.Load(), 0)
}

func TestOnlyNewTimersAreDroppedUntilAllMembersSupportThem(t *testing.T) {
	m := newTally(nil)
	timers := &m.value.(*tally).Timers
	SetTimer(timers, "from Init", time.UnixMilli(9), 1)
	assert.Equal(t, "whether a command without a timer loses one", m.withoutTimers(func() {}), false)
	assert.Equal(t, "whether a new timer is dropped", m.withoutTimers(func() { SetTimer(timers, "new", time.UnixMilli(9), 1) }), true)
	assert.Equal(t, "the timers", fmt.Sprint(timers.names()), "map[from Init:true]")
}

func TestTimersThatAConversionHasLostAreReported(t *testing.T) {
	var log strings.Builder
	m := newTally(nil)
	m.cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
	send(t, m, 1, EntryHead{SessionID: "a"}, -10)
	stored := assert.Must(json.Marshal(m.value))
	m.warnAboutLostTimers(stored, m.value)
	assert.Equal(t, "the log if they are kept", log.String(), "")
	m.warnAboutLostTimers(stored, new(tally))
	assert.Contains(t, log.String(), "the converted one has none")
}

func TestAPanicInATimersCommandPointsToTheStateBeforeIt(t *testing.T) {
	var log strings.Builder
	m := newTally(nil)
	m.cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
	m.explainPanic(7, nil, &dueTimer{name: "t"})
	assert.Contains(t, log.String(), "timer=t", "state -data-dir DIR -before 7")
}

func TestTimersAreRoundedUpAndOrderedByTimeAndName(t *testing.T) {
	var timers Timers[int]
	SetTimer(&timers, "a", time.UnixMilli(1).Add(time.Nanosecond), 1)
	for _, name := range []string{"c", "b", "d"} {
		SetTimer(&timers, name, time.UnixMilli(1), 1)
	}
	var got []dueTimer
	for due, ok := timers.earliest(); ok && timers.remove(due.name); due, ok = timers.earliest() {
		got = append(got, due)
	}
	assert.Elements(t, "timers", got, []dueTimer{{1, "b"}, {1, "c"}, {1, "d"}, {2, "a"}})
}
