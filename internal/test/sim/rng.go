package sim

import (
	"crypto/sha256"
	"fmt"
	"math"
	"math/rand/v2"
	"time"
)

// RNG is a seeded source of random choices. It is not safe for concurrent use, so each goroutine needs its own; see
// Fork. A seed reproduces its faults only as long as the code draws from each RNG in the same order.
type RNG struct{ *rand.Rand }

// NewRNG returns an RNG whose sequence is determined by seed and purpose. Different purposes give independent
// sequences, so an additional draw for one purpose does not change the choices for another.
func NewRNG(seed uint64, purpose string) RNG {
	return RNG{rand.New(rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, seed, "/", purpose))))}
}

// NewRNG returns the RNG for a purpose under the world's seed.
func (w *World) NewRNG(purpose string) RNG { return NewRNG(w.trial.Seed, purpose) }

// Fork returns a new RNG that is seeded from r, for use by another goroutine.
func (r RNG) Fork() RNG { return NewRNG(r.Uint64(), "") }

// OneIn returns true once in n calls, on average.
func (r RNG) OneIn(n int) bool { return r.IntN(n) == 0 }

// LogUniform returns a duration between lo and hi, such that each order of magnitude is equally likely. lo must be
// positive.
func (r RNG) LogUniform(lo, hi time.Duration) time.Duration {
	scaled := float64(lo) * math.Pow(float64(hi)/float64(lo), r.Float64())
	return time.Duration(scaled).Round(time.Microsecond)
}

// ClientTimeout returns how long a client waits for a response. Half of the timeouts are five seconds. The others vary
// widely, so that requests are also abandoned halfway.
func (r RNG) ClientTimeout() time.Duration {
	return Pick(r, 5*time.Second, r.LogUniform(100*time.Microsecond, 20*time.Second))
}

// Pick returns one of the choices at random. Repeat a choice to make it more likely.
func Pick[T any](rng RNG, choices ...T) T { return choices[rng.IntN(len(choices))] }
