package shuffle

import (
	"context"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

const (
	// clockTick is the interval at which run reads the clock.
	clockTick = 100 * time.Millisecond
	// maxClockStep is the most that the clock advances between two readings. run reads the clock more often than this,
	// so the rest of a longer gap counts as a stall of the process.
	maxClockStep = 250 * time.Millisecond
)

// listeningClock measures the time during which the service could have read a heartbeat. Only that time counts against
// an application, which would otherwise lose its files through the service's own fault. The clock stands still during a
// stall, when the process is stopped, swapped out or starved, and while it is suspended. It is safe for concurrent use.
type listeningClock struct {
	mu          sync.Mutex    // guards the fields below
	lastUpdate  time.Time     // real time of the last call of advance
	listened    time.Time     // the clock's own time, which starts at the real time and falls behind it
	stalls      time.Duration // total duration of all stalls
	suspensions int           // calls of suspend that have not been resumed yet
}

func newListeningClock() *listeningClock {
	now := time.Now()
	return &listeningClock{lastUpdate: now, listened: now}
}

// run reads the clock every clockTick until ctx is done. Without it, an idle period would look like a stall.
func (c *listeningClock) run(ctx context.Context) {
	for ctx.Err() == nil {
		c.now()
		retry.Sleep(ctx, clockTick)
	}
}

// advance accounts for the real time since its last call. The caller must hold c.mu.
func (c *listeningClock) advance() {
	now := time.Now()
	gap := now.Sub(c.lastUpdate)
	step := min(gap, maxClockStep)
	c.lastUpdate, c.stalls = now, c.stalls+gap-step
	if c.suspensions == 0 {
		c.listened = c.listened.Add(step)
	}
}

// now returns the clock's current time. It is the default for Config.Now.
func (c *listeningClock) now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advance()
	return c.listened
}

// totalStalls returns the total time for which the process has not run.
func (c *listeningClock) totalStalls() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advance()
	return c.stalls
}

// suspend stops the clock for a period in which the process runs, but may be unable to receive heartbeats. The caller
// must call resume exactly once. Suspensions may overlap, and the clock continues when the last has ended.
func (c *listeningClock) suspend() (resume func()) {
	addSuspensions := func(n int) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.advance()
		c.suspensions += n
	}
	addSuspensions(1)
	return func() { addSuspensions(-1) }
}
