package typed

import (
	"errors"
	"reflect"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// This file implements raftstore.Hooks.Inspect, through which package storetest checks a program while it runs, for
// example that apply is deterministic, and that the state survives a restart.

// ApplyCall is a call of the program's apply function that is about to happen. It is only valid while Config.Inspect
// runs, during which the state is locked.
type ApplyCall struct {
	Release Release
	Index   uint64    // the index of the log entry
	Entry   []byte    // the command as a JSON entry
	Now     time.Time // the entry's log time, if it has one
	State   any       // points to the program's state
	// RemoveTimer removes the timer that has fired, if any, so that Apply then changes only what the program changes.
	// Calling it is optional.
	RemoveTimer func()
	// Apply makes the call. If it panics, and the inspector recovers, the command fails.
	Apply func() (result any, err error)
	// Reload replaces the state with what a restart from a snapshot would make of it, and returns the new state.
	Reload func() (state any, err error)
	// DryRun applies the command to a reloaded copy of the state, and leaves the real state alone. It returns that
	// copy, and what another restart makes of it. Both are nil if the state or the command could not be copied. Call it
	// before RemoveTimer and Apply.
	DryRun func() (applied, restarted any, err error)
}

// Release identifies a release of a program. It is comparable, so that an inspector can tell which nodes run the same
// code.
type Release struct {
	version         uint32
	types           [3]reflect.Type // the types of the state, the commands and the results
	commands        string          // the commands' type hash, which covers all kinds
	apply           uintptr         // Program.applyID
	conversionCount int             // how many there are
	marshaled       bool            // Config.VerifyMarshaled
}

// Scope returns how much of a state the release compares between nodes.
func (r Release) Scope() fingerprint.Scope { return fingerprint.Scope{Marshaled: r.marshaled} }

// inspect hands the execution of a command to Config.Inspect, and returns the response.
func (m *Machine) inspect(e execution) Response {
	entry, timer := e.from.asEntry(), e.timer
	resp := errorResponse(errors.New("apply panicked")) // run replaces it if apply returns
	types := [3]reflect.Type{m.program.State, m.program.Command, m.program.Result}
	m.cfg.Inspect(ApplyCall{
		Release: Release{
			m.cfg.Version, types, m.Commands.TypeHash(), m.program.applyID, len(m.cfg.Conversions), m.cfg.VerifyMarshaled,
		},
		Index: e.Index, Entry: entry, Now: e.now.Log, State: m.value, Reload: m.reload,
		DryRun: func() (any, any, error) { return m.dryRun(entry, e.now, e.VersionInForce, timer) },
		RemoveTimer: func() {
			if timer != nil {
				m.program.Timers(m.value).remove(timer.name)
			}
		},
		Apply: func() (result any, err error) {
			resp, result, err = m.run(&e)
			return reflect.ValueOf(result).Elem().Interface(), err
		},
	})
	return resp
}

// dryRun implements ApplyCall.DryRun.
func (m *Machine) dryRun(entry []byte, now Times, version uint32, timer *dueTimer) (applied, restarted any, err error) {
	defer func(live any) { m.value = live }(m.value) // restore the real state, which reload replaces
	copied, decodeErr := m.decode(entry)             // apply may change its command, so it gets a copy
	applied, reloadErr := m.reload()
	if decodeErr == nil && reloadErr == nil { // otherwise, this call of apply is not to blame
		if timer != nil {
			m.program.Timers(applied).remove(timer.name)
		}
		m.program.setTime(copied.Command, now)
		_, _, _ = m.applyAndAssignIDs(applied, copied.Command, now, version) // caches must also be right after an error
		restarted, err = m.reload()
		return applied, restarted, err
	}
	return nil, nil, nil
}

// reload implements ApplyCall.Reload. It encodes and decodes the program's state, but not the bookkeeping.
func (m *Machine) reload() (any, error) {
	if err := m.checkTimers(); err != nil {
		return nil, err
	}
	var b roundtrip.Buffer
	notes, err := m.stateCodec().WriteState(&b, m.value)
	if err != nil {
		return nil, err
	}
	value, err := m.readState(b.Take(), notes)
	if err != nil {
		return nil, err
	}
	m.value = m.initialized(value)
	return value, nil
}
