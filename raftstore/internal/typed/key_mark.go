package typed

import (
	"encoding/binary"
	"math"
	"strings"
)

// KeyMark is a point in the history of a cluster's keys. A client takes one before it first sends a key, and sends it with
// every attempt. The machine can then tell a new key from one that it may have forgotten. Only data format 2 has marks.
type KeyMark struct {
	Generation uint64 `json:"era"`   // changes with each restore or recovery, because those lose keys
	KeyCount   uint64 `json:"added"` // how many keys have been used
}

// OtherClusterKeyMark stands for a mark of another cluster, after which any key may have been forgotten.
var OtherClusterKeyMark = KeyMark{KeyCount: math.MaxUint64}

// markSeparator is not valid UTF-8, so no key contains it.
const markSeparator = "\xff"

// AppendTo returns a key with this mark, as a batch stores it.
func (k KeyMark) AppendTo(key string) string {
	return string(binary.AppendUvarint(binary.AppendUvarint([]byte(key+markSeparator), k.Generation), k.KeyCount))
}

// cutMark is the inverse of AppendTo. The mark is nil if there is none.
func cutMark(stored string) (key string, mark *KeyMark) {
	key, rest, marked := strings.Cut(stored, markSeparator)
	if !marked {
		return key, nil
	}
	f := fields{rest: []byte(rest)}
	return key, &KeyMark{Generation: f.number(), KeyCount: f.number()}
}

// hasKeysSince reports whether all keys that were used after a mark are still known. The oldest are forgotten first.
func (b *bookkeeping) hasKeysSince(mark KeyMark) bool {
	return mark.Generation == b.KeyMark.Generation && mark.KeyCount <= b.KeyMark.KeyCount && b.KeyMark.KeyCount-mark.KeyCount <= uint64(len(b.Keys))
}

// LatestKeyMark returns false in data format 1. It never waits for the state.
func (m *Machine) LatestKeyMark() (KeyMark, bool) { return *m.latestMark.Load(), m.described.Load() }

func (m *Machine) publishMark() {
	if last := m.latestMark.Load(); last == nil || *last != m.KeyMark {
		m.latestMark.Store(new(m.KeyMark))
	}
}
