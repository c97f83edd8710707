package typed

import (
	"cmp"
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
