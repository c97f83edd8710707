package typed

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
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

// Accept returns an error for a command that Apply would fail to read.
func (m *Machine) Accept(data []byte) error {
	if IsBatch(data) {
		if id, _ := SchemaOf(data); string(id) == m.types.commands.ID {
			return nil
		}
	} else if m.described.Load() && isFormat1Command(data) { // Apply asks for a batch
		return nil
	}
	if rest, ok := bytes.CutPrefix(data, []byte(`{"shape":"`)); ok && bytes.HasPrefix(rest, []byte(m.Commands.TypeHash())) {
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

// LacksSchema reports whether Accept cannot judge an entry, because this node has not seen its description.
func (m *Machine) LacksSchema(data []byte) bool {
	id, description := SchemaOf(data)
	return id != nil && len(description) == 0 && string(id) != m.types.commands.ID && m.types.find(string(id)) == nil
}

// NeedsTime reports whether the leader adds the log time to an entry.
func (m *Machine) NeedsTime(data []byte) bool {
	return m.program.LogTime || isEnvelope(data) || (IsBatch(data) && data[1]&flagKeys != 0)
}

// Stamp adds a stamp to an entry. timers says whether all members have them.
func (m *Machine) Stamp(data []byte, timers bool, embeddedVersion uint32) []byte {
	s := stamp{Timers: timers, Init: m.program.Init != nil, EmbeddedVersion: embeddedVersion}
	if m.program.WallTime {
		s.WallMs = m.cfg.WallClock().UnixMilli()
	}
	if m.NeedsTime(data) {
		s.TimeMs = m.cfg.Clock.Now().UnixMilli()
	}
	switch {
	case IsBatch(data):
		s.put(data)
	case len(data) >= len(`{"":0}`) && data[len(data)-1] == '}':
		if len(m.program.Outboxes) > 0 {
			data = withNonce(data)
		}
		data = s.appendTo(data)
	}
	return data
}
