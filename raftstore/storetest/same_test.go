package storetest

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestSnapshotsAreTheSameIfOnlyNotesOrEmptyCollectionsDiffer(t *testing.T) {
	replicated := func(value, notes string) string {
		return `{"shape":"s","value":` + value + `,"notes":{"shape":"` + notes + `"}}`
	}
	for _, c := range []struct {
		a, b string
		want bool
	}{
		{replicated(`{"A":[[],{}]}`, "old"), replicated(`{"A":[null,null]}`, "new"), true},
		{replicated(`[1]`, ""), replicated(`[2]`, ""), false},
		{replicated(`9007199254740993`, ""), replicated(`9007199254740992`, ""), false},
		{replicated(`1,"embedded":"a"`, ""), replicated(`1,"embedded":"b"`, ""), false},
		{replicated(`a`, ""), replicated(`b`, ""), false},
		{`{"shape":1}`, `{"shape":2}`, false}, // the rest are from other machines
		{`{"n":1,"notes":{"shape":1}}`, `{"n":2,"notes":{"shape":1}}`, false},
	} {
		same, _ := compareSnapshots([]byte(c.a), []byte(c.b))
		assert.Equal(t, c.a+" and "+c.b, same, c.want)
	}
}
