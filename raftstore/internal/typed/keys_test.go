package typed

import (
	"encoding/json"
	"testing"
)

func TestAKeyOutlivesItsDisplacedResult(t *testing.T) {
	var table keyTable
	large, executed := make([]byte, maxKeyedBytes/2), 0
	use := func(key string) Answer {
		return table.withKey(&Key{Text: key, MaxKeys: 3}, 0, func() Answer { executed++; return Answer{Result: large} })
	}
	for _, key := range []string{"a", "b", "c", "d"} {
		use(key)
	}
	if b, c := use("b"), use("c"); b.Lost == "" || c.Result == nil || executed != 4 {
		t.Errorf("b is lost: %q, c is lost: %q, %d executions; want only b to be lost, and 4", b.Lost, c.Lost, executed)
	}
}

func TestASnapshotWithKeysIsUnreadableForAReleaseThatWouldDropThem(t *testing.T) {
	m := newMachine(Config{}, func(*int, int) (int, error) { return 0, nil })
	entry := []byte(`{"writer":"w","number":1,"command":0}`)
	keyed := Key{Text: "k", MaxKeys: 1}.EncodeEntry(EntryHead{Writer: "w", Number: 2}, m.Commands.Notes(new(0)), []byte("0"))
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
