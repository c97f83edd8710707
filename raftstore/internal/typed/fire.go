package typed

import (
	"math"
	"regexp"
	"sync/atomic"
	"time"
)

// FireTimersEntry is a log entry without a command. Like any other, it fires the timers that are due at its log time.
const FireTimersEntry = envelopePrefix + `"fire":true}`

// maxFired is how many timers fire ahead of one command, so that timers that keep setting themselves cannot
// stop a node. Changing it would change how stored entries replay.
const maxFired = 4096

// alarm tells the leader when to append a FireTimersEntry.
type alarm struct {
	atMs    atomic.Int64 // noTimer if there is none
	changed chan struct{}
}

const noTimer = math.MaxInt64

// NextTimer returns the time of the earliest timer, if there is one, and a channel that receives a value when it is
// worth asking again. It never waits for the state.
func (m *Machine) NextTimer() (at time.Time, ok bool, changed <-chan struct{}) {
	atMs := m.alarm.atMs.Load()
	return time.UnixMilli(atMs), atMs != noTimer, m.alarm.changed
}

// earliestTimer returns a timer at noTimer if there is none.
func (m *Machine) earliestTimer() dueTimer {
	if m.program.Timers != nil {
		if first, ok := m.program.Timers(m.value).earliest(); ok {
			return first
		}
	}
	return dueTimer{atMs: noTimer}
}

func (m *Machine) setAlarm() {
	if m.program.Timers != nil {
		m.Stats.Timers.Store(int64(m.program.Timers(m.value).count()))
	}
	atMs := m.earliestTimer().atMs
	if m.alarm.atMs.Swap(atMs) != atMs || atMs <= m.TimeMs {
		select {
		case m.alarm.changed <- struct{}{}:
		default:
		}
	}
}

// fire executes the timers that are due.
func (m *Machine) fire(index uint64, now Times) {
	for range maxFired {
		due := m.earliestTimer()
		if due.atMs > m.TimeMs {
			break
		}
		m.Stats.FiredTimers.Add(1)
		command := m.program.Timers(m.value).command(due.name)
		entry := m.entryOf(command)
		if stored, err := m.decode(entry); err == nil { // as it would be after a restart
			command = stored.Command
		}
		e := execution{index: index, now: now, from: source{entry: entry}, command: command, timer: new(due)}
		m.execute(&e)
		if e.answer.Error != nil && m.cfg.TimerFailed != nil {
			m.cfg.TimerFailed(due.name, *e.answer.Error)
		}
	}
}

// timersTooEarly is the reason for dropping a timer.
const timersTooEarly = "it set a timer before all members supported timers, so the timer was dropped; " +
	"raise Config.Version in the release that adds Timers, and send such commands only once MinVersion has reached it"

// withoutTimers calls apply, and drops the timers that it sets, because some members would not have them.
func (m *Machine) withoutTimers(apply func()) (dropped bool) {
	timers := m.program.Timers(m.value)
	before := timers.names() // from Init or a conversion
	apply()
	for name := range timers.names() {
		if !before[name] {
			dropped = timers.remove(name)
		}
	}
	return dropped
}

// storedTimer matches the first timer in the JSON of a state.
var storedTimer = regexp.MustCompile(`"timers":\{"(?:[^"\\]|\\.)*":\{"at":`)

// warnOfLostTimers takes a state that may have been converted, and its stored JSON.
func (m *Machine) warnOfLostTimers(stored []byte, state any) {
	if m.program.Timers != nil && m.program.Timers(state).count() == 0 && storedTimer.Match(stored) {
		m.cfg.Logger.Error("raftstore: the stored state has timers, but the converted one has none; " +
			"unless that is intended, stop this node before its next snapshot, and make the conversion copy them")
	}
}
