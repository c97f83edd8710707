package typed

import (
	"errors"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// Draft is an encoded command that has no envelope yet.
type Draft struct {
	batched
	format1 *format1Draft
}

type format1Draft struct {
	notes roundtrip.Notes
	size  int // of the whole entry, if its numbers are short
}

// Size returns the bytes that count towards raftstore.Config.MaxCommandBytes.
func (d *Draft) Size() int {
	if d.format1 != nil {
		return d.format1.size
	}
	return d.size()
}

// Encode fills a draft with a command, and fails if that would lose something. The key may be empty.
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

// isTooDeep reports whether a command is nested too deeply to be read inside its JSON envelope.
func isTooDeep(command []byte, hasKey bool) bool {
	if hasKey {
		return roundtrip.ExceedsDepth(command, roundtrip.MaxDepth-2)
	}
	return roundtrip.ExceedsDepth(command, roundtrip.MaxDepth-1)
}

// PrepareFormat1 adds what EncodeFormat1 needs to the draft of a command.
func (m *Machine) PrepareFormat1(d *Draft, command any, writer string, limits KeyLimits) {
	notes := m.Commands.notes(command)
	envelope := encodeAlone(EntryHead{SessionID: writer}, batched{kind: d.kind, key: d.key}, limits, notes)
	d.format1 = &format1Draft{notes: notes, size: len(envelope) + len(d.data)}
}

// EncodeFormat1 returns the entry for one command.
func (d *Draft) EncodeFormat1(h EntryHead, limits KeyLimits) []byte {
	return encodeAlone(h, d.batched, limits, d.format1.notes)
}

// EncodeBatch returns a batch of count commands with consecutive numbers. describe adds the description of their types.
func (m *Machine) EncodeBatch(h EntryHead, limits KeyLimits, describe bool, count int, draft func(i int) *Draft) []byte {
	head := batchHead{EntryHead: h, KeyLimits: limits}
	head.TypeHash = m.types.commands.ID
	if describe {
		head.description = m.types.commands.JSON
	}
	return head.encode(count, func(i int) *batched { return &draft(i).batched })
}
