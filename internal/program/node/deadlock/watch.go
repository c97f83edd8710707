// Package deadlock finds applications that wait for executors, although they themselves hold the room for
// them. It is pure.
//
// A Watch notes which applications have been stalled for a while. Find then asks the planner which of them
// would get no executor even if all other work ended.
package deadlock

import (
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
)

// probableFactor is how much longer an application must have waited if it has executors.
const probableFactor = 20

// Want is what an application waits for.
type Want struct {
	*planner.Waiter
	// Finite means that it would not take every executor that it can get.
	Finite bool
}

// Stalled is an application that has waited for a while, during which none of its executors or tasks was
// launched or ended.
type Stalled struct {
	Want
	Partial bool // it has some executors, and so may be working
}

// Watch measures how long applications wait. Each leader starts with a zero Watch.
type Watch struct{ waits map[string]wait }

type wait struct {
	progress
	since time.Time
}

// progress changes whenever an executor or a task of an application is launched or ends.
type progress struct{ seq, launched, ended uint64 }

func progressOf(a *fsm.App) progress { return progress{a.Seq, a.NextNumber, a.NextEnd} }

// Stalled returns the applications that have waited for at least after. Call it several times within that time.
// want returns what an application waits for, or false if more room would not help it.
func (w *Watch) Stalled(v *fsm.View, now time.Time, after time.Duration, want func(*fsm.App) (Want, bool)) (stalled []Stalled) {
	waits := make(map[string]wait)
	v.Apps(func(a *fsm.App) bool {
		lacks, partial := lacking(v, a)
		if !lacks {
			return true
		}
		current, known := w.waits[a.ID]
		if !known || current.progress != progressOf(a) {
			current = wait{progressOf(a), now}
		}
		waited := now.Sub(current.since)
		if partial && waited < probableFactor*after { // most applications; asking about them is not free
			waits[a.ID] = current
			return true
		}
		if wanted, ok := want(a); ok && (wanted.Finite || !partial) {
			waits[a.ID] = current
			if waited >= after {
				stalled = append(stalled, Stalled{wanted, partial})
			}
		}
		return true
	})
	w.waits = waits
	return stalled
}

// lacking reports whether the state allows that an application is stalled, and whether it has executors.
func lacking(v *fsm.View, a *fsm.App) (lacks, partial bool) {
	if !a.Hosted() || a.Stopped {
		return false, false
	}
	live := make(map[uint32]int64) // by profile
	v.Live(a.ID, func(e *fsm.Executor) bool {
		live[e.Profile]++
		return !a.FineGrained
	})
	if a.FineGrained { // only a fine-grained driver knows whether it has tasks; any running task is progress
		return len(live) == 0, false
	}
	for _, p := range a.Totals {
		lacks = lacks || live[p.Profile] < p.Total
	}
	return lacks, len(live) > 0
}
