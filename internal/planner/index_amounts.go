package planner

import (
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// AmountIndex holds a size for each agent, and finds the agents that have enough resources. It keeps the minimum and the
// maximum of each block of agents, and looks into a block only if those don't decide the question. Concurrent reads
// are safe, but Put needs exclusive access.
//
// Invariant: blockMin[b] and blockMax[b] are the exact bounds of each resource in block b. The maxima may come from
// different agents, so a block whose blockMax is large enough need not contain an agent that is.
type AmountIndex struct {
	sizes              []room.Size // by position
	blockMin, blockMax []room.Size // by block
}

// NewAmountIndex returns an index of n agents. sizeAt returns the size at a position, and is called once for each.
func NewAmountIndex(n int, sizeAt func(int) room.Size) *AmountIndex {
	x := &AmountIndex{make([]room.Size, n), make([]room.Size, NumBlocks(n)), make([]room.Size, NumBlocks(n))}
	for i := range x.sizes {
		x.sizes[i] = sizeAt(i)
	}
	for b := range x.blockMax {
		x.updateBounds(b)
	}
	return x
}

// updateBounds recomputes the minimum and the maximum of block b.
func (x *AmountIndex) updateBounds(b int) {
	block := x.sizes[b*BlockSize : min((b+1)*BlockSize, len(x.sizes))]
	lo, hi := block[0], block[0]
	for _, a := range block[1:] {
		lo, hi = lo.Min(a), hi.Max(a)
	}
	x.blockMin[b], x.blockMax[b] = lo, hi
}

// Clone returns a copy that can be changed independently.
func (x *AmountIndex) Clone() *AmountIndex {
	return &AmountIndex{slices.Clone(x.sizes), slices.Clone(x.blockMin), slices.Clone(x.blockMax)}
}

// Of returns the size of the agent at position i.
func (x *AmountIndex) Of(i int) room.Size { return x.sizes[i] }

// Put sets the size of the agent at position i. It is fastest if no resource grows, which is the usual case in a plan.
func (x *AmountIndex) Put(i int, size room.Size) {
	b, old := i/BlockSize, x.sizes[i]
	x.sizes[i] = size
	if !dominates(old, size) {
		x.updateBounds(b)
		return
	}
	// The block's maximum cannot have grown, so the scan ends as soon as it has found the old maximum again. It starts
	// at the back, because plans use up agents from the front.
	hi := size
	for j := min((b+1)*BlockSize, len(x.sizes)) - 1; j >= b*BlockSize && hi != x.blockMax[b]; j-- {
		hi = hi.Max(x.sizes[j])
	}
	x.blockMin[b], x.blockMax[b] = x.blockMin[b].Min(size), hi
}

// Next returns the first position in among, starting at from, whose size contains wanted. It returns -1 if there is
// none.
func (x *AmountIndex) Next(among AgentSet, from int, wanted room.Size) int {
	for b := from / BlockSize; b < len(among); b++ {
		word := among[b]
		if word == 0 || !x.blockMax[b].Contains(wanted) {
			continue
		}
		if b == from/BlockSize {
			word &= ^uint64(0) << (from % BlockSize) // drops the positions before from
		}
		for ; word != 0; word &= word - 1 {
			if i := lowestPosition(b, word); x.sizes[i].Contains(wanted) {
				return i
			}
		}
	}
	return -1
}

// AtLeast returns a new set of the positions in among whose size contains wanted.
func (x *AmountIndex) AtLeast(among AgentSet, wanted room.Size) AgentSet {
	out := make(AgentSet, len(among))
	for b, word := range among {
		switch {
		case x.blockMin[b].Contains(wanted):
			out[b] = word
		case x.blockMax[b].Contains(wanted):
			for ; word != 0; word &= word - 1 {
				if x.sizes[lowestPosition(b, word)].Contains(wanted) {
					out[b] |= word & -word // the lowest set bit
				}
			}
		}
	}
	return out
}

// Maximal returns the Pareto front of the sizes in among: those that no other one exceeds in some resource and matches
// in the rest. Equal sizes appear once.
func (x *AmountIndex) Maximal(among AgentSet) (largest []room.Size) {
	isDominated := func(a room.Size) bool {
		return slices.ContainsFunc(largest, func(l room.Size) bool { return dominates(l, a) })
	}
	for b, word := range among {
		if word == 0 || isDominated(x.blockMax[b]) {
			continue
		}
		for ; word != 0; word &= word - 1 {
			if a := x.sizes[lowestPosition(b, word)]; !isDominated(a) {
				largest = append(slices.DeleteFunc(largest, func(l room.Size) bool { return dominates(a, l) }), a)
			}
		}
	}
	return largest
}

// dominates reports whether a has at least as much of every resource as b. Unlike Size.Contains, it does not treat a
// negative amount as zero.
func dominates(a, b room.Size) bool {
	return a.Max(b) == a
}
