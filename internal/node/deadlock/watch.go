// Package deadlock finds applications that wait for executors, although waiting applications and their drivers hold the
// room for those executors. It does no I/O and reads no clock.
//
// A [Watch] records which applications have been stalled for a while. [Find] then asks the planner's model which of
// them would get no executor even if all other work ended.
package deadlock

import (
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
)

// probableFactor is how many times longer an application must have waited if it already has executors. Such an
// application is usually working, so it can only be part of a probable deadlock.
const probableFactor = 20

// Want is what an application waits for.
type Want struct {
	*planner.Waiter
	// Finite means that the application wants a limited number of executors, rather than all that it can get.
	Finite bool
}

// Stalled is an application that has waited for a while, during which none of its executors or tasks was
// launched or ended.
type Stalled struct {
	Want
	Partial bool // the application has some executors, and so may be working
}

// Watch measures how long applications wait. The zero value is ready to use, and each leader starts with one. A Watch
// is not safe for concurrent use.
type Watch struct{ waits map[string]wait }

// wait records since when an application has lacked executors without making progress.
type wait struct {
	progress
	since time.Time
}

// progress changes whenever an executor or a task of an application is launched or ends.
type progress struct{ seq, launched, ended uint64 }

func progressOf(a *fsm.App) progress { return progress{a.Seq, a.NextNumber, a.NextEnd} }

// Stalled returns the applications that have waited for at least minWait. It only observes the waits when it is called,
// so call it several times within that time. wantOf returns what an application waits for, or false if more room would
// not help it.
func (w *Watch) Stalled(v *fsm.View, now time.Time, minWait time.Duration, wantOf func(*fsm.App) (Want, bool)) (stalled []Stalled) {
	// Rebuild the map, which forgets the applications that no longer wait.
	waits := make(map[string]wait)
	for a := range v.Apps {
		lacks, partial := lacksExecutors(v, a)
		if !lacks {
			continue
		}
		current, known := w.waits[a.ID]
		if !known || current.progress != progressOf(a) {
			current = wait{progressOf(a), now}
		}
		waited := now.Sub(current.since)
		// Most applications take this branch, which saves the cost of calling wantOf.
		if partial && waited < probableFactor*minWait {
			waits[a.ID] = current
			continue
		}
		if wanted, ok := wantOf(a); ok && (wanted.Finite || !partial) {
			waits[a.ID] = current
			if waited >= minWait {
				stalled = append(stalled, Stalled{wanted, partial})
			}
		}
	}
	w.waits = waits
	return stalled
}

// lacksExecutors reports whether the state shows that an application may be stalled, and whether the application has
// some of its executors.
func lacksExecutors(v *fsm.View, a *fsm.App) (lacks, partial bool) {
	if !a.Hosted() || a.Stopped {
		return false, false
	}
	live := make(map[uint32]int64) // by profile
	v.Live(a.ID, func(e *fsm.Executor) bool {
		live[e.Profile]++
		return !a.FineGrained
	})
	// Only the driver of a fine-grained application knows whether it has tasks to run. Any running task is progress.
	if a.FineGrained {
		return len(live) == 0, false
	}
	for _, p := range a.Totals {
		lacks = lacks || live[p.Profile] < p.Total
	}
	return lacks, len(live) > 0
}
