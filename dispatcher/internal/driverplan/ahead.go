package driverplan

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// aheadLimit caps the number of drivers that Ahead counts.
const aheadLimit = 10_000

// Queue counts the drivers that are ahead of others. The zero value is ready for use, and it is safe for concurrent use.
type Queue struct {
	mu     sync.Mutex
	at     [2]uint64 // the state that groups belong to
	groups []group
}

// group is a group of queued drivers, and the account whose limit holds it back, if any.
type group struct {
	planner.Cursor
	heldBy fsm.Account
}

// heldBy returns an account whose limit keeps a driver from being launched, or zero. The user comes first.
func heldBy(v *fsm.View, d *fsm.Driver) fsm.Account {
	for _, a := range slices.Backward(d.Accounts()) {
		if q := v.QuotaOf(a); q != nil && v.Usage(a).Exceeds(q, d.Usage()) != "" {
			return a
		}
	}
	return fsm.Account{}
}

// groupsIn returns the groups of the queues that are not paused.
func (q *Queue) groupsIn(v *fsm.View) []group {
	q.mu.Lock()
	defer q.mu.Unlock()
	if at := [2]uint64{v.Index(), v.NextChange()}; q.at != at {
		q.at, q.groups = at, nil
		for first, size := range v.UnpausedGroups {
			q.groups = append(q.groups, group{planner.Cursor{Next: first, Remaining: size, Tries: planner.MaxLookAhead}, heldBy(v, first)})
		}
	}
	return q.groups
}

// Ahead returns the number of drivers that are placed before w, and a text that says so; "" if there
// are none. w need not be in the queue yet. Drivers that a quota of somebody else holds back don't count.
func (q *Queue) Ahead(v *fsm.View, w *fsm.Driver, now time.Time) (n int, text string) {
	same, own := 0, append(w.Accounts(), fsm.Account{})
	count := func(d *fsm.Driver) {
		if n++; query.Queue(d) == query.Queue(w) {
			same++
		}
	}
	inQueue := func(d *fsm.Driver) planner.WalkAction {
		if !planner.LaunchesBefore(d, w) || n == aheadLimit {
			return planner.WalkStop
		}
		count(d)
		return planner.WalkContinue
	}
	if !v.HasQuotas() {
		planner.Walk(v, inQueue)
	} else {
		var counted planner.CursorHeap
		for _, g := range q.groupsIn(v) {
			if slices.Contains(own, g.heldBy) {
				counted = append(counted, g.Cursor)
			}
		}
		counted.Walk(v, inQueue)
	}
	for d := range v.Retrying {
		if d.Due() > now.UnixMilli() || n == aheadLimit {
			break
		}
		if !d.Held() && planner.LaunchesBefore(d, w) && slices.Contains(own, heldBy(v, d)) {
			count(d)
		}
	}
	queue := fmt.Sprintf("in queue '%s'", query.Queue(w))
	switch {
	case n == 0:
		return 0, ""
	case n == aheadLimit:
		return n, fmt.Sprintf("at least %d drivers ahead", n)
	case same == n:
		return n, wording.Count(float64(n), "driver") + " ahead " + queue
	}
	return n, fmt.Sprintf("%s ahead, %d of them %s", wording.Count(float64(n), "driver"), same, queue)
}
