package typed

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/schema"
)

// This file implements idempotency keys. A client session only recognizes the retries of one call on one node. A key
// also recognizes a command that its caller sends again later, or through another node.
//
// Whether a keyed command is executed depends only on whether its key is in the table or has a digest, on the number
// of digests, and on its KeyMark. So all nodes must evict keys at the same entry, which is why the limits travel in
// the log, and why retention is measured in log time.
// Keys are always evicted oldest first; hasKeysSince relies on that. The response and the command that are kept
// with a key never decide whether anything is executed, so nodes and releases may differ in those.

// Key is a caller's idempotency key, as an entry carries it. It includes the proposing node's limits, so that all nodes
// apply the same ones.
type Key struct {
	Text            string `json:"text"`    // the key as the caller has chosen it
	CommandChecksum uint64 `json:"command"` // the checksum of the command's JSON
	TypeHash        string `json:"shape"`   // the command's type hash; "shape" is an older term
	KeyLimits
}

// KeyLimits say when idempotency keys are evicted.
type KeyLimits struct {
	RetentionMs int64 `json:"retention"` // in log time, from the key's first use
	MaxKeys     int   `json:"max"`       // beyond this number, only digests of the oldest keys stay
}

// KeyBudget returns the number of digests at which callers' new keys are refused. Each 1,000 of maxKeys allow one key a second
// for a day. Changing it would change how stored entries replay.
func KeyBudget(maxKeys int) int { return min(max(maxKeys, 100_000), 20_000_000) * 86_400 / 1000 }

// isGenerated reports whether a key is always sent with its first KeyMark. That keeps it from being executed twice, so it needs no digest.
func isGenerated(key string) bool { return strings.HasSuffix(key, httpwire.GeneratedKeySuffix) }

// withKey returns the response to a command that has an idempotency key. It calls execute only if the key is new, and
// then records the key with the response. The caller holds mu.
func (m *Machine) withKey(c *logEntry, execute func() Response) Response {
	m.expireKeys(m.TimeMs - c.key.RetentionMs)
	if used := m.findKey(c.key.Text); used != nil {
		return m.respondToUsedKey(used, c)
	}
	if !c.Digests { // a member ignores the digests, so all must
		m.digestTable = digestTable{}
	}
	m.expireDigests(m.TimeMs - c.key.RetentionMs)
	switch found, same := m.findDigest(c.key); {
	case same:
		return Response{LostReason: "the results for later keys have displaced it"}
	case found: // the command differs, or an upgrade has changed its JSON
		return Response{KeyUnverified: true, LostReason: "the key was used for another command, or before an upgrade changed this one"}
	}
	// The key is not in the table, but an earlier attempt may have added it before an eviction or a restore. This must
	// be checked here, because an attempt can be delayed for any time after a check by the sender.
	if c.keyMark != nil && !m.hasKeysSince(*c.keyMark) {
		return Response{KeyForgotten: true}
	}
	if m.isDisabled(c.Command) { // only now is it certain that no earlier attempt was executed
		return kindDisabled
	}
	if m.digestCount >= KeyBudget(c.key.MaxKeys) && !isGenerated(c.key.Text) {
		return Response{TooManyKeys: true, KeyForgotten: true}
	}
	if m.usesFormat2.Load() {
		m.KeyMark.KeyCount++
	}
	resp := execute()
	m.addKey(&usedKey{
		Text: c.key.Text, CommandChecksum: c.key.CommandChecksum, TypeHash: c.key.TypeHash, TimeMs: m.TimeMs,
		CachedResponse: new(m.toCached(resp)), Body: c.body,
	})
	for len(m.Keys) > c.key.MaxKeys {
		switch oldest := m.Keys[0]; {
		case isGenerated(oldest.Text):
		case c.Digests:
			m.addDigest(oldest, c.key.RetentionMs)
		default:
			m.recordDroppedKey(c.key, m.TimeMs-oldest.TimeMs)
		}
		m.evictOldestKey()
	}
	m.evictOverBudget()
	return resp
}

// respondToUsedKey returns the response to a command whose key is in the table: the cached response if c repeats the
// key's command, and otherwise the reason why there is none. It executes nothing, so releases need not agree on the
// response.
func (m *Machine) respondToUsedKey(used *usedKey, c *logEntry) Response {
	switch same, known := m.isSameCommand(used, c); {
	case !known:
		const reason = "the key was used before an upgrade, for a command that can no longer be compared with this one"
		return Response{KeyUnverified: true, LostReason: reason}
	case !same && used.TypeHash != c.key.TypeHash:
		return Response{KeyReused: true, LostReason: "before an upgrade of the program"}
	case !same:
		return Response{KeyReused: true}
	case used.CachedResponse == nil:
		return Response{LostReason: "the results for later keys have displaced it, or " + resultExpired}
	}
	return m.fromCached(*used.CachedResponse)
}

