package typed

import (
	"errors"
	"reflect"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// ApplyCall is a call of the program's apply function that is about to happen. The state is locked.
type ApplyCall struct {
	Release Release
	Index   uint64
	Entry   []byte    // the encoded command
	Now     time.Time // its log time, if it has one
	State   any       // a pointer
	// RemoveTimer removes the timer that has fired, if any, so that Apply changes only what the program does. It is optional.
	RemoveTimer func()
	// Apply makes the call. If it panics, and that is recovered, the command fails.
	Apply func() (result any, err error)
	// Reload replaces the state with what a restart from a snapshot would make of it, and returns that.
	Reload func() (state any, err error)
	// DryRun applies the command to a reloaded copy of the state, which stays as it is. It returns that copy and what another
	// restart makes of it, or nils if the state or the command could not be copied. Call it before RemoveTimer and Apply.
	DryRun func() (applied, restarted any, err error)
}

// Release identifies a release of a program.
type Release struct {
	version     uint32
	types       [3]reflect.Type
	commands    string // their shape, which covers all kinds
	apply       uintptr
	conversions int
	marshaled   bool
}

// Scope returns what the release wants to have compared between nodes.
func (r Release) Scope() fingerprint.Scope { return fingerprint.Scope{Marshaled: r.marshaled} }

// inspect leaves the execution of a command to Config.Inspect.
func (m *Machine) inspect(e execution) Response {
	entry, timer := e.from.asEntry(), e.timer
	e.answer = refusal(errors.New("apply panicked"))
	types := [3]reflect.Type{m.program.State, m.program.Command, m.program.Result}
	m.cfg.Inspect(ApplyCall{
		Release: Release{m.cfg.Version, types, m.Commands.TypeHash(), m.program.applyID, len(m.cfg.Conversions), m.cfg.VerifyMarshaled},
		Index:   e.index, Entry: entry, Now: e.now.Log, State: m.value, Reload: m.reload,
		DryRun: func() (any, any, error) { return m.rehearse(entry, e.now, timer) },
		RemoveTimer: func() {
			if timer != nil {
				m.program.Timers(m.value).remove(timer.name)
			}
		},
		Apply: func() (result any, err error) {
			result, err = m.run(&e)
			return reflect.ValueOf(result).Elem().Interface(), err
		},
	})
	return e.answer
}

func (m *Machine) rehearse(entry []byte, now Times, timer *dueTimer) (applied, restarted any, err error) {
	defer func(serving any) { m.value = serving }(m.value)
	copied, decodeErr := m.decode(entry) // apply may change its command
	applied, reloadErr := m.reload()
	if decodeErr == nil && reloadErr == nil { // otherwise, this call of apply is not to blame
		if timer != nil {
			m.program.Timers(applied).remove(timer.name)
		}
		m.program.setTime(copied.Command, now)
		_, _ = m.applyAndSeal(applied, copied.Command, now) // caches must also be right after an error
		restarted, err = m.reload()
		return applied, restarted, err
	}
	return nil, nil, nil
}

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
