package rest

import (
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// appRouter reads the feed once for all application streams and passes each change
// to the streams of its application. There may be thousands of streams, and
// thousands of changes per second that concern none of them.
type appRouter struct {
	feed func() *fsm.Feed
	quit chan struct{} // closed by stop

	mu      sync.Mutex    // guards the fields below, and the subscriptions
	done    chan struct{} // closed when run returns; nil until the first subscription starts it
	stopped bool
	next    uint64                     // all changes with smaller numbers have been passed on
	subs    map[string][]*subscription // by application id
}

const (
	// feedInterval is the minimum time between two reads of the feed: batches are cheaper.
	feedInterval = 5 * time.Millisecond
	// maxQueuedChanges is how many changes are queued for a stream with a slow reader. Beyond that, the stream is reset.
	maxQueuedChanges = 4096
)

func newAppRouter(feed func() *fsm.Feed) *appRouter {
	return &appRouter{feed: feed, quit: make(chan struct{}), subs: make(map[string][]*subscription)}
}

// subscribe starts to collect the changes of an application. The first call starts the router's goroutine. The caller
// must close the subscription.
func (r *appRouter) subscribe(id string) *subscription {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.done == nil && !r.stopped {
		r.done = make(chan struct{})
		r.next = r.feed().Next()
		go r.run(r.next)
	}
	s := &subscription{r: r, id: id, start: r.next, wake: make(chan struct{}, 1)}
	r.subs[id] = append(r.subs[id], s)
	return s
}

// run is the router's goroutine. It reads the feed from the change next onward until stop is called.
func (r *appRouter) run(next uint64) {
	defer close(r.done)
	feed := r.feed()
	for {
		changes, lost, wake := feed.Since(next, 0)
		next += uint64(len(changes))
		if lost {
			next = feed.Next()
		}
		r.route(changes, lost, next)
		var pause <-chan time.Time
		if len(changes) > 0 {
			wake, pause = nil, time.After(feedInterval)
		}
		select {
		case <-pause:
		case <-wake:
		case <-r.quit:
			return
		}
	}
}

// route queues each change for the subscriptions that it concerns, and advances r.next to next. If the router itself
// has lost changes, every subscription may have missed some.
func (r *appRouter) route(changes []fsm.Change, lost bool, next uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.next = next
	if lost {
		for _, subs := range r.subs {
			for _, s := range subs {
				s.markLost()
			}
		}
	}
	for i := range changes {
		switch c := &changes[i]; c.Kind {
		case fsm.ChangeApp, fsm.ChangeExecutor:
			for _, s := range r.subs[c.ID] {
				s.add(c)
			}
		case fsm.ChangeNode: // every driver needs the nodes' addresses
			for _, subs := range r.subs {
				for _, s := range subs {
					s.add(c)
				}
			}
		}
	}
}

// stop tells the router's goroutine to end. It may be called more than once.
func (r *appRouter) stop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.stopped {
		r.stopped = true
		close(r.quit)
	}
}

// wait waits until the router's goroutine has ended, if it was ever started.
func (r *appRouter) wait() {
	r.mu.Lock()
	done := r.done
	r.mu.Unlock()
	if done != nil {
		<-done
	}
}

// subscription is the sseSource of one stream: the part of the feed that concerns one application. The router's lock
// guards queue and lost.
type subscription struct {
	r     *appRouter
	id    string        // the application's ID
	start uint64        // the first change that the router passes on; earlier ones must be read from the feed
	queue []fsm.Change  // changes that Since has yet to return
	lost  bool          // changes were dropped; Since reports that once
	wake  chan struct{} // has a buffer of one, so that signal never blocks
}

// add queues a change, or drops the whole queue if it is full. The caller holds the router's lock.
func (s *subscription) add(c *fsm.Change) {
	if len(s.queue) == maxQueuedChanges {
		s.markLost()
		return
	}
	s.queue = append(s.queue, *c)
	s.signal()
}

// markLost drops the queue, so that the stream starts again from a snapshot. The caller holds the router's lock.
func (s *subscription) markLost() {
	s.queue, s.lost = nil, true
	s.signal()
}

// signal wakes the stream, unless a wake-up is already pending.
func (s *subscription) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// Since is like fsm.Feed.Since, but from s.start onward it omits the changes of other applications. It consumes the
// queue, so it returns each of those changes only once, and limit must be positive.
func (s *subscription) Since(number uint64, limit int) (changes []fsm.Change, lost bool, wake <-chan struct{}) {
	feed := s.r.feed()
	if number > feed.Next() {
		return feed.Since(number, limit) // the reader is ahead of this node
	}
	s.r.mu.Lock()
	defer s.r.mu.Unlock()
	switch {
	case s.lost:
		s.lost = false
		return nil, true, s.wake
	case number < s.start: // read the feed up to where the queue begins
		limit = min(limit, int(min(s.start-number, sseBatchSize)))
		return feed.Since(number, limit)
	}
	taken := 0
	for taken < len(s.queue) && len(changes) < limit {
		if c := s.queue[taken]; c.Number >= number {
			changes = append(changes, c)
		}
		taken++
	}
	s.queue = s.queue[taken:]
	return changes, false, s.wake
}

// Next returns the number of the feed's next change.
func (s *subscription) Next() uint64 { return s.r.feed().Next() }

// position returns the number of the next change that the stream may not have seen. number is the stream's position
// after it has read everything that Since returned. If nothing is pending, the result skips the changes of other
// applications that the router has handled since.
func (s *subscription) position(number uint64) uint64 {
	s.r.mu.Lock()
	defer s.r.mu.Unlock()
	if s.lost || len(s.queue) > 0 || number < s.start {
		return number
	}
	return max(number, s.r.next)
}

// close removes the subscription from its router.
func (s *subscription) close() {
	s.r.mu.Lock()
	defer s.r.mu.Unlock()
	kept := slices.DeleteFunc(s.r.subs[s.id], func(other *subscription) bool { return other == s })
	if s.r.subs[s.id] = kept; len(kept) == 0 {
		delete(s.r.subs, s.id)
	}
}
