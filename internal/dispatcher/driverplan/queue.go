package driverplan

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file counts the queued drivers that are placed before a given one.

// maxAhead caps the number of drivers that Ahead counts.
const maxAhead = 10_000

// Queue counts the drivers that are ahead of a given one. It caches the queue's groups (see fsm.View.Groups) for the
// latest state that it has seen. The zero value is ready for use, and it is safe for concurrent use.
type Queue struct {
	mu      sync.Mutex // protects the fields below
	version [2]uint64  // the Index and NextChange of the view that groups come from
	groups  []group
}

// group is a cursor at the start of a group of queued drivers, and the account whose limit holds the group back, if
// any.
type group struct {
	planner.Cursor
	heldBy fsm.Account
}

// heldBy returns an account whose limit keeps a driver from being launched, or the zero Account. If both the user's
// limit and the queue's do, it returns the user.
func heldBy(v *fsm.View, d *fsm.Driver) fsm.Account {
	for _, a := range slices.Backward(d.Accounts()) {
		if q := v.QuotaOf(a); q != nil && v.Usage(a).Exceeds(q, d.Usage()) != "" {
			return a
		}
	}
	return fsm.Account{}
}

// groupsIn returns the groups of v that are not paused. The result is shared, and must not be modified.
func (q *Queue) groupsIn(v *fsm.View) []group {
	q.mu.Lock()
	defer q.mu.Unlock()
	if version := [2]uint64{v.Index(), v.NextChange()}; q.version != version {
		q.version, q.groups = version, nil
		for first, size := range v.UnpausedGroups {
			cursor := planner.Cursor{Next: first, Remaining: size, LookAheadLeft: planner.MaxLookAhead}
			q.groups = append(q.groups, group{cursor, heldBy(v, first)})
		}
	}
	return q.groups
}

// Ahead returns the number of drivers that are placed before target, up to maxAhead, and a text that says so, or "" if
// there are none. target need not be in the queue yet. Drivers that a limit of another queue or user holds back don't
// count, because target would overtake them. Nor do those with which it takes turns.
// now is the log time, which decides whether a retry is due.
func (q *Queue) Ahead(v *fsm.View, target *fsm.Driver, now time.Time) (n int, text string) {
	// A driver counts if one of target's accounts holds it back, or if none does, which the zero Account stands for.
	countedAccounts := append(target.Accounts(), fsm.Account{})
	inSameQueue := 0
	count := func(d *fsm.Driver) {
		takesTurns := d.Priority == target.Priority && (d.User != target.User || query.Queue(d) != query.Queue(target))
		if takesTurns && v.Policy().FairShares {
			return
		}
		n++
		if query.Queue(d) == query.Queue(target) {
			inSameQueue++
		}
	}
	visit := func(d *fsm.Driver) planner.WalkAction {
		if !planner.LaunchesBefore(d, target) || n == maxAhead {
			return planner.WalkStop
		}
		count(d)
		return planner.WalkContinue
	}
	if !v.HasQuotas() {
		planner.Walk(v, visit)
	} else {
		var counted planner.CursorHeap
		for _, g := range q.groupsIn(v) {
			if slices.Contains(countedAccounts, g.heldBy) {
				counted = append(counted, g.Cursor)
			}
		}
		counted.Walk(v, visit)
	}
	for d := range v.Retrying {
		if d.Due() > now.UnixMilli() || n == maxAhead {
			break
		}
		if !d.Held() && planner.LaunchesBefore(d, target) && slices.Contains(countedAccounts, heldBy(v, d)) {
			count(d)
		}
	}
	queue := fmt.Sprintf("in queue '%s'", query.Queue(target))
	switch {
	case n == 0:
		return 0, ""
	case n == maxAhead:
		return n, fmt.Sprintf("at least %d drivers ahead", n)
	case inSameQueue == n:
		return n, wording.Count(float64(n), "driver") + " ahead " + queue
	}
	return n, fmt.Sprintf("%s ahead, %d of them %s", wording.Count(float64(n), "driver"), inSameQueue, queue)
}
