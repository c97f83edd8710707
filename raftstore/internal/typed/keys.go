package typed

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/schema"
)

// Key is a caller's idempotency key. The limits travel with it, so that all nodes apply the same ones.
type Key struct {
	Text            string `json:"text"`
	CommandChecksum uint64 `json:"command"` // its checksum
	TypeHash        string `json:"shape"`   // of the command
	KeyLimits
}

// KeyLimits say when keys are forgotten.
type KeyLimits struct {
	RetentionMs int64 `json:"retention"`
	MaxKeys     int   `json:"max"`
}

// withKey returns the answer for an entry with a key, and calls execute if the key is new.
func (m *Machine) withKey(c *logEntry, execute func() Response) Response {
	m.expireKeys(m.TimeMs - c.key.RetentionMs)
	if used := m.findKey(c.key.Text); used != nil {
		return m.repeat(used, c)
	}
	if c.mark != nil && !m.hasKeysSince(*c.mark) {
		return Response{KeyForgotten: true}
	}
	if m.described.Load() {
		m.KeyMark.KeyCount++
	}
	answer := execute()
	m.addKey(&usedKey{
		Text: c.key.Text, CommandChecksum: c.key.CommandChecksum, TypeHash: c.key.TypeHash, TimeMs: m.TimeMs,
		CachedResponse: new(m.store(answer)), Body: c.body,
	})
	for len(m.Keys) > c.key.MaxKeys {
		m.noteDroppedKey(c.key, m.TimeMs-m.Keys[0].TimeMs)
		m.forgetOldestKey()
	}
	m.displace()
	return answer
}

// repeat answers a command whose key has been used. It executes nothing, so releases need not agree on the answer.
func (m *Machine) repeat(used *usedKey, c *logEntry) Response {
	switch same, known := m.isSameCommand(used, c); {
	case !known:
		return Response{KeyUnverified: true, LostReason: "the key was used before an upgrade, for a command that can no longer be compared with this one"}
	case !same && used.TypeHash != c.key.TypeHash:
		return Response{KeyReused: true, LostReason: "before an upgrade of the program"}
	case !same:
		return Response{KeyReused: true}
	case used.CachedResponse == nil:
		return Response{LostReason: "the results for later keys have displaced it"}
	}
	return m.recall(*used.CachedResponse)
}

// isSameCommand reports whether an entry repeats the command that a key was used for, and whether that can be told.
func (m *Machine) isSameCommand(used *usedKey, c *logEntry) (same, known bool) {
	switch {
	case used.TypeHash != c.key.TypeHash && used.Body != nil && schema.IsID(used.TypeHash): // equal JSON may have had another meaning
		if same, known = m.equalsStored(used, c.Command); known {
			return same, true
		}
		return true, used.CommandChecksum == c.key.CommandChecksum
	case used.CommandChecksum == c.key.CommandChecksum:
		return true, true
	case used.TypeHash == c.key.TypeHash:
		return false, true
	case used.Body != nil:
		return m.equalsStored(used, c.Command)
	case m.Commands.hadShape(used.TypeHash) && m.Commands.hadShape(c.key.TypeHash):
		return false, true
	}
	// Releases up to 0.5.0 kept no commands, and promised to take this for a repetition.
	return true, !used.BodyEvicted
}

// commandOfKey returns the command that a key was used for, in this release's types.
func (m *Machine) commandOfKey(used *usedKey) (any, error) {
	raw := rawEntry{EntryHead: EntryHead{TypeHash: used.TypeHash}}
	if used.Body == nil || json.Unmarshal(slices.Concat([]byte(`{"writer":""`), used.Body, []byte("}")), &raw) != nil {
		return nil, errNotACommand
	}
	command, err := m.Commands.read(raw.Command, raw.notes())
	if err != nil {
		return nil, err
	}
	return command, nil
}

// equalsStored compares a command with that of a key, in this release's types.
func (m *Machine) equalsStored(used *usedKey, command any) (same, known bool) {
	first, err := m.commandOfKey(used)
	if err != nil {
		return false, false
	}
	a, errA := m.Commands.canonical(first)
	b, errB := m.Commands.canonical(command)
	return bytes.Equal(a, b), errA == nil && errB == nil
}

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

