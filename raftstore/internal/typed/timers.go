package typed

import (
	"cmp"
	"math"
	"regexp"
	"sync/atomic"
	"time"

	"github.com/tidwall/btree"
)

// Timers let a program schedule a command for a later log time. They are a field of the program's state. A timer never
// fires because a local clock says so, but only while an entry is applied whose log time has reached it, so it fires at
// the same point on every node. If no other entry comes along, the leader appends a FireTimersEntry.

// Timers is the content of a raftstore.Timers. It is plain data inside the program's state, so it is stored, converted
// and compared like the rest of the state. It has no exported methods, because raftstore.Timers would inherit them.
type Timers[C any] struct {
	// Pending holds the timers by name. It is exported only for encoding/json.
	Pending map[string]struct {
		AtMs    int64 `json:"at"`
		Command C     `json:"command"`
	} `json:"timers,omitempty"`
	// queue is an index of Pending by due time. It is nil until ordered builds it, as after a snapshot has been loaded.
	// It lacks the timers that are parked.
	queue timerQueue `json:"-"`
}

// timer is an element of Pending. AtMs is the log time at which it is due, in Unix milliseconds.
type timer[C any] = struct {
	AtMs    int64 `json:"at"`
	Command C     `json:"command"`
}

// timerQueue is a set of timers in the order in which they fire. It is implemented by a btree.BTreeG, which every
// importer would compile again if Timers named that type.
type timerQueue interface {
	Set(dueTimer) (dueTimer, bool)
	Delete(dueTimer) (dueTimer, bool)
	Min() (dueTimer, bool)
}

// dueTimer identifies a timer in a timerQueue.
type dueTimer struct {
	atMs int64
	name string
}

// newTimerQueue returns an empty queue. Timers with the same time are ordered by name, so that they fire in the same
// order on all nodes.
//
//go:noinline
func newTimerQueue() timerQueue {
	before := func(a, b dueTimer) bool { return cmp.Or(cmp.Compare(a.atMs, b.atMs), cmp.Compare(a.name, b.name)) < 0 }
	return btree.NewBTreeGOptions(before, btree.Options{NoLocks: true})
}

// ordered returns the queue, which it builds if necessary.
func (t *Timers[C]) ordered() timerQueue {
	if t.queue == nil {
		t.queue = newTimerQueue()
		for name, timer := range t.Pending {
			t.queue.Set(dueTimer{timer.AtMs, name})
		}
	}
	return t.queue
}

// AnyTimers gives the machine access to a Timers without knowing its command type. The types that embed a Timers
// implement it too.
type AnyTimers interface {
	// earliest returns the timer that fires next, if there is one.
	earliest() (dueTimer, bool)
	// park hides a timer from earliest, until it is set again, unparkAll is called, or the state is loaded.
	park(dueTimer)
	unparkAll()
	// command returns a pointer to a copy of a timer's command.
	command(name string) any
	// remove cancels a timer, and reports whether it existed.
	remove(name string) bool
	// names returns a new set of the names of all pending timers.
	names() map[string]bool
	// count returns the number of pending timers.
	count() int
	// all yields a pointer to a copy of each timer's command, in no particular order.
	all(yield func(name string, command any) bool)
	// update is like all, but stores each command as change has left it. It stops at the first error.
	update(change func(name string, command any) error) error
}

func (t *Timers[C]) earliest() (dueTimer, bool) { return t.ordered().Min() }
func (t *Timers[C]) command(name string) any    { return new(t.Pending[name].Command) }
func (t *Timers[C]) remove(name string) bool    { return CancelTimer(t, name) }

func (t *Timers[C]) park(due dueTimer) { t.ordered().Delete(due) }
func (t *Timers[C]) unparkAll()        { t.queue = nil }
func (t *Timers[C]) count() int        { return len(t.Pending) }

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

