package planner

import (
	"cmp"
	"container/heap"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// This file walks through the queued drivers in launch order. If limits are set, the queue may be long with drivers
// that cannot start. The walk therefore merges the groups of fsm.View.Groups, whose drivers have the same queue, user
// and size, and drops a whole group as soon as a limit is known to hold it back.

// WalkAction says how a walk through the queue continues after a driver.
type WalkAction int

// The actions that a visitor can return.
const (
	WalkContinue  WalkAction = iota // go on with the next driver
	WalkSkipGroup                   // a limit holds back the driver's whole group, so skip the rest of it
	WalkLookAhead                   // a limit may hold back the rest of the group too, so visit only a few more
	WalkStop                        // end the walk
)

// MaxLookAhead is how many drivers of a group may return WalkLookAhead before the group is skipped.
const MaxLookAhead = 32

// CompareLaunchOrder orders drivers by descending priority, and then in the order in which they were accepted.
func CompareLaunchOrder(a, b *fsm.Driver) int {
	return cmp.Or(cmp.Compare(b.Priority, a.Priority), cmp.Compare(a.Seq, b.Seq))
}

// LaunchesBefore reports whether a is launched before b.
func LaunchesBefore(a, b *fsm.Driver) bool { return CompareLaunchOrder(a, b) < 0 }

// Walk visits the queued drivers in launch order, except for those that are held or in a paused queue, and returns how
// many it has skipped. A skipped group costs the same whatever its size. If no limit is set, nothing counts as skipped,
// and only WalkStop has an effect.
func Walk(v *fsm.View, visit func(*fsm.Driver) WalkAction) (skipped int) {
	if !v.HasQuotas() {
		v.Waiting(func(d *fsm.Driver) bool { return d.Held() || visit(d) != WalkStop })
		return 0
	}
	var groups CursorHeap
	// The waiting drivers that are in no unpaused group are skipped from the start.
	skipped = v.Counts().Waiting
	for first, size := range v.UnpausedGroups {
		skipped -= size
		groups = append(groups, Cursor{first, size, MaxLookAhead})
	}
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
			c.LookAheadLeft = 0
		case WalkLookAhead:
			c.LookAheadLeft--
		}
		if c.Remaining == 0 || c.LookAheadLeft == 0 {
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
	Next          *fsm.Driver // the group's next driver to visit
	Remaining     int         // how many of its drivers are not visited yet, including Next
	LookAheadLeft int         // how many more times WalkLookAhead may be returned for it
}

// CursorHeap implements heap.Interface. Its top is the cursor whose next driver is launched first.
type CursorHeap []Cursor

func (h CursorHeap) Len() int           { return len(h) }
func (h CursorHeap) Less(i, j int) bool { return LaunchesBefore(h[i].Next, h[j].Next) }
func (h CursorHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *CursorHeap) Push(c any)        { *h = append(*h, c.(Cursor)) }

// Pop implements heap.Interface. It returns nil, because no caller needs the cursor.
func (h *CursorHeap) Pop() any {
	*h = (*h)[:len(*h)-1]
	return nil
}
