// Package retry provides the delays between retries.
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

// Backoff computes the pause before each attempt: the n-th is random, from zero
// to min(Most, Least·2ⁿ). Using the whole range ("full jitter") prevents all
// clients from connecting to a restarted server at once.
type Backoff struct {
	Min, Max time.Duration
	Attempt  int
}

// Next returns the next pause.
func (b *Backoff) Next() time.Duration {
	ceiling := b.Max
	// 2^attempt must not overflow; after 30 doublings, every ceiling is
	// reached.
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

// Exponential is a backoff without jitter: the pauses double from Min up to Max. It suits a loop that few others run at the
// same time, or whose timing others rely on. Clients of a shared server use Backoff.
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
