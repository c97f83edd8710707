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

// Comparing the nodes of a simulation cannot reveal an apply function that reads the clock, because they share one
// virtual clock and apply each command at almost the same time. They also share the process's global variables. So this
// file applies each command to copies of the state under deliberately different conditions.

const (
	// clockAdvice and chanceAdvice end a failure message with its likely remedy.
	clockAdvice = "apply or Config.Setup reads the clock, so a node that replays its log later gets something else: " +
		"embed raftstore.Dated or raftstore.Timed in the command, and use that time"
	chanceAdvice = "the state, the command and the time were the same, so apply depends on map order, randomness or a global variable: " +
		"sort the keys, put random values in the command, and keep all else in the state"

	// horizon is how far in the future the date of a dry run can be.
	horizon = 100 * 365 * 24 * time.Hour
	// repetitions is how often each date must give the same outcome again before a difference is attributed to the
	// date.
	repetitions = 10
)

// firstDate is when virtual time begins, and the past date of the dry runs. Trials start months later, so that it
// precedes their deadlines even if a node's clock is behind.
var firstDate = time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC)

// determinismCheck applies a command to two copies of the state, on a past and on a future date, and compares the
// outcomes. All nodes of a run share one.
type determinismCheck struct {
	calendar *sim.Calendar

	checkMu sync.Mutex // held during a check; guards rng and earlier
	rng     sim.RNG
	earlier [16]func() // each repeats a randomly kept earlier command; see perturbGlobals

	// mu guards the fields below, which the user's apply function reaches from any goroutine.
	mu sync.Mutex
	// runs has the calls of apply during the current dry run, and is nil between dry runs. It is keyed by the pointer
	// to the state, because nodes may call apply on their own states meanwhile.
	runs      map[any]dryRun
	postponed []func() // see whenIdle
}

// dryRun is the outcome of applying a command to a copy of the state.
type dryRun struct {
	applyOutcome
	repeat func() // applies the command to that copy once more
}

// check fails the simulation if the command e has different outcomes on different dates. It then repeats both dry runs,
// to tell a dependence on the date from one on chance. It must be called before the command is applied to the real
// state, and skips a state that is too large for e's index.
func (c *determinismCheck) check(in *inspector, e execution, call typed.ApplyCall) {
	if _, ok := fingerprint.SumUpTo(e.state, sizeLimitAt(e.index)); !ok {
		return
	}
	c.checkMu.Lock()
	defer c.checkMu.Unlock()
	later := time.Now().UTC().Add(time.Duration(c.rng.Int64N(int64(horizon))))
	runOn := func(date time.Time) dryRun { return c.dryRun(in, e, call, date) }
	first := runOn(firstDate)
	slot := &c.earlier[c.rng.IntN(len(c.earlier))]
	perturbGlobals(*slot)
	*slot = first.repeat
	second := runOn(later)
	const layout = "Monday, 2006-01-02 15:04"
	dateDiff := differenceOf(e, first, second, firstDate.Format(layout), later.Format(layout))
	if dateDiff == "" {
		return
	}
	for range repetitions {
		chanceDiff := cmp.Or(
			differenceOf(e, first, runOn(firstDate), "one call", "another"),
			differenceOf(e, second, runOn(later), "one call", "another"))
		if chanceDiff != "" {
			in.failCommand(e, chanceDiff, chanceAdvice)
			return
		}
	}
	in.failCommand(e, dateDiff, clockAdvice)
}

// perturbGlobals repeats an earlier command, if there is one, on a discarded state. That changes any global variables
// that the command sets, on which the two dry runs would otherwise agree.
func perturbGlobals(repeat func()) {
	defer func() { _ = recover() }() // no log has this repetition, so the program need not handle it
	if repeat != nil {
		repeat()
	}
}

// dryRun applies the command to a copy of the state while time.Now returns date. The result has no state if the copy
// could not be made.
func (c *determinismCheck) dryRun(in *inspector, e execution, call typed.ApplyCall, date time.Time) dryRun {
	c.mu.Lock()
	c.runs = make(map[any]dryRun)
	c.mu.Unlock()
	var state any
	var err error
	c.calendar.On(date, func() {
		defer func() {
			if cause := recover(); cause != nil {
				site := panicSite()
				c.whenIdle(func() {
					in.failCommand(e, fmt.Sprint("a restart from a snapshot panicked: ", cause), "look at Config.Setup"+site)
				})
			}
		}()
		state, _, err = call.DryRun()
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, report := range c.postponed {
		report()
	}
	if err != nil {
		in.failCommand(e, "a snapshot would be refused", err.Error())
	}
	run := c.runs[state]
	c.runs, c.postponed = nil, nil
	return run
}

// record keeps the outcome of a call of apply if a dry run is in progress. It must get every call, because the caller
// cannot tell which ones belong to the dry run.
func (c *determinismCheck) record(outcome applyOutcome, repeat func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.runs != nil {
		c.runs[outcome.state] = dryRun{outcome, repeat}
	}
}

// whenIdle calls report at once, or at the end of the dry run in progress. A dry run executes in another synctest
// bubble, from which it must not touch the world.
func (c *determinismCheck) whenIdle(report func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.runs == nil {
		report()
	} else {
		c.postponed = append(c.postponed, report)
	}
}

// differenceOf describes how the outcomes of two dry runs differ. It returns "" if they agree, or if the state could
// not be copied for one of them.
func differenceOf(e execution, a, b dryRun, whereA, whereB string) string {
	if a.state == nil || b.state == nil {
		return ""
	}
	sumA, _ := e.release.Scope().SumUpTo(a.state, historySize)
	sumB, _ := e.release.Scope().SumUpTo(b.state, historySize)
	if sumA == sumB { // saves building an outline of the state, which costs far more than the sums
		a.state, b.state = "equal", "equal"
	}
	var h history
	h.compareOutcome(e.step, whereA, a.applyOutcome, historySize)
	return h.compareOutcome(e.step, whereB, b.applyOutcome, historySize)
}
