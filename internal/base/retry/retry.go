// Package retry provides the delays between retries.
package retry

import (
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
