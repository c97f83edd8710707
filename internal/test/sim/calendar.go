package sim

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Calendar calls functions on other dates. All goroutines of a world share one clock, and a year of heartbeats would take
// days. So each call gets a bubble of its own, and the caller's time stands still meanwhile.
type Calendar struct {
	mu     sync.Mutex
	visits chan func(*testing.T)
	done   chan struct{}
}

// NewCalendar must be called outside of virtual time. The calendar works until the test ends.
func NewCalendar(t *testing.T) *Calendar {
	c := &Calendar{visits: make(chan func(*testing.T)), done: make(chan struct{})}
	t.Cleanup(func() { close(c.visits) })
	go func() {
		for visit := range c.visits {
			go func() { // synctest.Test ends its goroutine if the race detector has found something
				defer func() { c.done <- struct{}{} }()
				synctest.Test(t, visit)
			}()
		}
	}()
	return c
}

// On calls f while time.Now returns date, which must not be before 2000. f must not use the channels or timers of a world.
func (c *Calendar) On(date time.Time, f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.visits <- func(*testing.T) {
		time.Sleep(time.Until(date))
		f()
	}
	<-c.done
}
