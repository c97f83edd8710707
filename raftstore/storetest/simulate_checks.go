package storetest

import (
	"fmt"
	"runtime"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

const (
	// reloadingNode restarts from a snapshot after each command.
	reloadingNode = "n2"
	// nodesAdvice begins with the causes that a rehearsal can miss.
	nodesAdvice = "apply probably reads a global variable, or a field tagged `json:\"-\"` that Config.Setup doesn't rebuild " +
		"after a restart; otherwise, look for map order, randomness or the clock"
)

// inspect returns the raftstore.Hooks.Inspect for one process.
func (s *simulated[S, C, R]) inspect(node string) func(any) {
	era := s.era.Load()
	in := &inspector{
		node: node, history: &era.history, claim: era.check.claim, opts: &Options{CheckErrors: s.user.CheckErrors},
		reloads: node == reloadingNode, advice: nodesAdvice, fail: func(message string) { s.Failf("%s", message) },
	}
	in.rehearse = func(e execution, call typed.ApplyCall) {
		s.executed.Add(1)
		s.rehearsal.check(in, e, call)
	}
	in.invariant = func(state any) (err error) {
		s.inTurn("Invariant", func() { err = s.user.Invariant(state.(*S)) })
		return err
	}
	return func(call any) {
		if !s.Failed() {
			in.inspect(call)
		}
	}
}

// apply wraps the user's function. Background snapshots and recoveries call it too, without an inspector.
func (s *simulated[S, C, R]) apply(state *S, command C) (result R, err error) {
	defer func() {
		why := recover()
		if why != nil {
			err = fmt.Errorf("apply panicked on the command %s: %v; that would stop every node, so return an error instead. "+
				"If it needs a map or a cache, create that in Config.Setup%s", describeCommand(command), why, panicSite())
		}
		s.rehearsal.note(attempt{state, result, err}, func() { _, _ = s.user.Apply(state, command) })
		if why != nil {
			s.rehearsal.afterward(func() { s.Failf("%v", err) })
		}
	}()
	return s.user.Apply(state, command)
}

// failOnPanic must be deferred.
func failOnPanic(w *sim.World, name string) {
	if why := recover(); why != nil {
		w.Failf("%s panicked: %v%s", name, why, panicSite())
	}
}

// panicSite returns the calls between this package and a panic. It is for the deferred function that recovers.
func panicSite() string {
	calls := make([]uintptr, 16)
	frames := runtime.CallersFrames(calls[:runtime.Callers(3, calls)])
	var site strings.Builder
	for {
		frame, more := frames.Next()
		if !more || strings.Contains(frame.Function, "/raftstore/storetest.") {
			return site.String()
		}
		if !strings.HasPrefix(frame.Function, "runtime.") {
			fmt.Fprintf(&site, "\n\t%s:%d", frame.File, frame.Line)
		}
	}
}
