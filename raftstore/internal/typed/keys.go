package typed

import (
	"reflect"

	"github.com/cespare/xxhash/v2"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// maxKeyedBytes limits the answers that are kept for keys. Beyond it, the oldest are dropped, but not their keys:
// error texts may differ between nodes, so their size must not decide what is executed.
const maxKeyedBytes = 64 << 20

// Key is a caller's idempotency key. The limits travel with it, so that all nodes apply the same ones.
type Key struct {
	Text        string `json:"text"`
	Command     uint64 `json:"command"` // its checksum
	Shape       string `json:"shape"`   // of the command; checksums of different shapes cannot be compared
	RetentionMs int64  `json:"retention"`
	MaxKeys     int    `json:"max"`
}

var keyCodec = roundtrip.NewCodec(reflect.TypeFor[Key](), 0)

// EncodeEntry returns the entry for a command with this key.
func (k Key) EncodeEntry(h EntryHead, notes roundtrip.Notes, command []byte) []byte {
	k.Command = xxhash.Sum64(command)
	key, _ := keyCodec.EncodeMessage(&k) // can't fail: valid strings and numbers
	b := make([]byte, 0, len(envelopePrefix)+len(key)+entryOverhead+len(command)+16)
	b = append(append(b, envelopePrefix+`"key":`...), key...)
	b = appendEntry(append(b, `,"entry":`...), h, notes, command)
	return append(b, '}')
}

// usedKey is a key whose command was executed.
type usedKey struct {
	Text    string  `json:"text"`
	Command uint64  `json:"command"`
	Shape   string  `json:"shape"`
	TimeMs  int64   `json:"time"`
	Answer  *Answer `json:"answer"` // nil once it is dropped
}

// keyTable remembers the keys.
type keyTable struct {
	Keys []*usedKey `json:"keys,omitempty"` // oldest first

	byText  map[string]*usedKey // nil until it is needed
	bytes   int                 // of the answers
	dropped int                 // this many of the oldest keys are known to have no answer
}

// withKey returns the answer for a key, and calls execute if the key is new.
func (t *keyTable) withKey(k *Key, nowMs int64, execute func() Answer) Answer {
	if t.byText == nil {
		t.byText = make(map[string]*usedKey, len(t.Keys))
		for _, used := range t.Keys {
			t.index(used)
		}
	}
	for len(t.Keys) > 0 && nowMs-t.Keys[0].TimeMs > k.RetentionMs {
		t.forgetOldest()
	}
	switch used := t.byText[k.Text]; {
	case used == nil:
	case used.Shape == k.Shape && used.Command != k.Command:
		return Answer{Reused: true}
	case used.Answer == nil:
		return Answer{Lost: "the results for later keys have displaced it"}
	default:
		return *used.Answer
	}
	answer := execute()
	used := &usedKey{k.Text, k.Command, k.Shape, nowMs, &answer}
	t.Keys = append(t.Keys, used)
	t.index(used)
	for len(t.Keys) > k.MaxKeys {
		t.forgetOldest()
	}
	for ; t.bytes > maxKeyedBytes; t.dropped++ {
		t.bytes -= t.Keys[t.dropped].Answer.size()
		t.Keys[t.dropped].Answer = nil
	}
	return answer
}

func (t *keyTable) index(used *usedKey) {
	t.byText[used.Text] = used
	t.bytes += used.Answer.size()
}

func (t *keyTable) forgetOldest() {
	delete(t.byText, t.Keys[0].Text)
	t.bytes -= t.Keys[0].Answer.size()
	t.Keys[0] = nil
	t.Keys, t.dropped = t.Keys[1:], max(0, t.dropped-1)
}

func (a *Answer) size() int {
	if a == nil {
		return 0
	}
	n := len(a.Result) + len(a.Lost)
	if a.Error != nil {
		n += len(*a.Error)
	}
	for _, cause := range a.Causes {
		n += len(cause)
	}
	return n
}