// isSameCommand reports whether c repeats the command that a key was first used for. If that cannot be determined,
// known is false. Checksums suffice while both commands have the same types. After an upgrade, the same command may
// have different JSON, so the stored one is converted and then compared.
func (m *Machine) isSameCommand(used *usedKey, c *logEntry) (same, known bool) {
	switch {
	case used.TypeHash != c.key.TypeHash && used.Body != nil && schema.IsID(used.TypeHash):
		// A conversion may give equal JSON another meaning, so the checksums only count if the stored command is unreadable.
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
	case m.Commands.isOwnType(used.TypeHash) && m.Commands.isOwnType(c.key.TypeHash): // only the version has changed, not the types
		return false, true
	}
	// There is no command to compare with. Unless it was evicted, the key is from a release up to 0.5.0, which kept no
	// commands and promised to treat this case as a repetition.
	return true, !used.BodyEvicted
}

// commandOfKey decodes the command that a key was first used for, and converts it to this release's types.
func (m *Machine) commandOfKey(used *usedKey) (any, error) {
	raw := rawEntry{EntryHead: EntryHead{TypeHash: used.TypeHash}}
	// The body is a list of members that starts with a comma, so it needs a first member and braces to be an object.
	if used.Body == nil || json.Unmarshal(slices.Concat([]byte(`{"writer":""`), used.Body, []byte("}")), &raw) != nil {
		return nil, errNotACommand
	}
	return m.Commands.read(raw.Command, raw.notes())
}

// equalsStored compares command with the one that a key was first used for, by encoding both in this release's types.
// known is false if either cannot be encoded, or the stored one cannot be read.
func (m *Machine) equalsStored(used *usedKey, command any) (same, known bool) {
	first, err := m.commandOfKey(used)
	if err != nil {
		return false, false
	}
	a, errA := m.Commands.canonical(first)
	b, errB := m.Commands.canonical(command)
	return bytes.Equal(a, b), errA == nil && errB == nil
}

// KeyMark is a point in the history of a cluster's idempotency keys. An evicted key looks just like a new one. So a
// client takes a mark before it first sends a key, and sends it with every attempt. If the machine still has all keys
// that were added since the mark, an unknown key must be new. Only data format 2 has key marks.
type KeyMark struct {
	// Generation changes with each restore or recovery, because those can lose the newest keys.
	Generation uint64 `json:"era"`
	// KeyCount is the number of keys that have been added in data format 2, including evicted ones.
	KeyCount uint64 `json:"added"`
}

// OtherClusterKeyMark stands for a mark that another cluster has issued. No cluster reaches its KeyCount, so a key with
// this mark is never taken for a new one.
var OtherClusterKeyMark = KeyMark{KeyCount: math.MaxUint64}

// keyMarkSeparator precedes the mark in the key of a batch. It is not valid UTF-8, so no key contains it.
const keyMarkSeparator = "\xff"

// AppendTo returns key with the mark appended, which is the form that a batch stores.
func (k KeyMark) AppendTo(key string) string {
	return string(binary.AppendUvarint(binary.AppendUvarint([]byte(key+keyMarkSeparator), k.Generation), k.KeyCount))
}

// cutKeyMark is the inverse of KeyMark.AppendTo. mark is nil if the key has none.
func cutKeyMark(stored string) (key string, mark *KeyMark) {
	key, rest, marked := strings.Cut(stored, keyMarkSeparator)
	if !marked {
		return key, nil
	}
	f := fieldReader{rest: []byte(rest)}
	return key, &KeyMark{Generation: f.uvarint(), KeyCount: f.uvarint()}
}

// hasKeysSince reports whether the table still has every key that was added after mark. Keys are evicted oldest first,
// so the table always holds the latest len(b.Keys) of them.
func (b *bookkeeping) hasKeysSince(mark KeyMark) bool {
	sameHistory := mark.Generation == b.KeyMark.Generation && mark.KeyCount <= b.KeyMark.KeyCount
	return sameHistory && b.KeyMark.KeyCount-mark.KeyCount <= uint64(len(b.Keys))
}

// LatestKeyMark returns the mark of the state that this node has applied, and false in data format 1. It never waits
// for the state.
func (m *Machine) LatestKeyMark() (KeyMark, bool) {
	return *m.latestKeyMark.Load(), m.usesFormat2.Load()
}

// warnInterval is the minimum time between two warnings about dropped keys.
const warnInterval = time.Minute

// recordDroppedKey counts a key that is evicted at the age ageMs, before its retention has ended, and logs a
// rate-limited warning. k has the limits that caused the eviction.
func (m *Machine) recordDroppedKey(k *Key, ageMs int64) {
	m.Stats.DroppedKeys.Add(1)
	if time.Since(m.Stats.lastWarning) < warnInterval {
		return
	}
	m.Stats.lastWarning = time.Now()
	m.cfg.Logger.Warn("raftstore: idempotency keys are being dropped before their retention ends, so a late retry is executed again; "+
		"that ends once all members are up and none runs release 0.9.0; until then, raise Config.MaxKeys",
		"age", time.Duration(ageMs)*time.Millisecond, "key_retention", time.Duration(k.RetentionMs)*time.Millisecond, "max_keys", k.MaxKeys)
}
