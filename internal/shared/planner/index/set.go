// Package index finds the agents that meet constraints or have enough resources, without looking at each of
// them. Agents are identified by their position in a list.
package index

import (
	"iter"
	"math/bits"
	"slices"
)

// BlockSize is the number of agents in one word of a Set.
const BlockSize = 64

// Set is a set of positions. Missing words are empty, so nil is the empty set. Only Add and Remove change a set; the
// results of the other methods may share memory with their arguments.
type Set []uint64

// NumBlocks returns the number of blocks that n agents take.
func NumBlocks(n int) int { return (n + BlockSize - 1) / BlockSize }

// FirstN returns the set of the first n positions.
func FirstN(n int) Set {
	s := make(Set, NumBlocks(n))
	for b := range s {
		s[b] = ^uint64(0) >> max((b+1)*BlockSize-n, 0)
	}
	return s
}

// Add adds a position.
func (s *Set) Add(i int) {
	if missing := i/BlockSize + 1 - len(*s); missing > 0 {
		*s = append(*s, make(Set, missing)...)
	}
	(*s)[i/BlockSize] |= 1 << (i % BlockSize)
}

// Remove takes out an agent that is in the set.
func (s Set) Remove(i int) { s[i/BlockSize] &^= 1 << (i % BlockSize) }

// Has reports whether the set contains a position.
func (s Set) Has(i int) bool { return i/BlockSize < len(s) && s[i/BlockSize]&(1<<(i%BlockSize)) != 0 }

// Len returns the number of positions.
func (s Set) Len() (n int) {
	for _, word := range s {
		n += bits.OnesCount64(word)
	}
	return n
}

// And returns the intersection.
func (s Set) And(o Set) Set {
	out := make(Set, min(len(s), len(o)))
	for b := range out {
		out[b] = s[b] & o[b]
	}
	return out
}

// Without returns the set without one of its positions.
func (s Set) Without(i int) Set {
	out := slices.Clone(s)
	out[i/BlockSize] &^= 1 << (i % BlockSize)
	return out
}

// Where returns the positions for which keep is true.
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
			for ; word != 0; word &= word - 1 {
				if !yield(lowest(b, word)) {
					return
				}
			}
		}
	}
}

func lowest(block int, word uint64) int { return block*BlockSize + bits.TrailingZeros64(word) }
