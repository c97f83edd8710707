package roundtrip

import "testing"

// Each backup asks, while it holds up all commands.
func TestIsEmptyDoesNotWalkThroughTheState(t *testing.T) {
	state := struct{ Records map[int]struct{ N int } }{map[int]struct{ N int }{}}
	if !(Codec{}).IsEmpty(&state) {
		t.Error("an empty map counts as a value")
	}
	for i := range 1000 {
		state.Records[i] = struct{ N int }{i}
	}
	empty := true
	if allocations := testing.AllocsPerRun(1, func() { empty = Codec{}.IsEmpty(&state) }); empty || allocations > 10 {
		t.Errorf("got %v, with %v allocations", empty, allocations)
	}
}
