package planner

import (
	"iter"
	"math/bits"
	"slices"
)

// The indexes find the agents that meet constraints or have enough resources, without looking at each of them. Agents are
// identified by their position in a list, and an AgentSet is a bitmap of such positions. AttributeIndex turns constraints
// into a set, and AmountIndex finds the members of a set that have enough room.

// BlockSize is the number of agents in one block, which is one word of an AgentSet.
const BlockSize = 64

// AgentSet is a set of positions, as a bitmap: position i is bit i%BlockSize of word i/BlockSize. Missing words are empty,
// so nil is the empty set. Only Add and Remove change a set.
type AgentSet []uint64

// NumBlocks returns the number of blocks that n agents take.
func NumBlocks(n int) int { return (n + BlockSize - 1) / BlockSize }

// FirstAgents returns the set of the first n positions.
func FirstAgents(n int) AgentSet {
	s := make(AgentSet, NumBlocks(n))
	for b := range s {
		// All ones, except for the bits from position n on in the last word.
		s[b] = ^uint64(0) >> max((b+1)*BlockSize-n, 0)
	}
	return s
}

// Add adds position i, and grows the set if necessary.
func (s *AgentSet) Add(i int) {
	if missing := i/BlockSize + 1 - len(*s); missing > 0 {
		*s = append(*s, make(AgentSet, missing)...)
	}
	(*s)[i/BlockSize] |= 1 << (i % BlockSize)
}

// Remove removes position i, which must be in the set.
func (s AgentSet) Remove(i int) { s[i/BlockSize] &^= 1 << (i % BlockSize) }

// Has reports whether the set contains position i.
func (s AgentSet) Has(i int) bool {
	return i/BlockSize < len(s) && s[i/BlockSize]&(1<<(i%BlockSize)) != 0
}

// Len returns the number of positions in the set.
func (s AgentSet) Len() (n int) {
	for _, word := range s {
		n += bits.OnesCount64(word)
	}
	return n
}

// And returns the intersection of s and o as a new set.
func (s AgentSet) And(o AgentSet) AgentSet {
	out := make(AgentSet, min(len(s), len(o)))
	for b := range out {
		out[b] = s[b] & o[b]
	}
	return out
}

// Without returns a copy of the set without position i, which must be in the set.
func (s AgentSet) Without(i int) AgentSet {
	out := slices.Clone(s)
	out[i/BlockSize] &^= 1 << (i % BlockSize)
	return out
}

// Where returns a new set of the positions in s for which keep is true.
func (s AgentSet) Where(keep func(int) bool) (out AgentSet) {
	for i := range s.All() {
		if keep(i) {
			out.Add(i)
		}
	}
	return out
}

// All visits the positions in ascending order.
func (s AgentSet) All() iter.Seq[int] {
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
