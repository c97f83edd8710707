package lifecycle

import (
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"

	looplab "github.com/looplab/fsm"
)

// Declare returns the lifecycle that begins in the state initial and has these
// transitions. The name appears in errors. The table keeps no reference to the
// slices.
//
// The error names every mistake: an event that leads from one state to two
// different ones, states that can't be reached from initial, a transition without
// From, or no transitions at all.
func Declare[S, E comparable](name string, initial S, transitions []Transition[S, E]) (*Table[S, E], error) {
	t := &Table[S, E]{name: name, initial: initial, mayHoldInterface: mayHoldInterface[S]() || mayHoldInterface[E]()}
	if err := t.build(transitions); err != nil {
		return nil, fmt.Errorf("fsm: lifecycle %q: %w", name, err)
	}
	return t, nil
}

// MustDeclare is like [Declare], but panics with the error. It is meant for
// package-level variables.
func MustDeclare[S, E comparable](name string, initial S, transitions []Transition[S, E]) *Table[S, E] {
	t, err := Declare(name, initial, transitions)
	if err != nil {
		panic(err)
	}
	return t
}

// FromEvents converts a table for looplab/fsm to transitions for [Declare]. S and E
// are string, or your own string types.
//
// Declare is stricter than looplab/fsm: it rejects unreachable states, and an event
// with two destinations from one state, of which looplab/fsm would take the last.
func FromEvents[S, E ~string](events looplab.Events) []Transition[S, E] {
	transitions := make([]Transition[S, E], len(events))
	for i, e := range events {
		transitions[i] = Transition[S, E]{On: E(e.Name), To: S(e.Dst)}
		for _, from := range e.Src {
			transitions[i].From = append(transitions[i].From, S(from))
		}
	}
	return transitions
}

// mayHoldInterface reports whether a value of type T may be or contain an interface. Using such a value as a map key
// panics if the interface holds something that is not comparable.
func mayHoldInterface[T any]() bool {
	kind := reflect.TypeFor[T]().Kind()
	return kind == reflect.Interface || kind == reflect.Struct || kind == reflect.Array
}

// build fills in the table from the transitions, and returns all mistakes in them as one error.
func (t *Table[S, E]) build(transitions []Transition[S, E]) error {
	if len(transitions) == 0 {
		return errors.New("it has no transitions")
	}
	var (
		states numbering[S]
		events numbering[E]
		errs   []error
		seen   = make(map[arrow]bool)
	)
	states.number(t.initial) // the initial state is number 0, which checkReachability and Mermaid rely on
	for i, tr := range transitions {
		if len(tr.From) == 0 {
			errs = append(errs, fmt.Errorf("transition %d (on %q to %q) has no From", i+1, fmt.Sprint(tr.On), fmt.Sprint(tr.To)))
		}
		for _, from := range tr.From {
			if a := (arrow{states.number(from), events.number(tr.On), states.number(tr.To)}); !seen[a] {
				seen[a] = true
				t.arrows = append(t.arrows, a)
			}
		}
	}
	if err := errors.Join(states.err, events.err); err != nil {
		return err
	}
	t.states, t.events = states.values, events.values
	if err := errors.Join(append(errs, t.checkAmbiguity(), t.checkReachability())...); err != nil {
		return err
	}
	t.next = make(map[step[S, E]]arrow, len(t.arrows))
	for _, a := range t.arrows {
		t.next[step[S, E]{t.states[a.from], t.events[a.on]}] = a
	}
	return nil
}

// numbering assigns consecutive numbers to distinct values, starting at 0. Its zero value is ready for use.
type numbering[T comparable] struct {
	values  []T // indexed by number
	numbers map[T]int
	err     error // set if a value could not be numbered
}

// number returns the number of value, and assigns the next one if the value is new. For a value that cannot be a map
// key, it sets n.err and returns 0.
func (n *numbering[T]) number(value T) int {
	if !equalsItself(value) {
		n.err = fmt.Errorf("%#v cannot be compared with ==", value)
		return 0
	}
	if n.numbers == nil {
		n.numbers = make(map[T]int)
	}
	if _, known := n.numbers[value]; !known {
		n.numbers[value] = len(n.values)
		n.values = append(n.values, value)
	}
	return n.numbers[value]
}

// checkAmbiguity returns an error for each event that leads from one state to different states. It relies on t.arrows
// having no duplicates.
func (t *Table[S, E]) checkAmbiguity() error {
	var errs []error
	states, events := displayNames(t.states), displayNames(t.events)
	first := make(map[step[int, int]]int)
	for _, a := range t.arrows {
		key := step[int, int]{a.from, a.on}
		if to, taken := first[key]; taken {
			errs = append(errs, fmt.Errorf("event %q in state %q is ambiguous: it leads to %q and to %q",
				events[a.on], states[a.from], states[to], states[a.to]))
		} else {
			first[key] = a.to
		}
	}
	return errors.Join(errs...)
}

// checkReachability returns an error that lists the states that a breadth-first search from the initial state doesn't reach.
func (t *Table[S, E]) checkReachability() error {
	successors := make([][]int, len(t.states))
	for _, a := range t.arrows {
		successors[a.from] = append(successors[a.from], a.to)
	}
	reached := make([]bool, len(t.states))
	for queue := []int{0}; len(queue) > 0; queue = queue[1:] {
		if state := queue[0]; !reached[state] {
			reached[state] = true
			queue = append(queue, successors[state]...)
		}
	}
	var unreachable []string
	names := displayNames(t.states)
	for state, name := range names {
		if !reached[state] {
			unreachable = append(unreachable, strconv.Quote(name))
		}
	}
	if len(unreachable) > 0 {
		return fmt.Errorf("these states are unreachable from %q: %s", names[0], strings.Join(unreachable, ", "))
	}
	return nil
}
