package sim

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Calendar runs functions on arbitrary dates. All goroutines of a world share one virtual clock, and advancing it by a
// year would mean simulating a year of heartbeats. So each call runs in a synctest bubble of its own, while the
// caller's time stands still.
type Calendar struct {
	mu     sync.Mutex            // serializes the calls of On
	visits chan func(*testing.T) // carries a call out of the caller's bubble
	done   chan struct{}         // signals that the call has ended
}

// NewCalendar returns a Calendar that works until the test ends. It must be called outside of virtual time, because one
// bubble cannot be started from within another.
func NewCalendar(t *testing.T) *Calendar {
	c := &Calendar{visits: make(chan func(*testing.T)), done: make(chan struct{})}
	t.Cleanup(func() { close(c.visits) })
	go func() {
		for visit := range c.visits {
			// Each visit gets a goroutine, because synctest.Test ends its caller if the race detector has found
			// something.
			go func() {
				defer func() { c.done <- struct{}{} }()
				synctest.Test(t, visit)
			}()
		}
	}()
	return c
}

// On calls f while time.Now returns date, which must not be before 2000, when virtual time begins. f must not use the
// channels or timers of a world, since those belong to another bubble.
func (c *Calendar) On(date time.Time, f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.visits <- func(*testing.T) {
		time.Sleep(time.Until(date))
		f()
	}
	<-c.done
}
