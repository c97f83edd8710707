package typed

import (
	"cmp"
	"math"
	"regexp"
	"sync/atomic"
	"time"

	"github.com/tidwall/btree"
)

// Timers is the content of a raftstore.Timers. It is plain data inside the program's state, so it is stored, checked
// and compared like the rest. It has no exported methods, because raftstore.Timers would inherit them.
type Timers[C any] struct {
	// Pending is exported only for encoding/json.
	Pending map[string]struct {
		AtMs    int64 `json:"at"`
		Command C     `json:"command"`
	} `json:"timers,omitempty"`
	queue timerQueue `json:"-"` // nil until it is needed
}

// timer is an element of Pending.
type timer[C any] = struct {
	AtMs    int64 `json:"at"`
	Command C     `json:"command"`
}

// timerQueue is a btree.BTreeG, which every importer would compile again if it were named here.
type timerQueue interface {
	Set(dueTimer) (dueTimer, bool)
	Delete(dueTimer) (dueTimer, bool)
	Min() (dueTimer, bool)
}

type dueTimer struct {
	atMs int64
	name string
}

//go:noinline
func newTimerQueue() timerQueue {
	before := func(a, b dueTimer) bool { return cmp.Or(cmp.Compare(a.atMs, b.atMs), cmp.Compare(a.name, b.name)) < 0 }
	return btree.NewBTreeGOptions(before, btree.Options{NoLocks: true})
}

func (t *Timers[C]) ordered() timerQueue {
	if t.queue == nil {
		t.queue = newTimerQueue()
		for name, timer := range t.Pending {
			t.queue.Set(dueTimer{timer.AtMs, name})
		}
	}
	return t.queue
}

// AnyTimers is implemented by the Timers of every command type, and by the types that embed them.
type AnyTimers interface {
	earliest() (dueTimer, bool)
	command(name string) any // a pointer to a copy
	remove(name string) bool
	names() map[string]bool
	count() int
	all(yield func(name string, command any) bool)            // yields pointers to copies
	update(change func(name string, command any) error) error // stores what change has made of each command
}

func (t *Timers[C]) earliest() (dueTimer, bool) { return t.ordered().Min() }
func (t *Timers[C]) command(name string) any    { return new(t.Pending[name].Command) }
func (t *Timers[C]) remove(name string) bool    { return CancelTimer(t, name) }

func (t *Timers[C]) count() int { return len(t.Pending) }

func (t *Timers[C]) all(yield func(name string, command any) bool) {
	for name, timer := range t.Pending {
		if !yield(name, &timer.Command) {
			return
		}
	}
}

func (t *Timers[C]) update(change func(name string, command any) error) error {
	for name, timer := range t.Pending {
		if err := change(name, &timer.Command); err != nil {
			return err
		}
		t.Pending[name] = timer
	}
	return nil
}

func (t *Timers[C]) names() map[string]bool {
	names := make(map[string]bool, len(t.Pending))
	for name := range t.Pending {
		names[name] = true
	}
	return names
}

// SetTimer adds or replaces a timer.
func SetTimer[C any](t *Timers[C], name string, at time.Time, command C) {
	if c, ok := any(&command).(anyCommand); ok {
		c.content().detach()
	}
	CancelTimer(t, name)
	if len(t.Pending) == 0 { // replace both, so that a copy of t never shares just one
		*t = Timers[C]{Pending: make(map[string]timer[C])}
	}
	atMs := at.Add(time.Millisecond - 1).UnixMilli() // never early
	t.ordered().Set(dueTimer{atMs, name})
	t.Pending[name] = timer[C]{atMs, command}
}

// CancelTimer removes a timer, and reports whether there was one.
func CancelTimer[C any](t *Timers[C], name string) bool {
	timer, ok := t.Pending[name]
	if ok {
		t.ordered().Delete(dueTimer{timer.AtMs, name})
		delete(t.Pending, name)
	}
	if len(t.Pending) == 0 {
		*t = Timers[C]{}
	}
	return ok
}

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
