package fsm

import "slices"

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
