package typed

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

type topical struct{}

func (*topical) WatchTopics() []string { return nil }

func TestTopicsMayComeFromAnyTypeOfTheProgram(t *testing.T) {
	plain, watchable := reflect.TypeFor[int](), reflect.TypeFor[topical]()
	for name, p := range map[string]Program{
		"nowhere":            {Command: plain, Result: plain, Kinds: []*Kind{{Args: plain, Result: plain}}},
		"the command":        {Command: watchable, Result: plain},
		"the result":         {Command: plain, Result: watchable},
		"a pointer":          {Command: plain, Result: reflect.PointerTo(watchable)},
		"a kind's arguments": {Command: plain, Result: plain, Kinds: []*Kind{{Args: watchable, Result: plain}}},
		"a kind's result":    {Command: plain, Result: plain, Kinds: []*Kind{{Args: plain, Result: watchable}}},
	} {
		assert.Equal(t, "whether there are topics from "+name, p.HasTopics(), name != "nowhere")
	}
}

type writeOnlyKey struct{ N int }

func (writeOnlyKey) MarshalText() ([]byte, error) { return nil, nil }

func TestAMapKeyMustBeReadableAgain(t *testing.T) {
	assert.Equal(t, "whether a key with only MarshalText is valid", isJSONKey(reflect.TypeFor[writeOnlyKey]()), false)
	assert.Equal(t, "whether a key with both methods is valid", isJSONKey(reflect.TypeFor[time.Time]()), true)
}

func TestAConversionForKindsMustFitEachOfThem(t *testing.T) {
	number, text := reflect.TypeFor[int](), reflect.TypeFor[string]()
	flag := reflect.TypeFor[bool]()
	p := Program{Kinds: []*Kind{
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
		conversion := Conversion{To: text, Kinds: c.kinds}
		assert.Contains(t, checkAsWhole(p, conversion, false), c.want)
		assert.Equal(t, fmt.Sprint("whether the type occurs in ", c.kinds), occursInside(p, conversion, nil), c.want == "<nil>")
	}
}
