package fsm

import (
	"errors"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/lifecycle"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// Lifecycle is one of this package's own tables, with strings for its states and
// events; see [Lifecycles]. It is safe for concurrent use. For a lifecycle of your
// own, use package lifecycle.
type Lifecycle struct {
	table  lifecycle.Table[string, string]
	states []string
}

// Lifecycles returns the state tables, for diagrams and documentation.
func Lifecycles() []*Lifecycle {
	return []*Lifecycle{
		newLifecycle(driverLifecycle, DriverStates...),
		newLifecycle(frameworkLifecycle, FrameworkNew, FrameworkSubscribed, FrameworkDisconnected, FrameworkTornDown, FrameworkRemoved),
		newLifecycle(executorLifecycle, ExecutorLaunching, ExecutorStarting, ExecutorRunning, ExecutorDraining,
			ExecutorFinished, ExecutorFailed, ExecutorKilled, ExecutorLost),
	}
}

// newLifecycle converts t to a table with strings for its states. states lists them in the order in which States
// returns them.
func newLifecycle[S ~string](t *lifecycle.Table[S, string], states ...S) *Lifecycle {
	var transitions []lifecycle.Transition[string, string]
	for _, event := range t.Events() {
		for _, from := range t.States() {
			if to, err := t.Next(from, event); err == nil {
				transitions = append(transitions, lifecycle.Transition[string, string]{From: []string{string(from)}, On: event, To: string(to)})
			}
		}
	}
	l := &Lifecycle{table: *lifecycle.MustDeclare(t.Name(), string(t.Initial()), transitions)}
	for _, state := range states {
		l.states = append(l.states, string(state))
	}
	return l
}

// Name returns the name of the lifecycle, such as "driver".
func (l *Lifecycle) Name() string { return l.table.Name() }

// Initial returns the initial state.
func (l *Lifecycle) Initial() string { return l.table.Initial() }

// States returns all states in their natural order.
func (l *Lifecycle) States() []string { return slices.Clone(l.states) }

// Events returns all events in the order of the table, each once.
func (l *Lifecycle) Events() []string { return l.table.Events() }

// Next returns the state after event, or *lifecycle.IllegalTransition.
func (l *Lifecycle) Next(state, event string) (string, error) { return l.table.Next(state, event) }

// Mermaid returns the table as a state diagram.
func (l *Lifecycle) Mermaid() string { return l.table.Mermaid() }

// machine is a lifecycle.Machine that reports a refused event as the result of a command. S is the type of the states,
// R that of the records, and A that of the hooks' argument. Its guards return the errors of veto.
type machine[S comparable, R, A any] struct {
	*lifecycle.Machine[S, string, R, A]
	guards map[string]func(R, A) error // the same as in the Machine, for fire
}

// newMachine binds hooks to a table. It panics if a hook names a state or an event that the table lacks.
func newMachine[S comparable, R, A any](table *lifecycle.Table[S, string], hooks lifecycle.Hooks[S, string, R, A]) machine[S, R, A] {
	return machine[S, R, A]{lifecycle.MustBind(table, hooks), hooks.Guards}
}

// fire applies event to record, and returns nil or the refusal. If both the table and a guard refuse the event, it
// returns the guard's refusal, which is more specific.
func (m machine[S, R, A]) fire(record *R, event string, arg A) *fsmpb.Result {
	err := m.Fire(record, event, arg)
	if err == nil {
		return nil
	}
	// Fire doesn't run the guard of an event that the table refuses, so run it here. Guards have no effects.
	if guard := m.guards[event]; guard != nil && errors.Is(err, lifecycle.ErrIllegalTransition) {
		err = errors.Join(guard(*record, arg), err)
	}
	if refused, isVeto := errors.AsType[*RefusedError](err); isVeto {
		return refuse(refused.Code, "%s", refused.Message)
	}
	return refuse(CodeIllegal, "%v", err)
}

// veto returns the *RefusedError with which a guard refuses an event.
func veto(c Code, format string, args ...any) error { return ResultError(refuse(c, format, args...)) }

// withRecordName prefixes the refusal of an illegal transition with the name of the record, which the table doesn't
// know. Other refusals come from guards, and are returned unchanged.
func withRecordName(name string, r *fsmpb.Result) *fsmpb.Result {
	if Code(r.Code) == CodeIllegal {
		r.Message = name + ": " + r.Message
	}
	return r
}
