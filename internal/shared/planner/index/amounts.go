package index

import (
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
)

// Amounts finds the agents that have enough resources. It knows the bounds of each block of agents, and looks
// into a block only if those don't decide the question.
type Amounts struct {
	of          []room.Size
	least, most []room.Size // by block
}

// NewAmounts returns an index of n agents.
func NewAmounts(n int, of func(int) room.Size) *Amounts {
	x := &Amounts{make([]room.Size, n), make([]room.Size, NumBlocks(n)), make([]room.Size, NumBlocks(n))}
	for i := range x.of {
		x.of[i] = of(i)
	}
	for b := range x.most {
		x.measure(b)
	}
	return x
}

func (x *Amounts) measure(b int) {
	block := x.of[b*BlockSize : min((b+1)*BlockSize, len(x.of))]
	least, most := block[0], block[0]
	for _, a := range block[1:] {
		least, most = least.Min(a), most.Max(a)
	}
	x.least[b], x.most[b] = least, most
}

// Clone returns a copy that can be changed.
func (x *Amounts) Clone() *Amounts {
	return &Amounts{slices.Clone(x.of), slices.Clone(x.least), slices.Clone(x.most)}
}

// Of returns the amounts of an agent.
func (x *Amounts) Of(i int) room.Size { return x.of[i] }

// Put changes the amounts of an agent.
func (x *Amounts) Put(i int, a room.Size) {
	b, old := i/BlockSize, x.of[i]
	if x.of[i] = a; !atLeast(old, a) {
		x.measure(b)
		return
	}
	// The maximum cannot have grown, so the search ends once it is reached. Agents are used up from the front.
	most := a
	for j := min((b+1)*BlockSize, len(x.of)) - 1; j >= b*BlockSize && most != x.most[b]; j-- {
		most = most.Max(x.of[j])
	}
	x.least[b], x.most[b] = x.least[b].Min(a), most
}

// Next returns the first agent of a set, starting at from, that has the wanted amounts, or -1.
func (x *Amounts) Next(among Set, from int, wanted room.Size) int {
	for b := from / BlockSize; b < len(among); b++ {
		word := among[b]
		if word == 0 || !x.most[b].Contains(wanted) {
			continue
		}
		if b == from/BlockSize {
			word &= ^uint64(0) << (from % BlockSize)
		}
		for ; word != 0; word &= word - 1 {
			if i := lowest(b, word); x.of[i].Contains(wanted) {
				return i
			}
		}
	}
	return -1
}

// AtLeast returns the agents of a set that have the wanted amounts.
func (x *Amounts) AtLeast(among Set, wanted room.Size) Set {
	out := make(Set, len(among))
	for b, word := range among {
		switch {
		case x.least[b].Contains(wanted):
			out[b] = word
		case x.most[b].Contains(wanted):
			for ; word != 0; word &= word - 1 {
				if x.of[lowest(b, word)].Contains(wanted) {
					out[b] |= word & -word
				}
			}
		}
	}
	return out
}

// Maximal returns the amounts of those agents of a set that no other one equals or exceeds in every resource.
func (x *Amounts) Maximal(among Set) (largest []room.Size) {
	covered := func(a room.Size) bool {
		return slices.ContainsFunc(largest, func(l room.Size) bool { return atLeast(l, a) })
	}
	for b, word := range among {
		if word == 0 || covered(x.most[b]) {
			continue
		}
		for ; word != 0; word &= word - 1 {
			if a := x.of[lowest(b, word)]; !covered(a) {
				largest = append(slices.DeleteFunc(largest, func(l room.Size) bool { return atLeast(a, l) }), a)
			}
		}
	}
	return largest
}

func atLeast(a, b room.Size) bool {
	return a.Max(b) == a
}
