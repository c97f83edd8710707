package storetest

import (
	"fmt"
	"math"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// applyAndCheckError makes a call, and implements Options.CheckErrors.
func (in *inspector) applyAndCheckError(e execution, call typed.Call) (any, error) {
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

// resetCaches restarts the state before a command, so that nothing in its caches comes from queries. It reports whether it has.
func resetCaches(e *execution, call typed.Call) bool {
	if _, ok := fingerprint.SumUpTo(e.state, limitAt(e.index)); !ok {
		return false
	}
	state, err := call.Reload()
	if err == nil { // otherwise, an earlier command is to blame
		e.state = state
	}
	return err == nil
}

// compareCaches implements Options.CheckCaches.
func (in *inspector) compareCaches(e execution, restarted any) {
	if restarted == e.state { // it could not be reloaded
		return
	}
	if d := fingerprint.DiffCaches(e.state, restarted, in.opts.IgnoreCaches); d != nil {
		in.blame(e, fmt.Sprintf("the cache state%s is %s, but %s after a restart", d.Path, d.A, d.B),
			fmt.Sprintf("Config.Setup must rebuild it, and apply must keep it up to date. "+
				"If it may differ, for example because every use builds it on demand, add %q to Options.IgnoreCaches", d.Field))
	}
}
