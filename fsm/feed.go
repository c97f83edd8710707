package fsm

import (
	"slices"
	"sync"
)

// ChangeKind is what a change is about.
type ChangeKind uint8

// The kinds of change.
const (
	ChangeDriver ChangeKind = iota
	ChangeFramework
	ChangePolicy
	ChangeNode
	ChangeApp      // ID is the application id; From and To are its framework's states
	ChangeExecutor // ID is the application id
	ChangeJournal  // any other event; ID is the node id, if it concerns a node
	ChangeSchedule // ID is the schedule's name
	ChangeQuota    // ID names the queue or the user
)

// Change is a transition made by Apply. Numbers are consecutive and the same on every node, so a reader can continue on
// another node. The records that it points to are shared with the state, and must not be modified.
type Change struct {
	Number uint64
	Index  uint64 // the index of the log entry that made the change
	TimeMs int64  // that entry's timestamp, in Unix milliseconds
	Kind   ChangeKind
	ID     string // identifies what has changed, such as a driver, a node or the framework
	Event  string // such as EventLaunch
	From   string // the state before the change, if the record has a lifecycle and existed
	To     string // the state after the change, if the record has a lifecycle
	TaskID string
	Reason string
	Driver *Driver // after the change; nil for other kinds

	App      *App      // after the change; nil for other kinds
	Executor *Executor // after the change; nil for other kinds

	// Queue and Owner are those of the driver, application or schedule that the change concerns; see View.ShowsChange.
	Queue, Owner string
}

// feedLength is how many changes a node can replay. A reader that has fallen
// further behind must start again from a View.
const feedLength = 4096

// Feed keeps the latest changes and wakes readers that wait for more. It is not
// part of snapshots. All methods are safe for concurrent use.
type Feed struct {
	// mu protects all fields. Apply and Restore take it while they hold State.mu, so the Feed must never call the State.
	mu    sync.Mutex
	ring  []Change      // change n is at n % feedLength; nil while the feed is empty
	next  uint64        // number of the next change
	first uint64        // number of the oldest change kept
	wake  chan struct{} // closed by the next change; nil if no reader has asked for it since the last one

	restarted chan struct{} // closed and replaced by restart
}

func newFeed() *Feed {
	return &Feed{next: 1, first: 1, restarted: make(chan struct{})}
}

// Restarted returns a channel that is closed when a snapshot replaces the state.
// Anything written before may then be gone.
func (f *Feed) Restarted() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.restarted
}

// Since returns up to limit changes, starting with the one that has this number. A limit of 0 returns all. If lost is
// true, the feed doesn't have the changes from that number on, and the reader must start again from a View. wake is
// closed when there are new changes.
func (f *Feed) Since(number uint64, limit int) (changes []Change, lost bool, wake <-chan struct{}) {
	return f.SinceInto([]Change{}, number, limit)
}

// SinceInto is like Since, but overwrites buffer if it is large enough. A reader that passes its previous result
// doesn't allocate.
func (f *Feed) SinceInto(buffer []Change, number uint64, limit int) (changes []Change, lost bool, wake <-chan struct{}) {
	clear(buffer) // so that it doesn't keep old records alive
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.wake == nil {
		f.wake = make(chan struct{})
	}
	// A number beyond next is unknown too, for example if the reader comes from a node that is further ahead.
	if number < f.first || number > f.next {
		return nil, true, f.wake
	}
	n := int(f.next - number)
	if limit > 0 && n > limit {
		n = limit
	}
	changes = slices.Grow(buffer[:0], n)
	for i := range n {
		changes = append(changes, f.ring[(number+uint64(i))%feedLength])
	}
	return changes, false, f.wake
}

// Next returns the number of the next change.
func (f *Feed) Next() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.next
}

// publish appends the changes of one entry, which must be numbered consecutively from f.next on, and wakes all readers.
// It never waits for a reader: one that is too slow finds its changes overwritten.
func (f *Feed) publish(changes []Change) {
	if len(changes) == 0 {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.ring == nil {
		f.ring = make([]Change, feedLength)
	}
	for _, c := range changes {
		f.ring[c.Number%feedLength] = c
		f.next = c.Number + 1
	}
	if f.next-f.first > feedLength {
		f.first = f.next - feedLength
	}
	f.wakeAll()
}

// restart empties the feed after a restore, and wakes all readers. next is the number of the restored state's next change.
func (f *Feed) restart(next uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ring, f.next, f.first = nil, next, next
	f.wakeAll()
	close(f.restarted)
	f.restarted = make(chan struct{})
}

// wakeAll wakes the readers that wait for a change. f.mu must be held.
func (f *Feed) wakeAll() {
	if f.wake != nil {
		close(f.wake)
		f.wake = nil
	}
}
