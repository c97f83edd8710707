package lifecycle

import looplab "github.com/looplab/fsm"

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
