package sim

import (
	"crypto/sha256"
	"fmt"
	"math"
	"math/rand/v2"
	"time"
)

// Dice is a seeded source of choices for one goroutine.
type Dice struct{ *rand.Rand }

// NewDice returns the same choices for the same seed and purpose.
func NewDice(seed uint64, purpose string) Dice {
	return Dice{rand.New(rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, seed, "/", purpose))))}
}

// Dice returns choices that the world's seed fixes.
func (w *World) Dice(purpose string) Dice { return NewDice(w.plan.Seed, purpose) }

// Fork returns dice for another goroutine.
func (d Dice) Fork() Dice { return NewDice(d.Uint64(), "") }

// OneIn returns true once in n calls, on average.
func (d Dice) OneIn(n int) bool { return d.IntN(n) == 0 }

// Between returns a time for which each order of magnitude in the range is equally likely.
func (d Dice) Between(least, most time.Duration) time.Duration {
	scaled := float64(least) * math.Pow(float64(most)/float64(least), d.Float64())
	return time.Duration(scaled).Round(time.Microsecond)
}

// Patience returns how long a client waits for an answer.
func (d Dice) Patience() time.Duration {
	return Pick(d, 5*time.Second, d.Between(100*time.Microsecond, 20*time.Second))
}

// Pick returns one of the choices.
func Pick[T any](d Dice, choices ...T) T { return choices[d.IntN(len(choices))] }
