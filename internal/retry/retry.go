// Package retry computes the delays between retries, and waits for them.
package retry

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"
)

// Sleep waits for d. It returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// Tick is Sleep for a loop that runs even while the process is idle. It waits until the next tick; see UntilTick.
func Tick(ctx context.Context, interval time.Duration) bool { return Sleep(ctx, UntilTick(interval)) }

// UntilTick returns the time until the clock shows a multiple of interval, skipping one that is less than half an
// interval away. Waking a process costs more than most periodic checks do, and checks that tick together share a wake-up.
func UntilTick(interval time.Duration) time.Duration {
	now := time.Now()
	return now.Add(interval).Round(interval).Sub(now)
}

// Backoff is an exponential backoff with full jitter: the n-th pause is random, from zero to min(Max, Min·2ⁿ). Using
// the whole range prevents all clients from connecting to a restarted server at once. A Backoff is not safe for
// concurrent use.
type Backoff struct {
	Min, Max time.Duration // the first and the highest upper bound of a pause
	Attempt  int           // the number of pauses since the last Reset
}

// Next returns the next pause.
func (b *Backoff) Next() time.Duration {
	ceiling := b.Max
	// Guard the shift against overflow. After 30 doublings, Max applies in any case.
	if b.Attempt < 30 {
		if grown := b.Min << b.Attempt; grown > 0 && grown < b.Max {
			ceiling = grown
		}
	}
	b.Attempt++
	if ceiling <= 0 {
		return 0
	}
	return rand.N(ceiling)
}

// Reset starts again with the shortest pause.
func (b *Backoff) Reset() { b.Attempt = 0 }

// Wait sleeps for the next pause. It returns false if ctx is done first.
func (b *Backoff) Wait(ctx context.Context) bool { return Sleep(ctx, b.Next()) }

// Exponential is a backoff without jitter: the pauses double from Min up to Max. It suits a loop that few others run at
// the same time, or whose timing others rely on. Clients of a shared server use Backoff instead. An Exponential is not
// safe for concurrent use.
type Exponential struct {
	Min, Max time.Duration
	next     time.Duration // 0 means Min
}

// Next returns the next pause.
func (e *Exponential) Next() time.Duration {
	pause := cmp.Or(e.next, e.Min)
	e.next = min(2*pause, e.Max)
	return pause
}

// Reset starts again with Min.
func (e *Exponential) Reset() { e.next = 0 }

// Shorten makes the next pause at most d. Later ones double from there.
func (e *Exponential) Shorten(d time.Duration) { e.next = min(cmp.Or(e.next, e.Min), d) }

// Wait sleeps for the next pause. It returns false if ctx is done first.
func (e *Exponential) Wait(ctx context.Context) bool { return Sleep(ctx, e.Next()) }
