package roundtrip

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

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
	allocations := testing.AllocsPerRun(1, func() { empty = Codec{}.IsEmpty(&state) })
	assert.Equal(t, "whether a state with records is empty", empty, false)
	if allocations > 10 {
		t.Errorf("the number of allocations: got %v, want at most 10", allocations)
	}
}
