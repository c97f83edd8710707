package storetest

import (
	"cmp"
	"fmt"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

const (
	clockAdvice = "apply or Config.Setup reads the clock, so a node that replays its log later gets something else: " +
		"embed raftstore.Dated or raftstore.Timed in the command, and use that time"
	chanceAdvice = "the state, the command and the time were the same, so apply depends on map order, randomness or a global variable: " +
		"sort the keys, put random values in the command, and keep all else in the state"

	// horizon is how far ahead the date of a rehearsal can be.
	horizon = 100 * 365 * 24 * time.Hour
	// repetitions is how often an outcome must recur before the date gets the blame.
	repetitions = 10
)

// firstDate is when virtual time begins. Runs start later, so that it precedes their deadlines even if a node's clock is behind.
var firstDate = time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC)

// rehearsal applies commands to copies of the state, on a past and a future date, and compares the outcomes.
type rehearsal struct {
	calendar *sim.Calendar

	busy    sync.Mutex // held during a check; guards dice and earlier
	dice    sim.RNG
	earlier [16]func() // see disturb

	mu        sync.Mutex
	attempts  map[any]trial // by their states, since nodes call apply meanwhile; nil between attempts
	postponed []func()
}

// trial is an attempt on a copy of the state.
type trial struct {
	attempt
	again func() // applies the command to that copy once more
}

// check must be called before the command is applied.
func (r *rehearsal) check(in *inspector, e execution, call typed.ApplyCall) {
	if _, ok := fingerprint.SumUpTo(e.state, limitAt(e.index)); !ok {
		return
	}
	r.busy.Lock()
	defer r.busy.Unlock()
	later := time.Now().UTC().Add(time.Duration(r.dice.Int64N(int64(horizon))))
	on := func(date time.Time) trial { return r.try(in, e, call, date) }
	first := on(firstDate)
	slot := &r.earlier[r.dice.IntN(len(r.earlier))]
	disturb(*slot)
	*slot = first.again
	second := on(later)
	const layout = "Monday, 2006-01-02 15:04"
	byDate := differenceOf(e, first, second, firstDate.Format(layout), later.Format(layout))
	if byDate == "" {
		return
	}
	for range repetitions {
		byChance := cmp.Or(
			differenceOf(e, first, on(firstDate), "one call", "another"),
			differenceOf(e, second, on(later), "one call", "another"))
		if byChance != "" {
			in.blame(e, byChance, chanceAdvice)
			return
		}
	}
	in.blame(e, byDate, clockAdvice)
}

// disturb repeats an earlier command, if any, on a discarded state. That changes the global variables that it sets, which nodes
// in one process would otherwise agree on.
func disturb(again func()) {
	defer func() { _ = recover() }() // no log has this repetition, so the program need not handle it
	if again != nil {
		again()
	}
}

// try applies the command to a copy of the state.
func (r *rehearsal) try(in *inspector, e execution, call typed.ApplyCall, date time.Time) trial {
	r.mu.Lock()
	r.attempts = make(map[any]trial)
	r.mu.Unlock()
	var state any
	var err error
	r.calendar.On(date, func() {
		defer func() {
			if why := recover(); why != nil {
				site := panicSite()
				r.afterward(func() {
					in.blame(e, fmt.Sprint("a restart from a snapshot panicked: ", why), "look at Config.Setup"+site)
				})
			}
		}()
		state, _, err = call.DryRun()
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, report := range r.postponed {
		report()
	}
	if err != nil {
		in.blame(e, "a snapshot would be refused", err.Error())
	}
	a := r.attempts[state]
	r.attempts, r.postponed = nil, nil
	return a
}

// note must get the outcome of every call of apply.
func (r *rehearsal) note(a attempt, again func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.attempts != nil {
		r.attempts[a.state] = trial{a, again}
	}
}

// afterward calls report once no attempt is under way, because a goroutine on another date must not touch the world.
func (r *rehearsal) afterward(report func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.attempts == nil {
		report()
	} else {
		r.postponed = append(r.postponed, report)
	}
}

// differenceOf returns "" if two attempts agree, or if the state could not be copied for one of them.
func differenceOf(e execution, a, b trial, whereA, whereB string) string {
	if a.state == nil || b.state == nil {
		return ""
	}
	sumA, _ := e.release.Scope().SumUpTo(a.state, historySize)
	sumB, _ := e.release.Scope().SumUpTo(b.state, historySize)
	if sumA == sumB { // spares the history an outline, which costs far more
		a.state, b.state = "equal", "equal"
	}
	var h history
	h.compareAttempt(e.step, whereA, a.attempt, historySize)
	return h.compareAttempt(e.step, whereB, b.attempt, historySize)
}
