package storetest

import (
	"errors"
	"fmt"
	"math"
	"math/bits"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// This file checks that a program's apply function is deterministic, and that its state survives a snapshot. A
// Replicated hands each call of apply to its node's inspector, through raftstore.Hooks.Inspect. The inspector makes the
// call, and compares the outcome with that of the other nodes in a shared history.

// smallStateSize is the number of values up to which a state is compared after every command.
const smallStateSize = 4096

const (
	// These texts end a failure message with its likely remedy.
	applyAdvice = "apply must not depend on map order, the clock, randomness or variables outside the state, and only apply may change the state"
	readAdvice  = "only apply may change the state: look for a write inside Read or Wait, or through a pointer, map or slice that was kept from them"
	cacheAdvice = "a restart from a snapshot empties the fields tagged `json:\"-\"`: " +
		"rebuild them in Config.Setup, and change nothing else there"
	invariantAdvice = "apply must check each command against the current state before it changes anything"
	errorAdvice     = "an error undoes nothing, so check first, and then change the state. " +
		"If the change is intended, add the error to ErrorsWithChanges in the test's Options or Simulation"
)

// sizeLimitAt returns the size of the largest state that is compared at a log index. A state that is twice as large is
// compared half as often, up to historySize. The limit depends only on the index, so all nodes compare at the same
// commands.
func sizeLimitAt(index uint64) int {
	const maxFactor = historySize / smallStateSize
	doublings := bits.TrailingZeros64(index | maxFactor) // how often 2 divides index, capped by maxFactor
	return smallStateSize << doublings
}

// inspector compares what a Replicated does on one node with what it has done on the others, and with what it does
// after a restart from a snapshot.
type inspector struct {
	node    string               // the node's ID
	history *history             // shared by all nodes
	fail    func(message string) // reports a failure; safe to call on a node's goroutine
	advice  string               // the likely remedy for a difference after apply
	reloads bool                 // the node reloads its state from a snapshot after each command
	opts    *Options
	// sparing means that Hooks.AfterApply is off, so the test cannot afford to read a large state for each command.
	sparing atomic.Bool
	// claim reports whether the node is the first to reach the index. The expensive checks run only there; see
	// stateCheck.claim.
	claim func(node string, index uint64) bool

	// Only a simulation sets these.
	checkDeterminism func(execution, typed.ApplyCall)
	invariant        func(state any) error

	mu   sync.Mutex // guards last, which checkFinalState reads on the test's goroutine
	last execution  // the previous command; zero during apply
}

// execution is a command on one node, and the state that it has left.
type execution struct {
	step
	data  []byte // the command as a JSON entry
	state any    // a pointer to the live state, not a copy
}

// newInspector returns the inspector for the node with this ID and number, counting from 1.
func (c *Cluster[T]) newInspector(node string, number int) *inspector {
	in := &inspector{
		node: node, history: &c.history, advice: applyAdvice, fail: func(message string) { c.check.fail(c.t, message) },
		opts: &c.opts, claim: c.check.claim, reloads: c.opts.RestartFromSnapshots && (number%2 == 0 || c.opts.Nodes == 1),
	}
	if c.opts.RestartFromSnapshots {
		in.advice += "; also, " + cacheAdvice
	}
	return in
}

// inspect is the node's raftstore.Hooks.Inspect. It runs with the state locked, and must call apply exactly once.
// Checks that work on a copy of the state come before that call, and comparisons with the history after it.
func (in *inspector) inspect(opaque any) {
	call := opaque.(typed.ApplyCall)
	if call.State == nil { // the state is rightly no longer what the previous command has left
		in.swapLast(execution{})
		return
	}
	e := execution{step{call.Release, call.Index, 0, fingerprint.Sum([]any{call.Entry, call.Now})}, call.Entry, call.State}
	// After a restart or a restore, the state is another object, and the previous command says nothing about it.
	if last := in.swapLast(execution{}); last.state == e.state && last.index == e.index {
		e.ordinal = last.ordinal + 1
	} else if last.state == e.state {
		in.checkUnchanged(last, sizeLimitAt(last.index))
	}
	if in.reloads || in.opts.CheckCaches {
		defer in.reportPanic(e)
	}
	if in.opts.CheckCaches && in.claim(in.node, e.index) {
		in.checkCaches(e, call)
	}
	if in.checkDeterminism != nil && in.claim(in.node, e.index) {
		in.checkDeterminism(e, call)
	}
	apply := call.Apply
	if in.claim(in.node, e.index) {
		apply = func() (any, error) { return in.applyAndCheckError(e, call) }
	}
	result, err := apply()
	limit := sizeLimitAt(e.index)
	in.report(e, in.history.compareOutcome(e.step, in.node, applyOutcome{e.state, result, err}, limit), in.advice)
	if err := anymap.CheckIndexes(e.state); err != nil {
		in.failCommand(e, "a Set is missing", err.Error())
	}
	in.checkInvariant(e, "the invariant is broken", invariantAdvice)
	if in.reloads {
		e.state = in.reload(e, call, limit)
		in.checkInvariant(e, "a restart breaks the invariant", cacheAdvice)
	}
	in.swapLast(e)
}

// reportPanic turns a panic in apply or Config.Setup into a test failure. It must be deferred directly, so that it can
// recover.
func (in *inspector) reportPanic(e execution) {
	if cause := recover(); cause != nil {
		in.report(e, fmt.Sprintf("%s panicked: %v", in.node, cause), cacheAdvice+"\n"+string(debug.Stack()))
	}
}

// checkInvariant fails the test if the state violates Simulation.Invariant.
func (in *inspector) checkInvariant(e execution, problem, advice string) {
	if in.invariant == nil {
		return
	}
	if err := in.invariant(e.state); err != nil {
		in.failCommand(e, fmt.Sprintf("%s: %v", problem, err), advice)
	}
}

// reload replaces the node's state with one loaded from a snapshot, checks that this changes nothing, and returns the
// new state. It leaves a state with more than limit values alone.
func (in *inspector) reload(e execution, call typed.ApplyCall, limit int) any {
	if _, ok := fingerprint.SumUpTo(e.state, limit); !ok {
		return e.state
	}
	state, err := call.Reload()
	if err != nil {
		in.report(e, "a snapshot would be refused", err.Error())
		return e.state
	}
	in.report(e, in.history.compare(subject{e.step, "state"}, in.node+" after a restart", state, limit), cacheAdvice)
	return state
}

// checkFinalState compares the state of a stopped node with the history, whatever its size.
func (in *inspector) checkFinalState() {
	if last := in.swapLast(execution{}); last.state != nil {
		in.checkUnchanged(last, math.MaxInt)
	}
}

// checkUnchanged checks that the state is still what the command e has left, which detects writes outside of apply.
func (in *inspector) checkUnchanged(e execution, limit int) {
	if difference := in.history.compare(subject{e.step, "state"}, in.node+" later", e.state, limit); difference != "" {
		// If the state was too large to be compared right after e, apply itself may be the cause.
		advice := readAdvice
		if _, compared := e.release.Scope().SumUpTo(e.state, sizeLimitAt(e.index)); !compared {
			advice = in.advice
		}
		in.report(e, difference, advice)
	}
}

// swapLast sets in.last to e, and returns its previous value.
func (in *inspector) swapLast(e execution) (last execution) {
	in.mu.Lock()
	defer in.mu.Unlock()
	last, in.last = in.last, e
	return last
}

// report is like failCommand, but does nothing if problem is empty. For a large state, it adds that an earlier command
// may be the cause.
func (in *inspector) report(e execution, problem, advice string) {
	if problem == "" {
		return
	}
	if _, small := e.release.Scope().SumUpTo(e.state, smallStateSize); !small {
		problem += " (a state of this size is not compared after every command, so an earlier one may be the cause)"
	}
	in.failCommand(e, problem, advice)
}

// failCommand fails the test with a message that names the command e.
func (in *inspector) failCommand(e execution, problem, advice string) {
	in.fail(fmt.Sprintf("after the command %.200s at log index %d, %s; %s", typed.ExtractCommand(e.data), e.index, problem, advice))
}

// applyAndCheckError calls apply, and fails the test if that returns an error after changing the state.
func (in *inspector) applyAndCheckError(e execution, call typed.ApplyCall) (any, error) {
	call.RemoveTimer() // so that the removal of a fired timer does not count as a change by apply
	scope := fingerprint.Scope{Marshaled: true}
	var before fingerprint.Outline
	limit := smallStateSize
	if in.opts.CheckErrors {
		limit = math.MaxInt
	}
	sum, outlined := scope.SumUpTo(e.state, limit)
	ok := outlined
	if outlined {
		before = scope.OutlineOf(e.state)
	} else if !in.sparing.Load() {
		// An outline costs far more than a sum. Without one, a set that is written in another order would look changed.
		scope = call.Release.Scope()
		sum, ok = scope.SumUpTo(e.state, math.MaxInt) // it gives up on a cycle, which stateCheck reports
	}
	result, err := call.Apply()
	if err == nil || !ok || slices.ContainsFunc(in.opts.ErrorsWithChanges, func(allowed error) bool { return errors.Is(err, allowed) }) {
		return result, err
	}
	if after, ok := scope.SumUpTo(e.state, math.MaxInt); !ok || after == sum {
		return result, err
	}
	problem := fmt.Sprintf("apply returned the error %.200q, but changed ", err)
	if !outlined {
		in.failCommand(e, problem+"the state (set CheckErrors to learn the field)", errorAdvice)
	} else if d := fingerprint.Diff(before, scope.OutlineOf(e.state)); d != nil {
		in.failCommand(e, problem+fmt.Sprintf("state%s from %s to %s", d.Path, d.A, d.B), errorAdvice)
	}
	return result, err
}

// checkCaches implements Options.CheckCaches. It applies the command to a copy of the state, whose caches hold nothing
// that queries have added, and compares these caches with those after a restart.
func (in *inspector) checkCaches(e execution, call typed.ApplyCall) {
	defer in.reportPanic(e)
	applied, restarted, err := call.DryRun()
	if err != nil {
		in.failCommand(e, "a snapshot would be refused", err.Error())
	}
	if restarted == nil {
		return
	}
	if d := fingerprint.DiffCaches(applied, restarted, in.opts.IgnoreCaches); d != nil {
		in.failCommand(e, fmt.Sprintf("the cache state%s is %s, but %s after a restart", d.Path, d.A, d.B),
			fmt.Sprintf("Config.Setup must rebuild it, and apply must keep it up to date. "+
				"If it may differ, for example because every use builds it on demand, add %q to Options.IgnoreCaches", d.Field))
	}
}
