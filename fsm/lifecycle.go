package fsm

import (
	"errors"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/lifecycle"
)

// Lifecycle is one of this package's own tables, with strings for its states and
// events; see [Lifecycles]. It is safe for concurrent use. For a lifecycle of your
// own, use package lifecycle.
type Lifecycle struct {
	table  Table[string, string]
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

// newLifecycle converts t, whose states are given in their natural order.
func newLifecycle[S ~string](t *Table[S, string], states ...S) *Lifecycle {
	var transitions []Transition[string, string]
	for _, event := range t.Events() {
		for _, from := range t.States() {
			if to, err := t.Next(from, event); err == nil {
				transitions = append(transitions, Transition[string, string]{From: []string{string(from)}, On: event, To: string(to)})
			}
		}
	}
	l := &Lifecycle{table: *MustDeclare(t.Name(), string(t.Initial()), transitions)}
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

// Next returns the state after event, or *IllegalTransition.
func (l *Lifecycle) Next(state, event string) (string, error) { return l.table.Next(state, event) }

// Mermaid returns the table as a state diagram.
func (l *Lifecycle) Mermaid() string { return l.table.Mermaid() }

// Transition is [lifecycle.Transition].
type Transition[S, E comparable] = lifecycle.Transition[S, E]

// Table is [lifecycle.Table].
type Table[S, E comparable] = lifecycle.Table[S, E]

// IllegalTransition is [lifecycle.IllegalTransition]. It wraps [lifecycle.ErrIllegalTransition].
type IllegalTransition = lifecycle.IllegalTransition

// Declare calls [lifecycle.Declare].
func Declare[S, E comparable](name string, initial S, transitions []Transition[S, E]) (*Table[S, E], error) {
	return lifecycle.Declare(name, initial, transitions)
}

// MustDeclare calls [lifecycle.MustDeclare].
func MustDeclare[S, E comparable](name string, initial S, transitions []Transition[S, E]) *Table[S, E] {
	return lifecycle.MustDeclare(name, initial, transitions)
}

// machine is a lifecycle.Machine whose refusals are results. Its guards return a *RefusedError.
type machine[S comparable, R, A any] struct {
	*lifecycle.Machine[S, string, R, A]
	guards map[string]func(R, A) error
}

func newMachine[S comparable, R, A any](table *Table[S, string], hooks lifecycle.Hooks[S, string, R, A]) machine[S, R, A] {
	return machine[S, R, A]{lifecycle.MustBind(table, hooks), hooks.Guards}
}

// fire returns nil, or the refusal. If both the table and a guard refuse an event, the guard's more specific answer wins.
func (m machine[S, R, A]) fire(record *R, event string, arg A) *fsmpb.Result {
	err := m.Fire(record, event, arg)
	if err == nil {
		return nil
	}
	if guard := m.guards[event]; guard != nil && errors.Is(err, lifecycle.ErrIllegalTransition) {
		err = errors.Join(guard(*record, arg), err)
	}
	if refused, ok := errors.AsType[*RefusedError](err); ok {
		return refuse(refused.Code, "%s", refused.Message)
	}
	return refuse(CodeIllegal, "%v", err)
}

// veto is refuse for a guard.
func veto(c Code, format string, args ...any) error { return ResultError(refuse(c, format, args...)) }

// about adds the record's name to the refusal of an illegal transition. Guards name it themselves.
func about(name string, r *fsmpb.Result) *fsmpb.Result {
	if Code(r.Code) == CodeIllegal {
		r.Message = name + ": " + r.Message
	}
	return r
}
