package typed

import (
	"reflect"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestEntriesAreSummarizedByTheirPurpose(t *testing.T) {
	const command = `{"writer":"w","number":7,"command":5}`
	for entry, want := range map[string]CommandSummary{
		command:         {Type: "command", Request: "w/7", Command: []byte("5")},
		FireTimersEntry: {Type: "timers"},
		envelopePrefix + `"fire":true,"time":1,"wall":2}`:              {Type: "timers", LogTime: timeOfStamp(1), WallTime: timeOfStamp(2)},
		envelopePrefix + `"kinds":["a"]}`:                              {Type: "kinds", Kinds: []string{"a"}},
		string(WrapEmbedded([]byte("x"))):                              {Type: "backend", Data: []byte("x")},
		envelopePrefix + `"key":{"text":"k"},"entry":` + command + "}": {Type: "command", Request: "w/7", Key: "k", Command: []byte("5")},
		"not JSON":                    {Type: "command", Data: []byte("not JSON")},
		`{"set":1}`:                   {Type: "command", Data: []byte(`{"set":1}`)},
		`{"writer":"w","number":"x"}`: {Type: "command", Data: []byte(`{"writer":"w","number":"x"}`)},
	} {
		if got := Summarize([]byte(entry)); !reflect.DeepEqual(got, []CommandSummary{want}) {
			t.Errorf("%s: got %+v, want %+v", entry, got, want)
		}
	}
}

func TestTheCommandOfAnEntryIsExtractedOrDescribed(t *testing.T) {
	for entry, want := range map[string]string{
		`{"command":5}`: "5",
		envelopePrefix + `"entry":{"command":5}}`: "5",
		string(WrapEmbedded([]byte("x"))):         "for a task",
		FireTimersEntry:                           "of a timer",
	} {
		assert.Equal(t, "the command in "+entry, string(ExtractCommand([]byte(entry))), want)
	}
}

func TestTheSnapshotOfAnotherMachineHasNoStateToExtract(t *testing.T) {
	for _, snapshot := range []string{"not JSON", `{"value":1}`, `{"writers":{}}`} {
		_, err := ExtractState([]byte(snapshot))
		assert.ErrorContains(t, err, "not written by a program that uses raftstore.Replicate")
	}
}
