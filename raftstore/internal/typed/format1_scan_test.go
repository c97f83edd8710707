package typed

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// tricky has members that look like those of an entry.
type tricky struct {
	Command *string `json:"command"`
	Data    []byte
	Nested  any
	Time    int64 `json:"time"`
}

func machineFor[C any]() *Machine {
	return newMachine(Config{}, func(*int, C) (int, error) { return 0, nil })
}

// entriesFor returns the entries that a node may write for a command.
func entriesFor(t *testing.T, m *Machine, command any, key string) (all []string) {
	t.Helper()
	notes := m.Commands.notes(command)
	_, data, err := m.Commands.Encode(command)
	if err != nil {
		t.Fatal(err)
	}
	head := EntryHead{SessionID: "W", Sequence: math.MaxUint64, AckedBelow: 7}
	k := Key{Text: key, TypeHash: m.Commands.TypeHash(), KeyLimits: KeyLimits{RetentionMs: 5, MaxKeys: 6}}
	for _, entry := range [][]byte{EncodeEntry(head, notes, data), k.EncodeEntry(head, notes, data)} {
		for _, stamp := range []string{``, `,"time":12`, `,"init":true`, `,"wall":3`, `,"timers":true,"init":true,"wall":9,"time":176671`} {
			all = append(all, string(entry[:len(entry)-1])+stamp+"}")
		}
	}
	return all
}

func TestScanningAndParsingAgree(t *testing.T) {
	text := `,"command":"x","time":5}`
	for _, c := range []struct {
		m       *Machine
		command any
	}{
		{machineFor[tricky](), &tricky{}},
		{machineFor[tricky](), &tricky{Command: &text, Data: []byte{1}, Time: 9}},
		{machineFor[*tricky](), new((*tricky)(nil))},
		{machineFor[int](), new(5)},
		{machineFor[bool](), new(true)},
		{machineFor[string](), &text},
		{machineFor[time.Time](), new(time.Unix(1, 2).UTC())},
	} {
		for _, entry := range entriesFor(t, c.m, c.command, "schlüssel") {
			want, err := c.m.parse([]byte(entry))
			got, ok := c.m.scanEntry([]byte(entry))
			if err != nil || !ok || !reflect.DeepEqual(got, want) {
				t.Errorf("%s\nis scanned as %+v (%v),\nbut parsed as %+v (%v)", entry, got, ok, want, err)
			}
			for end := range len(entry) {
				if _, ok := c.m.scanEntry([]byte(entry[:end])); ok {
					t.Errorf("accepted an entry that is cut off: %s", entry[:end])
				}
			}
		}
	}
}

func TestAKeyWithEscapesIsParsed(t *testing.T) {
	m := machineFor[int]()
	for _, key := range []string{`a"b`, `a\`, "<\n>"} {
		entries := entriesFor(t, m, new(1), key)
		c, err := m.decode([]byte(entries[len(entries)-1]))
		assert.ErrorIs(t, fmt.Sprintf("decoding the entry with the key %q", key), err, nil)
		assert.Equal(t, "the decoded key", c.key.Text, key)
	}
}

// Earlier releases parse the whole entry, and reject it if that exceeds JSON's limit on nesting.
func TestACommandIsTooDeepIfItsEntryIs(t *testing.T) {
	m := machineFor[any]()
	deepest := strings.Repeat("[", 10_000) + strings.Repeat("]", 10_000)
	entry := EncodeEntry(EntryHead{SessionID: "W"}, roundtrip.Notes{TypeHash: m.Commands.TypeHash()}, []byte(deepest))
	if _, err := m.decode(entry); !errors.Is(err, errNotACommand) {
		t.Errorf("decode returned the error %v, want %v", err, errNotACommand)
	}
}

func TestAnswersAreWhatEncodingJSONWrites(t *testing.T) {
	for _, a := range []Response{
		{Result: []byte(`5`), Index: 7},
		{TypeHash: "ab", Result: []byte(`{"a":1,"result":2,"index":3}`), Index: 7},
		{TypeHash: "ab", Hints: []byte(`["a","b"]`), Result: []byte(`5`), Index: 7},
		{TypeHash: "ab", Result: []byte(`"x"`), LostReason: "why", Index: 7},
		{Result: []byte(`{"a":1,"index":2}`), Index: math.MaxUint64},
		{Result: []byte(`{"a":1,"index":2}`)},
		{Result: []byte(`{"a":1,"lost":"x"}`), Index: 7},
		{Result: []byte(`"x"`), LostReason: "why", Index: 7},
		{Error: new("no"), Causes: []string{"because"}, Index: 7},
		{Expired: true, Index: 7},
		{KeyReused: true, Index: 7},
	} {
		want, _ := json.Marshal(a)
		if got := a.encode(); string(got) != string(want) {
			t.Errorf("encoded %s, want %s", got, want)
		}
		if got, err := DecodeResponse(want); err != nil || !reflect.DeepEqual(got, a) {
			t.Errorf("%s is decoded as %+v, %v", want, got, err)
		}
	}
}
