package raftstore

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

type topical struct{}

func (*topical) WatchTopics() []string { return nil }

func TestTopicsMayComeFromAnyTypeOfTheProgram(t *testing.T) {
	plain, watchable := reflect.TypeFor[int](), reflect.TypeFor[topical]()
	for name, p := range map[string]typed.Program{
		"nowhere":            {Command: plain, Result: plain, Kinds: []*typed.Kind{{Args: plain, Result: plain}}},
		"the command":        {Command: watchable, Result: plain},
		"the result":         {Command: plain, Result: watchable},
		"a pointer":          {Command: plain, Result: reflect.PointerTo(watchable)},
		"a kind's arguments": {Command: plain, Result: plain, Kinds: []*typed.Kind{{Args: watchable, Result: plain}}},
		"a kind's result":    {Command: plain, Result: plain, Kinds: []*typed.Kind{{Args: plain, Result: watchable}}},
	} {
		assert.Equal(t, "whether there are topics from "+name, hasTopics(p), name != "nowhere")
	}
}

type writeOnlyKey struct{ N int }

func (writeOnlyKey) MarshalText() ([]byte, error) { return nil, nil }

func TestAMapKeyMustBeReadableAgain(t *testing.T) {
	assert.Equal(t, "whether a key with only MarshalText is valid", isJSONKey(reflect.TypeFor[writeOnlyKey]()), false)
	assert.Equal(t, "whether a key with both methods is valid", isJSONKey(reflect.TypeFor[time.Time]()), true)
}

func TestAnOfflineMachineStampsCommandsAndHasAChecksumOfItsState(t *testing.T) {
	program := typed.ProgramOf(func(length *int, text string) (int, error) {
		*length += len(text)
		return *length, nil
	})
	m := newReplicatedMachine(Config{}, program, nil)
	checksum := func() string {
		snapshot, err := m.DeterministicSnapshot()
		assert.NoError(t, err)
		var sum strings.Builder
		assert.NoError(t, errOnly(snapshot.WriteTo(&sum)))
		return sum.String()
	}
	before := checksum()
	// Entries without a term come from tests, and must not pass for the notice of an offset.
	response := m.Apply(Entry{Index: 1, Data: m.Stamp([]byte(`{"writer":"w","number":1,"command":"abc"}`), 0)})
	assert.Contains(t, string(response), `"result":3`)
	assert.Equal(t, "whether the checksum has changed", checksum() != before, true)
}

func TestAConversionForKindsMustFitEachOfThem(t *testing.T) {
	number, text := reflect.TypeFor[int](), reflect.TypeFor[string]()
	flag := reflect.TypeFor[bool]()
	p := typed.Program{Kinds: []*typed.Kind{
		{Name: "takes", Args: text, Result: number}, {Name: "returns", Args: number, Result: text}, {Name: "other", Args: flag, Result: flag},
	}}
	for _, c := range []struct {
		kinds []string
		want  string // in the error
	}{
		{[]string{"takes", "returns"}, "<nil>"},
		{[]string{"takes", "other"}, `is for the kind "other"`},
		{[]string{}, "name those that it is for"},
	} {
		conversion := typed.Conversion{To: text, Kinds: c.kinds}
		assert.Contains(t, checkAsWhole(p, conversion, false), c.want)
		assert.Equal(t, fmt.Sprint("whether the type occurs in ", c.kinds), occursInside(p, conversion, nil), c.want == "<nil>")
	}
}

func TestAProgramWithKindsMustReturnAny(t *testing.T) {
	assert.ErrorContains(t, findKinds(&typed.Program{Result: reflect.TypeFor[int]()}), "must have the result type any")
}
