package typed

import (
	"reflect"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/state/embedded"
)

// Program is what a machine runs. ProgramOf sets its required parts.
type Program struct {
	State, Command, Result reflect.Type

	Init     func(state any)                  // prepares an empty or restored state
	SetTime  func(command any, now time.Time) // passes the log time to a command
	Timers   func(state any) AnyTimers        // finds the timers in a state
	Embedded embedded.Machine

	apply   func(state, command any) (result any, err error)
	applyID uintptr // the address of the program's own function
}

// ProgramOf returns the program with this apply function.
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