// SetTimer adds a timer, or replaces the one with the same name. It implements raftstore.Timers.Set.
func SetTimer[C any](t *Timers[C], name string, at time.Time, command C) {
	if c, ok := any(&command).(anyCommand); ok {
		c.content().detach()
	}
	CancelTimer(t, name)
	if len(t.Pending) == 0 {
		// Replace the map and the queue together, so that a copy of t never shares only one of them.
		*t = Timers[C]{Pending: make(map[string]timer[C])}
	}
	atMs := at.Add(time.Millisecond - 1).UnixMilli() // round up, so that the timer never fires early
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

// FireTimersEntry is a log entry without a command. Like any other entry, it fires the timers that are due at its log
// time.
const FireTimersEntry = envelopePrefix + `"fire":true}`

// maxFiredTimers is how many timers fire ahead of one command, so that timers that keep setting themselves cannot block
// a node. The others stay due. Changing the limit would change how stored entries replay.
const maxFiredTimers = 4096

// alarm tells the leader when to append a FireTimersEntry. It can be read without locking the state.
type alarm struct {
	atMs    atomic.Int64  // the log time of the earliest timer, or noTimer
	changed chan struct{} // has a buffer of one; see setAlarm
}

// noTimer is the due time that stands for no timer at all. It is later than any log time.
const noTimer = math.MaxInt64

// NextTimer returns the time of the earliest timer, if there is one, and a channel that receives a value when the
// caller should call NextTimer again. It never waits for the state.
func (m *Machine) NextTimer() (at time.Time, ok bool, changed <-chan struct{}) {
	atMs := m.alarm.atMs.Load()
	return time.UnixMilli(atMs), atMs != noTimer, m.alarm.changed
}

// earliestTimer returns the timer that fires next. If there is none, its time is noTimer. It parks the due timers whose kinds
// are off, so that each is passed over only once. The caller holds mu.
func (m *Machine) earliestTimer() dueTimer {
	if m.program.Timers != nil {
		timers := m.program.Timers(m.value)
		for first, ok := timers.earliest(); ok; first, ok = timers.earliest() {
			if (len(m.Disabled) == 0 && m.rescue == nil) || first.atMs > m.TimeMs || !m.timerWaits(timers.command(first.name)) {
				return first
			}
			timers.park(first)
		}
	}
	return dueTimer{atMs: noTimer}
}

// setAlarm updates what NextTimer returns. It signals the leader if the time has changed, or if a timer is still due,
// as it is after maxFiredTimers. The caller holds mu.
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

// fireTimers executes the commands of the timers that are due at the log time, earliest first. The caller holds mu.
func (m *Machine) fireTimers(step stepInputs) {
	for range maxFiredTimers {
		due := m.earliestTimer()
		if due.atMs > m.TimeMs || m.Outcomes.Differs() {
			break
		}
		m.Stats.FiredTimers.Add(1)
		command := m.program.Timers(m.value).command(due.name)
		entry := m.entryOf(command)
		// Execute a decoded copy, so that the command is the same as on a node that has loaded the timer from a
		// snapshot.
		if stored, err := m.decode(entry); err == nil {
			command = stored.Command
		}
		e := execution{stepInputs: step, from: commandSource{entry: entry}, command: command, timer: new(due)}
		if resp := m.execute(&e); resp.Error != nil {
			m.timerFailed(due.name, *resp.Error, step.now.Log)
		}
	}
}

// timersTooEarly explains why withoutTimers has dropped a timer.
const timersTooEarly = "it set a timer before all members supported timers, so the timer was dropped; " +
	"raise Config.Version in the release that adds Timers, and send such commands only once MinVersion has reached it"

// withoutTimers calls apply, then removes the timers that it has added, and reports whether there were any. It is used
// until FeatureTimers is in use, because members without timers would not have them, and the states would diverge.
func (m *Machine) withoutTimers(apply func()) (dropped bool) {
	timers := m.program.Timers(m.value)
	before := timers.names() // Init or a conversion may have set some
	apply()
	for name := range timers.names() {
		if !before[name] {
			dropped = timers.remove(name)
		}
	}
	return dropped
}

// storedTimer matches the start of a non-empty Timers in the JSON of a state.
var storedTimer = regexp.MustCompile(`"timers":\{"(?:[^"\\]|\\.)*":\{"at":`)

// warnAboutLostTimers logs an error if the JSON in stored has timers, but the state that was decoded from it has none.
// A conversion has then probably forgotten to copy them.
func (m *Machine) warnAboutLostTimers(stored []byte, state any) {
	if m.program.Timers != nil && m.program.Timers(state).count() == 0 && storedTimer.Match(stored) {
		m.cfg.Logger.Error("raftstore: the stored state has timers, but the converted one has none; " +
			"unless that is intended, stop this node before its next snapshot, and make the conversion copy them")
	}
}
