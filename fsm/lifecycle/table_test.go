package lifecycle_test

import (
	"errors"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/lifecycle"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

type (
	door   string
	action string
	level  int   // has no String method
	vague  uint8 // all values print the same
)

func (vague) String() string { return "?" }

type doorTransitions = []lifecycle.Transition[door, action]

func doors() doorTransitions {
	return doorTransitions{
		{From: []door{"closed"}, On: "open", To: "open"},
		{From: []door{"open", "closed"}, On: "close", To: "closed"},
		{From: []door{"closed"}, On: "wall up", To: "gone"},
	}
}

func wantNext[S, E comparable](t *testing.T, table *lifecycle.Table[S, E], state S, event E, want S) {
	t.Helper()
	if got, err := table.Next(state, event); err != nil || got != want {
		t.Errorf("%#v in %#v leads to %#v (%v), want %#v", event, state, got, err, want)
	}
}

func wantRefusal[S, E comparable](t *testing.T, table *lifecycle.Table[S, E], state S, event E, want lifecycle.IllegalTransition) {
	t.Helper()
	got, err := table.Next(state, event)
	var illegal *lifecycle.IllegalTransition
	if got != state || !errors.As(err, &illegal) || *illegal != want || !errors.Is(err, lifecycle.ErrIllegalTransition) {
		t.Errorf("%#v in %#v leads to %#v (%v), want the refusal %v", event, state, got, err, &want)
	}
}

func TestTableOfStringsAllowsOnlyDeclaredTransitions(t *testing.T) {
	table := lifecycle.MustDeclare("door", "closed", doors())
	wantNext(t, table, "closed", "open", "open")
	wantNext(t, table, "open", "close", "closed")
	wantNext(t, table, "closed", "close", "closed")
	for _, pair := range [][2]string{{"open", "open"}, {"gone", "open"}, {"ajar", "open"}, {"open", "slam"}, {"", ""}} {
		wantRefusal(t, table, door(pair[0]), action(pair[1]), lifecycle.IllegalTransition{Lifecycle: "door", State: pair[0], Event: pair[1]})
	}
	if table.Name() != "door" || table.Initial() != "closed" ||
		!slices.Equal(table.States(), []door{"closed", "open", "gone"}) || !slices.Equal(table.Events(), []action{"open", "close", "wall up"}) {
		t.Errorf("%s begins in %s, with the states %q and the events %q; want door, closed, [closed open gone] and [open close wall up]",
			table.Name(), table.Initial(), table.States(), table.Events())
	}
}

func TestTableOfIntegersAllowsOnlyDeclaredTransitions(t *testing.T) {
	table := lifecycle.MustDeclare("lift", 0, []lifecycle.Transition[level, int]{{From: []level{0}, On: 0, To: -1}, {From: []level{-1}, On: 1, To: 0}})
	wantNext(t, table, 0, 0, -1)
	wantNext(t, table, -1, 1, 0)
	wantRefusal(t, table, -1, 0, lifecycle.IllegalTransition{Lifecycle: "lift", State: "-1", Event: "0"})
}

func TestTableKeepsApartValuesThatPrintTheSame(t *testing.T) {
	table := lifecycle.MustDeclare("fog", 0, []lifecycle.Transition[vague, vague]{
		{From: []vague{0}, On: 0, To: 1}, {From: []vague{0}, On: 1, To: 2}, {From: []vague{1}, On: 0, To: 0},
	})
	wantNext(t, table, 0, 0, 1)
	wantNext(t, table, 0, 1, 2)
	wantNext(t, table, 1, 0, 0)
	wantRefusal(t, table, 2, 0, lifecycle.IllegalTransition{Lifecycle: "fog", State: "?", Event: "?"})

	_, err := lifecycle.Declare("fog", 0, []lifecycle.Transition[vague, vague]{{From: []vague{0, 7}, On: 0, To: 1}})
	assert.ErrorContains(t, err, `"? (0x7)"`)
}

func TestDeclareNamesEveryMistake(t *testing.T) {
	with := func(more ...lifecycle.Transition[door, action]) doorTransitions { return append(doors(), more...) }
	ambiguous := lifecycle.Transition[door, action]{From: []door{"closed"}, On: "open", To: "gone"}
	island := doorTransitions{{From: []door{"a"}, On: "go", To: "b"}, {From: []door{"b"}, On: "go", To: "a"}}
	for name, c := range map[string]struct {
		initial     door
		transitions doorTransitions
		want        []string
	}{
		"no transitions":  {"closed", nil, []string{"no transitions"}},
		"no From":         {"closed", with(lifecycle.Transition[door, action]{On: "kick", To: "open"}), []string{`transition 4 (on "kick" to "open") has no From`}},
		"ambiguous":       {"closed", with(ambiguous), []string{`event "open" in state "closed" is ambiguous: it leads to "open" and to "gone"`}},
		"misspelled From": {"closed", with(lifecycle.Transition[door, action]{From: []door{"opne"}, On: "kick", To: "gone"}), []string{`unreachable from "closed": "opne"`}},
		"island":          {"closed", with(island...), []string{`unreachable from "closed": "a", "b"`}},
		"wrong initial":   {"shut", doors(), []string{`unreachable from "shut": "closed", "open", "gone"`}},
		"several":         {"closed", with(append(island, ambiguous)...), []string{"ambiguous", "unreachable"}},
	} {
		t.Run(name, func(t *testing.T) {
			table, err := lifecycle.Declare("door", c.initial, c.transitions)
			if table != nil || err == nil {
				t.Fatalf("Declare = %v, %v, want only an error", table, err)
			}
			for _, want := range append(c.want, `lifecycle "door"`) {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("%q lacks %q", err, want)
				}
			}
			defer func() {
				if got, _ := recover().(error); got == nil || got.Error() != err.Error() {
					t.Errorf("MustDeclare panics with %v, want %v", got, err)
				}
			}()
			lifecycle.MustDeclare("door", c.initial, c.transitions)
		})
	}
}

