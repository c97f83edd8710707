package planner

import (
	"cmp"
	"container/heap"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// WalkAction says how a walk through the queue continues after a driver.
type WalkAction int

// The verdicts.
const (
	WalkContinue  WalkAction = iota
	WalkSkipGroup            // a quota holds back the driver's whole group; see fsm.View.Groups
	WalkLookAhead            // it may hold back the others too, so only a few more are visited
	WalkStop
)

// MaxLookAhead is how many drivers of a group may get the verdict WalkLookAhead before the group is skipped.
const MaxLookAhead = 32

// CompareLaunchOrder orders drivers by priority, and then by acceptance.
func CompareLaunchOrder(a, b *fsm.Driver) int {
	return cmp.Or(cmp.Compare(b.Priority, a.Priority), cmp.Compare(a.Seq, b.Seq))
}

// LaunchesBefore reports whether a is launched before b.
func LaunchesBefore(a, b *fsm.Driver) bool { return CompareLaunchOrder(a, b) < 0 }

// Walk visits the queued drivers in launch order, and returns how many it has skipped. A skipped group
// costs the same whatever its size.
func Walk(v *fsm.View, visit func(*fsm.Driver) WalkAction) (skipped int) {
	if !v.HasQuotas() {
		v.Waiting(func(d *fsm.Driver) bool { return d.Held() || visit(d) != WalkStop })
		return 0
	}
	var groups CursorHeap
	skipped = v.Counts().Waiting
	v.UnpausedGroups(func(first *fsm.Driver, size int) bool {
		skipped -= size
		groups = append(groups, Cursor{first, size, MaxLookAhead})
		return true
	})
	return skipped + groups.Walk(v, visit)
}

// Walk visits the drivers of these groups in launch order, and returns how many it has skipped. It consumes h.
func (h *CursorHeap) Walk(v *fsm.View, visit func(*fsm.Driver) WalkAction) (skipped int) {
	for heap.Init(h); len(*h) > 0; {
		c := &(*h)[0]
		c.Remaining--
		switch visit(c.Next) {
		case WalkStop:
			return skipped
		case WalkSkipGroup:
			c.Tries = 0
		case WalkLookAhead:
			c.Tries--
		}
		if c.Remaining == 0 || c.Tries == 0 {
			skipped += c.Remaining
			heap.Pop(h)
			continue
		}
		c.Next = v.NextInGroup(c.Next)
		heap.Fix(h, 0)
	}
	return skipped
}

// Cursor is the position of a walk in one group.
type Cursor struct {
	Next             *fsm.Driver
	Remaining, Tries int
}

// CursorHeap is a heap, by launch order.
type CursorHeap []Cursor

func (h CursorHeap) Len() int           { return len(h) }
func (h CursorHeap) Less(i, j int) bool { return LaunchesBefore(h[i].Next, h[j].Next) }
func (h CursorHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *CursorHeap) Push(c any)        { *h = append(*h, c.(Cursor)) }

// Pop implements heap.Interface.
func (h *CursorHeap) Pop() any {
	*h = (*h)[:len(*h)-1]
	return nil
}
