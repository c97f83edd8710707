package format

import (
	"crypto/rand"
	"encoding/binary"
)

// MinIndexGap is the least number of indexes that a recovery or a move skips. It lasts three years at 10,000 entries a second.
const MinIndexGap = 1_000_000_000_000

// RandomIndexGap returns how many indexes to skip. It is random, so that two continuations of the same data don't share their
// indexes. After 4,000 skips, an index is still below 2^53, and so exact in JavaScript.
func RandomIndexGap() uint64 {
	var b [8]byte
	rand.Read(b[:])
	return MinIndexGap + binary.BigEndian.Uint64(b[:])%MinIndexGap
}
