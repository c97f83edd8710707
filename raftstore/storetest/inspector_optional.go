package storetest

import (
	"fmt"
	"math"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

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