// These limit the answers and the commands that are kept for keys. Beyond them, the oldest are dropped, but not their
// keys: error texts may differ between nodes, so their size must not decide what is executed.
const (
	maxAnswerBytes = 64 << 20
	maxBodyBytes   = 32 << 20
)

// usedKey is a key whose command was executed.
type usedKey struct {
	Text            string    `json:"text"`
	CommandChecksum uint64    `json:"command"`
	TypeHash        string    `json:"shape"`
	TimeMs          int64     `json:"time"`
	CachedResponse  *Response `json:"answer"` // nil once it is dropped
	// Body is logEntry.body, with which a release that has other types can compare a command. It is nil if it
	// was Displaced, or if a release up to 0.5.0 has recorded the key.
	Body        []byte `json:"body,omitempty"`
	BodyEvicted bool   `json:"displaced,omitempty"`
}

// keyTable remembers the keys.
type keyTable struct {
	Keys []*usedKey `json:"keys,omitempty"` // oldest first

	byText          map[string]*usedKey // nil until it is needed
	answers, bodies keyBudget
}

// keyBudget accounts for one part of all keys.
type keyBudget struct {
	bytes   int
	dropped int // this many of the oldest keys are known to lack the part
}

func (t *keyTable) findKey(text string) *usedKey {
	t.indexKeys()
	return t.byText[text]
}

func (t *keyTable) indexKeys() {
	if t.byText != nil {
		return
	}
	t.byText = make(map[string]*usedKey, len(t.Keys))
	for _, used := range t.Keys {
		t.indexKey(used)
	}
}

func (t *keyTable) indexKey(used *usedKey) {
	t.byText[used.Text] = used
	t.answers.bytes += used.CachedResponse.size()
	t.bodies.bytes += len(used.Body)
}

func (t *keyTable) addKey(used *usedKey) {
	t.indexKeys()
	t.Keys = append(t.Keys, used)
	t.indexKey(used)
}

// expireKeys forgets the keys that were used before a log time.
func (t *keyTable) expireKeys(beforeMs int64) {
	t.indexKeys()
	for len(t.Keys) > 0 && t.Keys[0].TimeMs < beforeMs {
		t.forgetOldestKey()
	}
}

func (t *keyTable) forgetOldestKey() {
	oldest := t.Keys[0]
	delete(t.byText, oldest.Text)
	t.answers.forget(oldest.CachedResponse.size())
	t.bodies.forget(len(oldest.Body))
	t.Keys[0] = nil
	t.Keys = t.Keys[1:]
}

func (b *keyBudget) forget(bytes int) {
	b.bytes -= bytes
	b.dropped = max(0, b.dropped-1)
}

// displace drops the oldest answers and bodies until the others fit.
func (t *keyTable) displace() {
	for ; t.answers.bytes > maxAnswerBytes; t.answers.dropped++ {
		used := t.Keys[t.answers.dropped]
		t.answers.bytes -= used.CachedResponse.size()
		used.CachedResponse = nil
	}
	for ; t.bodies.bytes > maxBodyBytes; t.bodies.dropped++ {
		if used := t.Keys[t.bodies.dropped]; used.Body != nil {
			t.bodies.bytes -= len(used.Body)
			used.Body, used.BodyEvicted = nil, true
		}
	}
}

// warnEvery is how often a machine warns of dropped keys.
const warnEvery = time.Minute

// noteDroppedKey reports that the limits in k make the machine forget a key of that age.
func (m *Machine) noteDroppedKey(k *Key, ageMs int64) {
	m.Stats.DroppedKeys.Add(1)
	if time.Since(m.Stats.warned) < warnEvery {
		return
	}
	m.Stats.warned = time.Now()
	m.cfg.Logger.Warn("raftstore: idempotency keys are being dropped before their retention ends, so a late retry is executed again; "+
		"raise Config.MaxKeys, or lower Config.KeyRetention to what your clients need",
		"age", time.Duration(ageMs)*time.Millisecond, "key_retention", time.Duration(k.RetentionMs)*time.Millisecond, "max_keys", k.MaxKeys)
}
