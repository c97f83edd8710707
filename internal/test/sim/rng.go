package sim

import (
	"crypto/sha256"
	"fmt"
	"math"
	"math/rand/v2"
	"time"
)

// RNG is a seeded source of choices for one goroutine.
type RNG struct{ *rand.Rand }

// NewRNG returns the same choices for the same seed and purpose.
func NewRNG(seed uint64, purpose string) RNG {
	return RNG{rand.New(rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, seed, "/", purpose))))}
}

// NewRNG returns choices that the world's seed fixes.
func (w *World) NewRNG(purpose string) RNG { return NewRNG(w.plan.Seed, purpose) }

// Fork returns dice for another goroutine.
func (d RNG) Fork() RNG { return NewRNG(d.Uint64(), "") }

// OneIn returns true once in n calls, on average.
func (d RNG) OneIn(n int) bool { return d.IntN(n) == 0 }

// LogUniform returns a time for which each order of magnitude in the range is equally likely.
func (d RNG) LogUniform(least, most time.Duration) time.Duration {
	scaled := float64(least) * math.Pow(float64(most)/float64(least), d.Float64())
	return time.Duration(scaled).Round(time.Microsecond)
}

// ClientTimeout returns how long a client waits for an answer.
func (d RNG) ClientTimeout() time.Duration {
	return Pick(d, 5*time.Second, d.LogUniform(100*time.Microsecond, 20*time.Second))
}

// Pick returns one of the choices.
func Pick[T any](d RNG, choices ...T) T { return choices[d.IntN(len(choices))] }
