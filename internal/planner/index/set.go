// Package index finds the agents that meet constraints or have enough resources, without looking at each of
// them. Agents are identified by their position in a list, and a [Set] of them is a bitmap. [Attributes] turns
// constraints into a Set, and [Amounts] finds the members of a Set that have enough room.
package index

import (
	"iter"
	"math/bits"
	"slices"
)

// BlockSize is the number of agents in one block, which is one word of a Set.
const BlockSize = 64

// Set is a set of positions, as a bitmap: position i is bit i%BlockSize of word i/BlockSize. Missing words are empty,
// so nil is the empty set. Only Add and Remove change a set.
type Set []uint64

// NumBlocks returns the number of blocks that n agents take.
func NumBlocks(n int) int { return (n + BlockSize - 1) / BlockSize }

// FirstN returns the set of the first n positions.
func FirstN(n int) Set {
	s := make(Set, NumBlocks(n))
	for b := range s {
		// All ones, except for the bits from position n on in the last word.
		s[b] = ^uint64(0) >> max((b+1)*BlockSize-n, 0)
	}
	return s
}

// Add adds position i, and grows the set if necessary.
func (s *Set) Add(i int) {
	if missing := i/BlockSize + 1 - len(*s); missing > 0 {
		*s = append(*s, make(Set, missing)...)
	}
	(*s)[i/BlockSize] |= 1 << (i % BlockSize)
}

// Remove removes position i, which must be in the set.
func (s Set) Remove(i int) { s[i/BlockSize] &^= 1 << (i % BlockSize) }

// Has reports whether the set contains position i.
func (s Set) Has(i int) bool { return i/BlockSize < len(s) && s[i/BlockSize]&(1<<(i%BlockSize)) != 0 }

// Len returns the number of positions in the set.
func (s Set) Len() (n int) {
	for _, word := range s {
		n += bits.OnesCount64(word)
	}
	return n
}

// And returns the intersection of s and o as a new set.
func (s Set) And(o Set) Set {
	out := make(Set, min(len(s), len(o)))
	for b := range out {
		out[b] = s[b] & o[b]
	}
	return out
}

// Without returns a copy of the set without position i, which must be in the set.
func (s Set) Without(i int) Set {
	out := slices.Clone(s)
	out[i/BlockSize] &^= 1 << (i % BlockSize)
	return out
}

// Where returns a new set of the positions in s for which keep is true.
func (s Set) Where(keep func(int) bool) (out Set) {
	for i := range s.All() {
		if keep(i) {
			out.Add(i)
		}
	}
	return out
}

// All visits the positions in ascending order.
func (s Set) All() iter.Seq[int] {
	return func(yield func(int) bool) {
		for b, word := range s {
			for ; word != 0; word &= word - 1 { // clears the lowest set bit
				if !yield(lowestPosition(b, word)) {
					return
				}
			}
		}
	}
}

// lowestPosition returns the position that the lowest set bit of a block's word stands for. word must not be zero.
func lowestPosition(block int, word uint64) int { return block*BlockSize + bits.TrailingZeros64(word) }
