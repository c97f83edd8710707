package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	looplab "github.com/looplab/fsm"
)

// Hooks are the guards and callbacks for records of type R. Each gets the record and
// the argument of [Machine.Fire], of type A: usually the command, or a struct that also
// points to other parts of your state.
//
// Hooks run inside apply, on every node and again on replay. So they must use nothing but
// their arguments: no clock, randomness, I/O, goroutines or variables that change.
type Hooks[S, E comparable, R, A any] struct {
	// State returns the address of the field that holds the record's state. It is required.
	State func(*R) *S

	// Guards refuse an event by returning an error. A guard gets a shallow copy of the
	// record, and must not write through its maps, slices or pointers, or the argument's.
	Guards map[E]func(R, A) error

	// Leave callbacks run while the record still has its old state. They may fire events
	// on other records, but not on this one.
	Leave map[S]func(*R, A)

	// Enter callbacks run once the record has its new state. They may fire events on any
	// record, including this one.
	Enter map[S]func(*R, A)

	// Actions run for an event, between Leave and Enter, and also if it leads back to the same
	// state. The record has its new state. They may fire events on other records, but not on this one.
	Actions map[E]func(*R, A)
}

// Machine is a [Table] with [Hooks]; see [Bind]. Like a Table, it has no current state and
// never changes. Any number of goroutines may use it at once, each on its own records.
type Machine[S, E comparable, R, A any] struct {
	table *Table[S, E]
	hooks Hooks[S, E, R, A]
	// idle is a pool of *runner[R, A]. A looplab.FSM has a current state and holds locks during callbacks, so each call
	// of Fire, including a nested one, borrows a runner for itself.
	idle sync.Pool
}

// Bind attaches hooks to a table. The machine keeps no reference to the maps. The error
// names every hook whose state or event is not in the table.
func Bind[S, E comparable, R, A any](table *Table[S, E], hooks Hooks[S, E, R, A]) (*Machine[S, E, R, A], error) {
	if table == nil {
		return nil, errors.New("fsm: the table is nil: get one from Declare")
	}
	problems := slices.Concat(
		unknownKeys("Guards", "event", hooks.Guards, table.events),
		unknownKeys("Leave", "state", hooks.Leave, table.states),
		unknownKeys("Enter", "state", hooks.Enter, table.states),
		unknownKeys("Actions", "event", hooks.Actions, table.events),
	)
	if hooks.State == nil {
		problems = append(problems, "Hooks.State is required")
	}
	if len(problems) > 0 {
		return nil, fmt.Errorf("fsm: lifecycle %q: %s", table.name, strings.Join(problems, "\n"))
	}
	hooks.Guards, hooks.Leave, hooks.Enter = maps.Clone(hooks.Guards), maps.Clone(hooks.Leave), maps.Clone(hooks.Enter)
	hooks.Actions = maps.Clone(hooks.Actions)
	return &Machine[S, E, R, A]{table: table, hooks: hooks}, nil
}

// MustBind is like [Bind], but panics with the error. It is meant for package-level
// variables. If a hook refers to that variable, assign it in an init function.
func MustBind[S, E comparable, R, A any](table *Table[S, E], hooks Hooks[S, E, R, A]) *Machine[S, E, R, A] {
	m, err := Bind(table, hooks)
	if err != nil {
		panic(err)
	}
	return m
}

// unknownKeys returns a message for each key of hooks that is not in known. field is the name of the map in Hooks, and
// kind says whether its keys are states or events. The messages are sorted, so that the error is deterministic.
func unknownKeys[K comparable, F any](field, kind string, hooks map[K]F, known []K) []string {
	var problems []string
	for key := range hooks { //lint:ordered sorted below
		if !slices.Contains(known, key) {
			problems = append(problems, fmt.Sprintf("Hooks.%s has the %s %q, which is not in the table", field, kind, fmt.Sprint(key)))
		}
	}
	slices.Sort(problems)
	return problems
}

