package typed

import (
	"reflect"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/statemachine"
)

// Program describes what a Machine runs: the user's types and functions, with their type parameters erased. States,
// commands and results are passed as pointers. ProgramOf sets the required fields, and package raftstore adds the
// optional ones.
type Program struct {
	State, Command, Result reflect.Type

	// These are optional.
	Init        func(state any)
	SetTime     func(command any, at Times) // passes the times to a command; each of the Kinds has its own instead
	Timers      func(state any) AnyTimers   // finds the timers in a state
	Embedded    statemachine.Embedded       // the state machine of a backend; see embedded.go
	Kinds       []*Kind                     // empty unless commands embed a Command
	Outboxes    []*Outbox                   // the outboxes that belong to the Kinds
	Conversions []Conversion                // see SetConversions

	ReplaysFrom       uint32 // raftstore.Config.ReplaysFrom
	LogTime, WallTime bool   // which times the leader adds to entries

	// Err is the reason why raftstore.Replicate rejects the program, or nil. An offline machine runs it all the same.
	Err error

	apply   func(state, command any) (result any, err error)
	applyID uintptr // the address of the user's apply function, which tells releases apart; see Release
}

// Types returns the types of the state, and of all commands and results.
func (p Program) Types() []reflect.Type {
	types := []reflect.Type{p.State, p.Command, p.Result}
	for _, k := range p.Kinds {
		types = append(types, k.Args, k.Result)
	}
	return types
}

// Times holds the log time and the leader's wall-clock time of an entry. Each is zero if the leader has not added it.
type Times struct{ Log, Wall time.Time }

// setTime passes the times to a command, or with kinds to its arguments, if their type takes any.
func (p *Program) setTime(command any, at Times) {
	if len(p.Kinds) == 0 {
		if p.SetTime != nil {
			p.SetTime(command, at)
		}
		return
	}
	if c := contentOf(command); c.kind != nil && c.kind.SetTime != nil {
		c.kind.SetTime(c.arguments(), at)
	}
}

// ProgramOf returns the program that executes its commands with apply.
func ProgramOf[S, C, R any](apply func(*S, C) (R, error)) Program {
	return Program{
		State: reflect.TypeFor[S](), Command: reflect.TypeFor[C](), Result: reflect.TypeFor[R](),
		applyID: reflect.ValueOf(apply).Pointer(),
		apply: func(state, command any) (any, error) {
			result, err := apply(state.(*S), *command.(*C))
			return &result, err
		},
	}
}

// KindArgs returns the types of the kinds' arguments, by the names of the kinds.
func (p Program) KindArgs() map[string]reflect.Type {
	args := make(map[string]reflect.Type)
	for _, k := range p.Kinds {
		args[k.Name] = k.Args
	}
	return args
}
