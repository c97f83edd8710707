// This program uses all of the lifecycle API of 0.4.0. The names in fsm are now aliases for those in fsm/lifecycle, so a change
// there reaches such programs too. It must compile and print the same with every later release.
package main

import (
	"errors"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// signatures compiles only if the constraints, signatures and fields are exactly these.
func signatures[S, E comparable]() {
	var _ func(string, S, []fsm.Transition[S, E]) (*fsm.Table[S, E], error) = fsm.Declare[S, E]
	var _ func(string, S, []fsm.Transition[S, E]) *fsm.Table[S, E] = fsm.MustDeclare[S, E]
	var _ interface {
		Name() string
		Initial() S
		States() []S
		Events() []E
		Next(S, E) (S, error)
		Mermaid() string
	} = &fsm.Table[S, E]{}
	var _ struct {
		From []S
		On   E
		To   S
	} = fsm.Transition[S, E]{}
	var _ struct{ Lifecycle, State, Event string } = fsm.IllegalTransition{}
}

type door struct{ *fsm.Table[string, int] }

func main() {
	signatures[string, int]()
	transitions := []fsm.Transition[string, int]{{From: []string{"closed"}, On: 1, To: "open"}}
	d := door{Table: fsm.MustDeclare("door", "closed", transitions)}
	fmt.Println(d.Name(), d.Initial(), d.States(), d.Events(), d.Mermaid())
	fmt.Println(d.Next("closed", 1))

	state, err := d.Next("open", 1)
	var illegal *fsm.IllegalTransition
	fmt.Println(state, err, errors.As(err, &illegal) && *illegal == fsm.IllegalTransition{Lifecycle: "door", State: "open", Event: "1"})
	fmt.Println(fsm.Declare("door", "ajar", transitions))
}
