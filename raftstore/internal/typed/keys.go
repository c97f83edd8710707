package typed

import (
	"bytes"
	"encoding/json"
	"slices"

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