// Fire applies event to record. It runs the event's guard, then the Leave callback of the old
// state, stores the new state, and runs the event's action and the new state's Enter callback.
// If the event leads back to the same state, only the guard and the action run.
//
// The error is an *IllegalTransition or the guard's own. In both cases, no callback has run
// and the record is unchanged.
func (m *Machine[S, E, R, A]) Fire(record *R, event E, arg A) error {
	a, err := m.table.find(*m.hooks.State(record), event)
	if err != nil {
		return err
	}
	r, ok := m.idle.Get().(*runner[R, A])
	if !ok {
		r = m.newRunner()
	}
	err = r.run(a, record, arg)
	m.idle.Put(r) // not deferred: a hook that panics leaves the FSM in the middle of a transition
	return err
}

// Accepted returns the events that Fire would accept for record now, in the order of [Table.Events].
// It runs their guards with arg, and changes nothing. To ignore the guards, use [Table.EventsFrom].
func (m *Machine[S, E, R, A]) Accepted(record *R, arg A) []E {
	return slices.DeleteFunc(m.table.EventsFrom(*m.hooks.State(record)), func(event E) bool {
		guard := m.hooks.Guards[event]
		return guard != nil && guard(*record, arg) != nil
	})
}

// runner is a looplab.FSM together with the transition that it is running. The FSM's callbacks are created once, and
// find the record and the argument here. Only one call of Fire uses a runner at a time.
type runner[R, A any] struct {
	fsm    *looplab.FSM
	arrow  arrow
	record *R
	arg    A
}

// newRunner returns a runner whose callbacks call the machine's hooks. It names states and events by their numbers,
// because different values may print the same, and looplab/fsm takes some names, such as the empty one, for wildcards.
// Hooks never see the looplab.Event, so they can't cancel a transition halfway or make it asynchronous.
func (m *Machine[S, E, R, A]) newRunner() *runner[R, A] {
	t, r := m.table, new(runner[R, A])
	events := make(looplab.Events, len(t.arrows))
	for i, a := range t.arrows {
		events[i] = looplab.EventDesc{Name: strconv.Itoa(a.on), Src: []string{strconv.Itoa(a.from)}, Dst: strconv.Itoa(a.to)}
	}
	runAction := func() {
		if action := m.hooks.Actions[t.events[r.arrow.on]]; action != nil {
			action(r.record, r.arg)
		}
	}
	r.fsm = looplab.NewFSM("0", events, looplab.Callbacks{
		"before_event": func(_ context.Context, e *looplab.Event) {
			if guard := m.hooks.Guards[t.events[r.arrow.on]]; guard != nil {
				if err := guard(*r.record, r.arg); err != nil {
					e.Cancel(err)
				}
			}
		},
		"leave_state": func(context.Context, *looplab.Event) {
			if leave := m.hooks.Leave[t.states[r.arrow.from]]; leave != nil {
				leave(r.record, r.arg)
			}
		},
		"enter_state": func(context.Context, *looplab.Event) {
			state := t.states[r.arrow.to]
			*m.hooks.State(r.record) = state
			runAction()
			if enter := m.hooks.Enter[state]; enter != nil {
				enter(r.record, r.arg)
			}
		},
		"after_event": func(context.Context, *looplab.Event) {
			if r.arrow.from == r.arrow.to { // looplab/fsm has not called enter_state
				runAction()
			}
		},
	})
	return r
}

// run takes the transition a on record. It returns the guard's error if the guard refuses.
func (r *runner[R, A]) run(a arrow, record *R, arg A) error {
	r.arrow, r.record, r.arg = a, record, arg
	r.fsm.SetState(strconv.Itoa(a.from))
	// A context that can end would stop the transition on some nodes only.
	err := r.fsm.Event(context.Background(), strconv.Itoa(a.on))
	*r = runner[R, A]{fsm: r.fsm} // so that the pool doesn't keep the record alive
	if refused, ok := errors.AsType[looplab.CanceledError](err); ok {
		return refused.Err
	}
	if errors.Is(err, looplab.NoTransitionError{}) { // how looplab/fsm reports an event that keeps the state
		return nil
	}
	return err
}
