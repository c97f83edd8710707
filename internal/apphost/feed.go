package apphost

import (
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// feedLength is the maximum number of changes that are kept for one application. A reader that falls further behind is
// told that it has lost some, and reads the state instead.
const feedLength = 256

// appFeed is a backend.Feed with the changes of a single application, which leadership.follow publishes. With the feed
// of the whole state, a change to any application would wake the engines of all. It is safe for concurrent use.
type appFeed struct {
	mu      sync.Mutex    // guards all fields
	changes []fsm.Change  // the latest ones, oldest first
	first   uint64        // the number of changes[0]; numbers are unrelated to those of the state's feed
	wake    chan struct{} // closed and replaced whenever the feed changes
}

func newAppFeed() *appFeed { return &appFeed{first: 1, wake: make(chan struct{})} }

// Since returns up to limit changes starting at number, or all of them if limit is 0. lost reports that the feed does
// not have that position. wake is closed when there may be more.
func (f *appFeed) Since(number uint64, limit int) (changes []fsm.Change, lost bool, wake <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if number < f.first || number > f.next() {
		return nil, true, f.wake
	}
	kept := f.changes[number-f.first:]
	if limit > 0 && len(kept) > limit {
		kept = kept[:limit]
	}
	return append(changes, kept...), false, f.wake
}

// Next returns the number that the next change will get.
func (f *appFeed) Next() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.next()
}

// next is Next for a caller that holds f.mu.
func (f *appFeed) next() uint64 { return f.first + uint64(len(f.changes)) }

// publish appends a change and wakes the readers. A full feed drops its older half, so that the rest need not be copied
// for every change.
func (f *appFeed) publish(c fsm.Change) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.changes) == feedLength {
		half := feedLength / 2
		f.first += uint64(half)
		f.changes = append(f.changes[:0:0], f.changes[half:]...)
	}
	f.changes = append(f.changes, c)
	close(f.wake)
	f.wake = make(chan struct{})
}

// invalidate drops all changes after some were missed. It also skips a number, so that Since reports the loss even to a
// reader that was up to date.
func (f *appFeed) invalidate() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.first, f.changes = f.next()+1, nil
	close(f.wake)
	f.wake = make(chan struct{})
}
