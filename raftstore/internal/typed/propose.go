package typed

import (
	"errors"
	"fmt"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// This file covers a command's way into the log. The proposing node encodes it as a Draft, which package sender later
// wraps in a batch. The leader validates the entry with LacksSchema and Accept, and
// completes it with Stamp. Only CountGrowing waits for the state.

// Draft is an encoded command that is not in a batch yet. Each attempt gets a new batch, because the grouping of commands
// may change between attempts.
type Draft struct{ batched }

// Size returns the number of bytes that count toward raftstore.Config.MaxCommandBytes.
func (d *Draft) Size() int { return d.size() }

// Encode fills d with a command and its idempotency key, which may be empty. It fails if the command would not survive
// being encoded and decoded.
func (m *Machine) Encode(d *Draft, command any, key string) (err error) {
	d.key = key
	if d.kind, d.data, err = m.Commands.Encode(command); err != nil {
		return fmt.Errorf("in the command, %w", err)
	}
	if isTooDeep(d.data, key != "") {
		return errors.New("the command is nested too deeply to be read again")
	}
	return nil
}

// isTooDeep reports whether a command is nested too deeply for encoding/json to read it inside a JSON entry. The entry
// adds one level, and the envelope for a key adds another.
func isTooDeep(command []byte, hasKey bool) bool {
	if hasKey {
		return roundtrip.ExceedsDepth(command, roundtrip.MaxDepth-2)
	}
	return roundtrip.ExceedsDepth(command, roundtrip.MaxDepth-1)
}

// EncodeBatch returns a batch of count commands, whose sequence numbers start at h.Sequence. draft returns the command
// at each position. If withSchema is set, the batch includes the schema of this release's commands, and so announces
// it.
func (m *Machine) EncodeBatch(h EntryHead, limits KeyLimits, withSchema bool, count int, draft func(i int) *Draft) []byte {
	head := batchHead{EntryHead: h, KeyLimits: limits}
	head.TypeHash = m.types.commands.ID
	if withSchema {
		head.schemaJSON = m.types.commands.JSON
	}
	return head.encode(count, func(i int) *batched { return &draft(i).batched })
}

// Accept is called by the leader before it appends a forwarded entry. It returns an error if this release cannot read
// the entry's commands, because Apply would then stop the node. An entry that is merely malformed is accepted, since
// Apply skips it. Entries in this release's own types are not decoded.
func (m *Machine) Accept(data []byte) error {
	if id, _ := SchemaOf(data); string(id) == m.types.commands.ID || isFormat1Command(data) { // Apply will not execute the latter
		return nil
	}
	var err error
	if b, ok := parseBatch(data); ok {
		err = m.decodeBatch(&b)
	} else {
		_, err = m.decode(data)
	}
	if errors.Is(err, errs.ErrDataLoss) {
		return fmt.Errorf("the leader cannot read the command: %w", err)
	}
	return nil
}

// LacksSchema reports whether data is a batch whose schema is neither included nor known to this node. Accept cannot
// validate such a batch.
func (m *Machine) LacksSchema(data []byte) bool {
	id, schemaJSON := SchemaOf(data)
	return id != nil && len(schemaJSON) == 0 && string(id) != m.types.commands.ID && m.types.find(string(id)) == nil
}

// CountGrowing returns how many commands of an entry may add to the state. Receipts, the kinds that free memory, repetitions of
// executed commands, and those that evict overdue keys do not. Nor does any entry but a batch, because those come from the library
// itself, or from a backend.
func (m *Machine) CountGrowing(data []byte) (count int) {
	b, ok := parseBatch(data)
	if !ok {
		return 0
	}
	m.mu.Lock() // findKey may build its index
	defer m.mu.Unlock()
	for i, c := range b.commands {
		frees := func(k *Kind) bool { return k.Name == c.kind && (k.FreesMemory || k.Outbox != nil) }
		if !slices.ContainsFunc(m.program.Kinds, frees) && !m.wasExecuted(&b, i) && (c.key == "" || !m.hasOverdueKeys(b.RetentionMs)) {
			count++
		}
	}
	return count
}

// hasOverdueKeys reports whether a key or a digest has outlived its retention by a 24th, which is an hour by default. Only a command
// with a key evicts them, so a cluster that is full of keys must accept one now and then. The caller holds mu.
func (m *Machine) hasOverdueKeys(retentionMs int64) bool {
	beforeMs := m.cfg.Clock.Now().UnixMilli() - retentionMs - retentionMs/24
	return (len(m.Keys) > 0 && m.Keys[0].TimeMs < beforeMs) || (len(m.Digests) > 0 && m.Digests[0].LastMs < beforeMs)
}

// wasExecuted reports whether the session or the key of command i shows it to be a repetition. The caller holds mu.
func (m *Machine) wasExecuted(b *batch, i int) bool {
	if s := m.Sessions[b.SessionID]; s != nil && s.CachedResponses.find(b.Sequence+uint64(i)) != nil {
		return true
	}
	key, _ := cutKeyMark(b.commands[i].key)
	if key == "" {
		return false
	}
	hasDigest, _ := m.findDigest(&Key{Text: key})
	return hasDigest || m.findKey(key) != nil
}

// NeedsTime reports whether the leader must add the log time to an entry. Apart from programs that use the time
// themselves, timers need it to fire, and idempotency keys to expire.
func (m *Machine) NeedsTime(data []byte) bool {
	return m.program.LogTime || isEnvelope(data) || (IsBatch(data) && data[flagsOffset]&flagKeys != 0)
}

// Support says what all members support. Its fields become those of the stamp.
type Support struct {
	Timers, Offsets, Digests bool
	EmbeddedVersion          uint32
}

// Stamp adds the leader's stamp to an entry, and returns the result. It may overwrite data.
func (m *Machine) Stamp(data []byte, all Support) []byte {
	s := stamp{Timers: all.Timers, Offsets: all.Offsets, Digests: all.Digests, EmbeddedVersion: all.EmbeddedVersion}
	s.Init = m.program.Init != nil
	if m.program.WallTime {
		s.WallMs = m.cfg.WallClock().UnixMilli()
	}
	if m.NeedsTime(data) {
		s.TimeMs = m.cfg.Clock.Now().UnixMilli()
	}
	switch {
	case IsBatch(data):
		s.put(data)
	case len(data) >= len(`{"":0}`) && data[len(data)-1] == '}': // it can be a JSON object with a member
		if len(m.program.Outboxes) > 0 {
			data = withNonce(data)
		}
		data = s.appendTo(data)
	}
	return data
}
