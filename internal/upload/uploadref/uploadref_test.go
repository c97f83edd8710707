package uploadref

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestAnyNameSurvivesInAList(t *testing.T) {
	want := Ref{strings.Repeat("0", 64), "a, b#c%é.zip", "env"}
	if got, err := ParseLists("http://host/x, " + want.String()); err != nil || len(got) != 1 || got[0] != want {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
}

func TestMalformedReferencesAreRefused(t *testing.T) {
	for _, tail := range []string{"", "/", "/.", "/..", "/a/b", "/a%2Fb", "/%", "0/a"} {
		if got, err := Parse(Prefix + strings.Repeat("0", 64) + tail); err == nil {
			t.Errorf("%q: got %v, want an error", tail, got)
		}
	}
}

func TestAReferenceNeedsItsPrefixAndAHexadecimalHash(t *testing.T) {
	for _, s := range []string{
		strings.Repeat("0", 64) + "/a", Prefix + strings.Repeat("A", 64) + "/a", Prefix + strings.Repeat(".", 64) + "/a",
	} {
		_, err := Parse(s)
		assert.ErrorContains(t, err, "does not refer to an uploaded file")
	}
}

func TestAnAliasThatCannotBeUnescapedIsUsedAsWritten(t *testing.T) {
	assert.Equal(t, "name", Ref{Name: "a", Alias: "100%"}.NameOrAlias(), "100%")
}
