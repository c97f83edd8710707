package e2e_test

import (
	"testing"

	"github.com/anishathalye/porcupine"
)

// Test the checker of the campaigns: histories of one driver, with the operations in
// order, and whether the dispatcher may produce them.
func TestTheDriverModelAcceptsOnlyValidHistories(t *testing.T) {
	submit := func(id string) deed { return deed{what: "submit", known: true, id: id} }
	read := func(state string, attempts int) deed {
		return deed{what: "read", known: true, found: true, state: state, attempts: attempts}
	}
	gone := deed{what: "read", known: true}
	deleted := deed{what: "read", known: true, late: true}
	kill := deed{what: "kill", known: true}
	maybe := func(d deed) deed { d.known = false; return d }
	restored := deed{what: "restore", known: true}
	kept := deed{what: "restore", known: true, kept: true}
	for name, c := range map[string]struct {
		deeds []deed
		want  bool
	}{
		"a life":                        {[]deed{gone, submit("a"), read("QUEUED", 0), read("RUNNING", 1), read("RETRYING", 1), read("FINISHED", 2)}, true},
		"one key, one driver":           {[]deed{submit("a"), submit("a")}, true},
		"one key, two drivers":          {[]deed{submit("a"), submit("b")}, false},
		"acknowledged and lost":         {[]deed{submit("a"), gone}, false},
		"deleted long after its end":    {[]deed{submit("a"), read("FINISHED", 1), deleted, deleted}, true},
		"deleted, and yet there":        {[]deed{submit("a"), deleted, read("FINISHED", 1)}, false},
		"unknown and not done":          {[]deed{maybe(submit("")), gone}, true},
		"unknown and done":              {[]deed{maybe(submit("")), read("RUNNING", 1)}, true},
		"unknown, done and lost":        {[]deed{maybe(submit("")), read("RUNNING", 1), gone}, false},
		"it goes back":                  {[]deed{submit("a"), read("RUNNING", 1), read("LAUNCHING", 1)}, false},
		"an attempt is forgotten":       {[]deed{submit("a"), read("RUNNING", 2), read("RUNNING", 1)}, false},
		"it runs after its end":         {[]deed{submit("a"), read("FINISHED", 1), read("RUNNING", 2)}, false},
		"it ends in two ways":           {[]deed{submit("a"), read("FINISHED", 1), read("FAILED", 1)}, false},
		"killed":                        {[]deed{submit("a"), kill, read("KILLING", 1), read("KILLED", 1)}, true},
		"a kill is forgotten":           {[]deed{submit("a"), kill, read("RUNNING", 1)}, false},
		"a kill whose answer was lost":  {[]deed{submit("a"), maybe(kill), read("RUNNING", 1), read("KILLED", 1)}, true},
		"a kill of what had ended":      {[]deed{submit("a"), read("FINISHED", 1), kill}, false},
		"restored to an earlier state":  {[]deed{submit("a"), read("FINISHED", 1), kept, read("RUNNING", 1)}, true},
		"restored without it":           {[]deed{submit("a"), restored, gone}, true},
		"restored, and yet without it":  {[]deed{submit("a"), kept, gone}, false},
		"a restore that was not, maybe": {[]deed{submit("a"), read("FINISHED", 1), maybe(restored), read("FINISHED", 1)}, true},
	} {
		t.Run(name, func(t *testing.T) {
			var ops []porcupine.Operation
			for i, d := range c.deeds {
				op := porcupine.Operation{ClientId: i, Input: d, Call: int64(2 * i), Return: int64(2*i + 1)}
				if !d.known {
					op.Return = never
				}
				ops = append(ops, op)
			}
			if got := porcupine.CheckOperations(driverModel.ToModel(), ops); got != c.want {
				t.Errorf("allowed: %t", got)
			}
		})
	}
}
