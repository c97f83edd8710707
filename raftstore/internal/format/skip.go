package format

import (
	"crypto/sha256"
	"encoding/binary"
)

// MinSkip is the least number of indexes that a recovery or a move skips. It lasts three years at 10,000 entries a second.
const MinSkip = 1_000_000_000_000

// Skip returns how many indexes to skip. Each seed gives another number, so that two continuations of the same data
// don't share their indexes. After 4,000 skips, an index is still below 2^53, and so exact in JavaScript.
//
// Survivors with different releases must agree on the result, so it must never change.
func Skip(seed string) uint64 {
	sum := sha256.Sum256([]byte(seed))
	return MinSkip + binary.BigEndian.Uint64(sum[:])%MinSkip
}