func TestDeclareAcceptsARepeatedTransition(t *testing.T) {
	once, twice := lifecycle.MustDeclare("door", "closed", doors()), lifecycle.MustDeclare("door", "closed", append(doors(), doors()...))
	if once.Mermaid() != twice.Mermaid() {
		t.Errorf("got the diagram\n%s\nwant\n%s", twice.Mermaid(), once.Mermaid())
	}
}

func TestTableRefusesValuesThatCannotBeCompared(t *testing.T) {
	for _, bad := range []any{[]int{1}, math.NaN(), struct{ any }{map[int]int{}}} {
		for _, transition := range []lifecycle.Transition[any, any]{{From: []any{bad}}, {From: []any{nil}, On: bad}, {From: []any{nil}, To: bad}} {
			if _, err := lifecycle.Declare("any", nil, []lifecycle.Transition[any, any]{transition}); err == nil || !strings.Contains(err.Error(), "cannot be compared") {
				t.Errorf("%v: %v, want an error that it cannot be compared", transition, err)
			}
		}
	}
	table := lifecycle.MustDeclare[any]("any", nil, []lifecycle.Transition[any, any]{{From: []any{nil}, On: 1, To: "1"}})
	wantNext(t, table, nil, 1, "1")
	wantRefusal[any, any](t, table, nil, []int{1}, lifecycle.IllegalTransition{Lifecycle: "any", State: "<nil>", Event: "[1]"})
}

func TestTableSharesNothingWithItsCaller(t *testing.T) {
	transitions := doors()
	table := lifecycle.MustDeclare("door", "closed", transitions)
	diagram := table.Mermaid()
	transitions[0].From[0], transitions[0].To, table.States()[0], table.Events()[0] = "x", "x", "x", "x"
	wantNext(t, table, "closed", "open", "open")
	assert.Equal(t, "the diagram after the caller's changes", table.Mermaid(), diagram)
	assert.Equal(t, "the first state after the caller's changes", table.States()[0], "closed")
	assert.Equal(t, "the first event after the caller's changes", table.Events()[0], "open")
}

func TestTableThatWasNotDeclaredRefusesEverything(t *testing.T) {
	var table lifecycle.Table[door, action]
	wantRefusal(t, &table, "open", "close", lifecycle.IllegalTransition{State: "open", Event: "close"})
	if got := table.Mermaid(); got != "stateDiagram-v2\n" {
		t.Errorf("diagram %q, want %q", got, "stateDiagram-v2\n")
	}
}

func TestTableIsSafeForConcurrentUse(t *testing.T) {
	table := lifecycle.MustDeclare("door", "closed", doors())
	var all sync.WaitGroup
	for event, want := range map[action]door{"open": "open", "close": "closed", "wall up": "gone"} {
		all.Go(func() {
			for range 200 {
				wantNext(t, table, "closed", event, want)
				_ = table.Mermaid()
			}
		})
	}
	all.Wait()
}

func TestTableNextDoesNotAllocate(t *testing.T) {
	table := lifecycle.MustDeclare("door", "closed", doors())
	if n := testing.AllocsPerRun(100, func() { table.Next("closed", "open") }); n != 0 {
		t.Errorf("%v allocations, want 0", n)
	}
}

func TestDiagramEscapesNames(t *testing.T) {
	table := lifecycle.MustDeclare("odd", "in progress", doorTransitions{
		{From: []door{"in progress"}, On: "time-out: 5s; #1", To: "s1"},
		{From: []door{"s1"}, On: "prüfen", To: "geprüft"},
		{From: []door{"s1"}, On: "", To: "Note"},
		{From: []door{"Note"}, On: "direction LR", To: "a\n\"b\" --> [*]"},
		{From: []door{"Note"}, On: "_x_", To: ""},
	})
	want := `stateDiagram-v2
    state "in progress" as s2
    state "geprüft" as s3
    state "Note" as s4
    state "a#10;#34;b#34;#32;#45;#45;#62;#32;#91;#42;#93;" as s5
    state "#32;" as s6
    [*] --> s2
    s1 --> s4: #32;
    s1 --> s3: prüfen
    s2 --> s1: time-out#58;#32;5s#59;#32;#35;1
    s4 --> s5: #100;irection LR
    s4 --> s6: #95;x#95;
`
	if got := table.Mermaid(); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestDiagramKeepsApartValuesThatPrintTheSame(t *testing.T) {
	table := lifecycle.MustDeclare[any]("twins", level(1), []lifecycle.Transition[any, vague]{
		{From: []any{level(1)}, On: 0, To: 1}, {From: []any{level(1)}, On: 1, To: 1},
	})
	got := table.Mermaid()
	if strings.Count(got, "s1 --> s2: ") != 2 || !strings.Contains(got, "0x0") || !strings.Contains(got, "0x1") {
		t.Errorf("want two states with two different arrows:\n%s", got)
	}
}
