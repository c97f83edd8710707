package lifecycle

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
)

// Transition says that the event On leads from each of the states in From to the
// state To. To may be one of From: then the event is valid and changes nothing.
type Transition[S, E comparable] struct {
	From []S
	On   E
	To   S
}

// Table is a lifecycle with states of type S and events of type E; see [Declare].
// It has no current state: each record holds its own, so one Table serves all
// records of a kind and is not part of a snapshot. A Table never changes, and is
// safe for concurrent use.
//
// States and events are compared with ==. Errors and diagrams show them as
// fmt.Sprint does, so a String method gives names to integers.
type Table[S, E comparable] struct {
	name    string
	initial S
	states  []S // the initial state comes first
	events  []E
	next    map[step[S, E]]arrow
	arrows  []arrow // the entries of next, in the order of their declaration
	// mayHoldInterface means that a state or event could make a map lookup panic.
	mayHoldInterface bool
}

// step is a state together with an event: the key under which a transition is looked up.
type step[S, E comparable] struct {
	state S
	event E
}

// arrow is a transition from one state, as indexes into a table's states and events.
type arrow struct{ from, on, to int }

// ErrIllegalTransition is wrapped by every [IllegalTransition]. Unlike that type,
// it can be recognized on any node, with errors.Is on the error of raftstore's Do.
var ErrIllegalTransition = errors.New("lifecycle: illegal transition") // nodes match it by this text, so never change it

// IllegalTransition is the error for an event that isn't valid in the current
// state. It is the same on every node and changes nothing.
type IllegalTransition struct {
	Lifecycle, State, Event string
}

func (e *IllegalTransition) Error() string {
	return fmt.Sprintf("%s: event %q does not apply in state %s", e.Lifecycle, e.Event, e.State)
}

// Unwrap returns [ErrIllegalTransition].
func (*IllegalTransition) Unwrap() error { return ErrIllegalTransition }

// Name returns the name of the lifecycle.
func (t *Table[S, E]) Name() string { return t.name }

// Initial returns the initial state.
func (t *Table[S, E]) Initial() S { return t.initial }

// States returns all states: the initial one, then the others in the order in
// which the transitions first mention them.
func (t *Table[S, E]) States() []S { return slices.Clone(t.states) }

// Events returns all events in the order of the transitions, each once.
func (t *Table[S, E]) Events() []E { return slices.Clone(t.events) }

// EventsFrom returns the events that have a transition from state, in the order of Events.
func (t *Table[S, E]) EventsFrom(state S) []E {
	return slices.DeleteFunc(t.Events(), func(event E) bool {
		_, ok := t.lookup(state, event)
		return !ok
	})
}

// Next returns the state after event. If the table has no such transition, it
// returns state unchanged and an *IllegalTransition.
func (t *Table[S, E]) Next(state S, event E) (S, error) {
	a, err := t.find(state, event)
	if err != nil {
		return state, err
	}
	return t.states[a.to], nil
}

// find is like lookup, but returns an *IllegalTransition if there is no such transition.
func (t *Table[S, E]) find(state S, event E) (arrow, error) {
	if a, ok := t.lookup(state, event); ok {
		return a, nil
	}
	return arrow{}, &IllegalTransition{Lifecycle: t.name, State: fmt.Sprint(state), Event: fmt.Sprint(event)}
}

// lookup returns the transition for event in state. A value that cannot be a map key has no transition, instead of
// causing a panic.
func (t *Table[S, E]) lookup(state S, event E) (a arrow, ok bool) {
	key := step[S, E]{state, event}
	if !t.mayHoldInterface || equalsItself(key) {
		a, ok = t.next[key]
	}
	return a, ok
}

// equalsItself reports whether value == value holds without a panic. It is false for NaN, and for an interface that
// holds a slice, a map or a function.
func equalsItself(value any) bool {
	v := reflect.ValueOf(&value).Elem()
	return v.Comparable() && v.Equal(v)
}

// displayNames returns the values as fmt.Sprint prints them. Values that print the same get their Go syntax
// appended.
func displayNames[T any](values []T) []string {
	names, count := make([]string, len(values)), make(map[string]int)
	for i, v := range values {
		names[i] = fmt.Sprint(v)
		count[names[i]]++
	}
	for i, v := range values {
		if count[names[i]] > 1 {
			names[i] += fmt.Sprintf(" (%#v)", v)
		}
	}
	return names
}
