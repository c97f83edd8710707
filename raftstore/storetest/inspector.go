package storetest

import (
	"fmt"
	"math"
	"math/bits"
	"runtime/debug"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// smallState is the most values in a state that is compared after every command.
const smallState = 4096

const (
	applyAdvice = "apply must not depend on map order, the clock, randomness or variables outside the state, and only apply may change the state"
	readAdvice  = "only apply may change the state: look for a write inside Read or Wait, or through a pointer, map or slice that was kept from them"
	cacheAdvice = "a restart from a snapshot empties the fields tagged `json:\"-\"`: " +
		"rebuild them in Config.Setup, and change nothing else there"
	invariantAdvice = "apply must check each command against the current state before it changes anything"
)

// limitAt returns the size of the largest state that is compared at a log index. A state that is twice as large is
// compared half as often.
func limitAt(index uint64) int {
	return smallState << bits.TrailingZeros64(index|historySize/smallState)
}

// inspector compares what a Replicated does on one node with what it has done on the others, and before a restart.
type inspector struct {
	node    string
	history *history
	fail    func(message string)
	advice  string // for differences after apply
	reloads bool
	opts    *Options
	claim   func(node string, index uint64) bool // reports whether the node is the first to reach the index

	// Only a simulation sets these.
	rehearse  func(execution, typed.ApplyCall)
	invariant func(state any) error

	mu   sync.Mutex
	last execution // zero during apply
}

// execution is a command, and the state that it has left.
type execution struct {
	step
	data  []byte
	state any
}

func (c *Cluster[T]) newInspector(node string, number int) *inspector {
	in := &inspector{node: node, history: &c.history, advice: applyAdvice, fail: func(message string) { c.check.fail(c.t, message) }}
	in.opts, in.claim = &c.opts, c.check.claim
	in.reloads = c.opts.RestartFromSnapshots && (number%2 == 0 || c.opts.Nodes == 1)
	if c.opts.RestartFromSnapshots {
		in.advice += "; also, " + cacheAdvice
	}
	return in
}

// inspect is the node's raftstore.Hooks.Inspect.
func (in *inspector) inspect(opaque any) {
	call := opaque.(typed.ApplyCall)
	e := execution{step{call.Release, call.Index, 0, fingerprint.Sum([]any{call.Entry, call.Now})}, call.Entry, call.State}
	if last := in.swap(execution{}); last.state == e.state && last.index == e.index {
		e.ordinal = last.ordinal + 1
	} else if last.state == e.state {
		in.checkUnchanged(last, limitAt(last.index))
	}
	if in.reloads || in.opts.CheckCaches {
		defer in.reportPanic(e)
	}
	if in.opts.CheckCaches && in.claim(in.node, e.index) {
		in.checkCaches(e, call)
	}
	if in.rehearse != nil && in.claim(in.node, e.index) {
		in.rehearse(e, call)
	}
	apply := call.Apply
	if in.opts.CheckErrors && in.claim(in.node, e.index) {
		apply = func() (any, error) { return in.applyAndCheckError(e, call) }
	}
	result, err := apply()
	limit := limitAt(e.index)
	in.report(e, in.history.compareAttempt(e.step, in.node, attempt{e.state, result, err}, limit), in.advice)
	in.checkInvariant(e, "the invariant is broken", invariantAdvice)
	if in.reloads {
		e.state = in.reload(e, call, limit)
		in.checkInvariant(e, "a restart breaks the invariant", cacheAdvice)
	}
	in.swap(e)
}

// reportPanic must be deferred.
func (in *inspector) reportPanic(e execution) {
	if why := recover(); why != nil {
		in.report(e, fmt.Sprintf("%s panicked: %v", in.node, why), cacheAdvice+"\n"+string(debug.Stack()))
	}
}

func (in *inspector) checkInvariant(e execution, problem, advice string) {
	if in.invariant == nil {
		return
	}
	if err := in.invariant(e.state); err != nil {
		in.blame(e, fmt.Sprintf("%s: %v", problem, err), advice)
	}
}

// reload returns the node's new state.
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

// end checks the final state, whatever its size. The node has stopped.
func (in *inspector) end() {
	if last := in.swap(execution{}); last.state != nil {
		in.checkUnchanged(last, math.MaxInt)
	}
}

func (in *inspector) checkUnchanged(e execution, limit int) {
	if difference := in.history.compare(subject{e.step, "state"}, in.node+" later", e.state, limit); difference != "" {
		advice := readAdvice
		if _, compared := e.release.Scope().SumUpTo(e.state, limitAt(e.index)); !compared {
			advice = in.advice
		}
		in.report(e, difference, advice)
	}
}

func (in *inspector) swap(e execution) (last execution) {
	in.mu.Lock()
	defer in.mu.Unlock()
	last, in.last = in.last, e
	return last
}

// report fails the test, unless problem is empty.
func (in *inspector) report(e execution, problem, advice string) {
	if problem == "" {
		return
	}
	if _, small := e.release.Scope().SumUpTo(e.state, smallState); !small {
		problem += " (a state of this size is not compared after every command, so an earlier one may be the cause)"
	}
	in.blame(e, problem, advice)
}

// blame fails the test because of a command.
func (in *inspector) blame(e execution, problem, advice string) {
	in.fail(fmt.Sprintf("after the command %.200s at log index %d, %s; %s", typed.ExtractCommand(e.data), e.index, problem, advice))
}

// applyAndCheckError makes a call, and implements Options.CheckErrors.
func (in *inspector) applyAndCheckError(e execution, call typed.ApplyCall) (any, error) {
	call.RemoveTimer()
	scope := fingerprint.Scope{Marshaled: true}
	sum, ok := scope.SumUpTo(e.state, math.MaxInt)
	if !ok { // it has a cycle, which stateCheck reports
		return call.Apply()
	}
	before := scope.OutlineOf(e.state)
	result, err := call.Apply()
	if err == nil {
		return result, nil
	}
	if after, ok := scope.SumUpTo(e.state, math.MaxInt); ok && after != sum {
		if d := fingerprint.Diff(before, scope.OutlineOf(e.state)); d != nil {
			problem := fmt.Sprintf("apply returned the error %.200q, but changed state%s from %s to %s", err, d.Path, d.A, d.B)
			in.blame(e, problem, "an error undoes nothing, so check first, and then change the state")
		}
	}
	return result, err
}

// checkCaches implements Options.CheckCaches. It works on a copy of the state, whose caches have nothing from queries.
func (in *inspector) checkCaches(e execution, call typed.ApplyCall) {
	defer in.reportPanic(e)
	applied, restarted, err := call.DryRun()
	if err != nil {
		in.blame(e, "a snapshot would be refused", err.Error())
	}
	if restarted == nil {
		return
	}
	if d := fingerprint.DiffCaches(applied, restarted, in.opts.IgnoreCaches); d != nil {
		in.blame(e, fmt.Sprintf("the cache state%s is %s, but %s after a restart", d.Path, d.A, d.B),
			fmt.Sprintf("Config.Setup must rebuild it, and apply must keep it up to date. "+
				"If it may differ, for example because every use builds it on demand, add %q to Options.IgnoreCaches", d.Field))
	}
}

// stateCheck checks the state of a Replicated after each command, on the node that gets there first.
type stateCheck struct {
	mu         sync.Mutex
	index      uint64 // the highest index that any node has reached
	node       string // the node that reached it first, and checks all commands in that entry
	failed     bool
	unreported string
}

func (s *stateCheck) hook(t TB, node string) func(raftstore.Entry, func() error) {
	return func(e raftstore.Entry, check func() error) {
		if !s.claim(node, e.Index) {
			return
		}
		if err := check(); err != nil {
			s.fail(t, fmt.Sprintf("after the command %.200s, a snapshot would be refused: %v", typed.ExtractCommand(e.Data), err))
		}
	}
}

func (s *stateCheck) claim(node string, index uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if index > s.index {
		s.index, s.node = index, node
	}
	return index == s.index && node == s.node && !s.failed
}

// fail runs on a node's goroutine, where Fatal is not allowed.
func (s *stateCheck) fail(t TB, message string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failed {
		return
	}
	s.failed = true
	if t, ok := t.(interface{ Error(...any) }); ok {
		t.Error(message)
	} else {
		s.unreported = message
	}
}

// report fails the test with the failure that was saved because its TB has no Error method. It runs
// after the nodes have stopped.
func (s *stateCheck) report(t TB) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unreported != "" {
		t.Fatal(s.unreported)
	}
}
