package typed

import (
	"encoding/json"
	"log/slog"
	"reflect"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

func TestAKeyOutlivesItsDisplacedResult(t *testing.T) {
	m := newMachine(Config{Logger: slog.New(slog.DiscardHandler)}, func(*int, int) (int, error) { return 0, nil })
	large, executed := make([]byte, maxAnswerBytes/2), 0
	use := func(key string) Answer {
		entry := &logEntry{key: &Key{Text: key, KeyLimits: KeyLimits{MaxKeys: 3}}}
		return m.withKey(entry, func() Answer { executed++; return Answer{Result: large} })
	}
	for _, key := range []string{"a", "b", "c", "d"} {
		use(key)
	}
	if b, c := use("b"), use("c"); b.Lost == "" || c.Result == nil || executed != 4 {
		t.Errorf("b is lost: %q, c is lost: %q, %d executions; want only b to be lost, and 4", b.Lost, c.Lost, executed)
	}
}

func TestAKeyWithoutItsCommandIsComparedAsFarAsPossible(t *testing.T) {
	type other struct{ N int }
	shapeAt := func(version uint32, t reflect.Type) string { return roundtrip.NewCodec(t, version).Shape() }
	sameType, otherType := shapeAt(2, reflect.TypeFor[int]()), shapeAt(2, reflect.TypeFor[other]())
	for name, c := range map[string]struct {
		used        usedKey
		same, known bool
	}{
		"only the version is higher":   {usedKey{Shape: sameType}, false, true},
		"the same, if it is displaced": {usedKey{Shape: sameType, Displaced: true}, false, true},
		"0.5.0 had another type":       {usedKey{Shape: otherType}, true, true},
		"displaced, with another type": {usedKey{Shape: otherType, Displaced: true}, true, false},
	} {
		m := newMachine(Config{Version: 5}, func(*int, int) (int, error) { return 0, nil })
		same, known := m.isSameCommand(&c.used, &logEntry{key: &Key{Command: 1, Shape: m.Commands.Shape()}})
		if same != c.same || known != c.known {
			t.Errorf("%s: the same: %v, known: %v; want %v and %v", name, same, known, c.same, c.known)
		}
	}
}

func TestTheOldestCommandsOfKeysAreDisplaced(t *testing.T) {
	var table keyTable
	body := make([]byte, maxBodyBytes/2)
	for _, key := range []string{"a", "b", "c"} {
		table.addKey(&usedKey{Text: key, Body: body})
		table.displace()
	}
	if a, b := table.findKey("a"), table.findKey("b"); !a.Displaced || a.Body != nil || b.Displaced {
		t.Errorf("a is displaced: %v, b: %v; want only a", a.Displaced, b.Displaced)
	}
}

func TestASnapshotWithKeysIsUnreadableForAReleaseThatWouldDropThem(t *testing.T) {
	m := newMachine(Config{}, func(*int, int) (int, error) { return 0, nil })
	entry := []byte(`{"writer":"w","number":1,"command":0}`)
	key := Key{Text: "k", KeyLimits: KeyLimits{MaxKeys: 1}}
	keyed := key.EncodeEntry(EntryHead{Writer: "w", Number: 2}, roundtrip.Notes{Shape: m.Commands.Shape()}, []byte("0"))
	for i, data := range [][]byte{entry, keyed} {
		m.Apply(uint64(i+1), data)
		stored, _ := m.Snapshot()
		var released struct {
			Lost uint64 `json:"lost"`
		}
		if err := json.Unmarshal(stored, &released); (err != nil) != isEnvelope(data) {
			t.Errorf("after %s, 0.4.0 reads the snapshot with the error %v, want one only after a key", data, err)
		}
	}
}

func TestAKeyWhoseCommandWasDisplacedStillTellsCommandsApart(t *testing.T) {
	m := withKinds[struct{}](intKind("a"))
	used := &usedKey{Command: 1, Shape: m.Commands.Shape(), Displaced: true, Answer: &Answer{}}
	if a := m.repeat(used, &logEntry{key: &Key{Command: 2, Shape: used.Shape}}); !a.Reused {
		t.Errorf("got %+v, want the answer that the key belongs to another command", a)
	}
}
