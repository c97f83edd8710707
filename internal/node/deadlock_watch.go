package node

import (
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
)

// probableFactor is how many times longer an application must have waited if it already has executors. Such an
// application is usually working, so it can only be part of a probable deadlock.
const probableFactor = 20

// deadlockWant is what an application waits for.
type deadlockWant struct {
	*planner.Waiter
	// finite means that the application wants a limited number of executors, rather than all that it can get.
	finite bool
}

// deadlockWatch measures how long applications wait. The zero value is ready to use, and each leader starts with
// one. It is not safe for concurrent use.
type deadlockWatch struct{ waits map[string]wait }

// wait records since when an application has lacked executors without making progress.
type wait struct {
	progress
	since time.Time
}

// progress changes whenever an executor or a task of an application is launched or ends.
type progress struct{ seq, launched, ended uint64 }

func progressOf(a *fsm.App) progress { return progress{a.Seq, a.NextNumber, a.NextEnd} }

// stalled returns the applications that have waited for at least minWait, without their drivers. It only observes the
// waits when it is called, so call it several times within that time. wantOf returns what an application waits for, or
// false if more room would not help it.
func (w *deadlockWatch) stalled(
	v *fsm.View, now time.Time, minWait time.Duration, wantOf func(*fsm.App) (deadlockWant, bool),
) (stalled []*party) {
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
		if wanted, ok := wantOf(a); ok && (wanted.finite || !partial) {
			waits[a.ID] = current
			if waited >= minWait {
				stalled = append(stalled, &party{Waiter: wanted.Waiter, partial: partial})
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
