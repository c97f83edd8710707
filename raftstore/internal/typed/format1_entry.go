package typed

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"strconv"

	"github.com/cespare/xxhash/v2"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

const commandMember = `,"command":`

func encodeAlone(h EntryHead, c batched, limits KeyLimits, notes roundtrip.Notes) []byte {
	command := joinKind(c.kind, c.data)
	if c.key != "" {
		return Key{Text: c.key, TypeHash: notes.TypeHash, KeyLimits: limits}.EncodeEntry(h, notes, command)
	}
	return EncodeEntry(h, notes, command)
}

// appendTo adds the stamp to the JSON object of an entry.
func (s stamp) appendTo(data []byte) []byte {
	if data = data[:len(data)-1]; s.Timers {
		data = append(data, `,"timers":true`...)
	}
	if s.Init {
		data = append(data, `,"init":true`...)
	}
	if bytes.HasPrefix(data, []byte(embeddedPrefix)) {
		data = strconv.AppendUint(append(data, `,"commandSet":`...), uint64(s.EmbeddedVersion), 10)
	}
	if s.WallMs != 0 {
		data = strconv.AppendInt(append(data, `,"wall":`...), s.WallMs, 10)
	}
	if s.TimeMs != 0 {
		data = strconv.AppendInt(append(data, `,"time":`...), s.TimeMs, 10)
	}
	return append(data, '}')
}

// rawEntry is an entry whose command may have been encoded from another release's type.
type rawEntry struct {
	EntryHead
	Command json.RawMessage `json:"command"`
	Zero    []string        `json:"zero"`
	Set     []string        `json:"set"`
	Binary  []string        `json:"binary"`
}

func (e *rawEntry) notes() roundtrip.Notes {
	return roundtrip.Notes{TypeHash: e.TypeHash, Zero: e.Zero, Set: e.Set, Binary: e.Binary}
}

// EncodeEntry appends the parts by hand, because encoding/json would parse the command again.
func EncodeEntry(h EntryHead, notes roundtrip.Notes, command []byte) []byte {
	return appendEntry(make([]byte, 0, entryOverhead+len(command)), h, notes, command)
}

func appendEntry(b []byte, h EntryHead, notes roundtrip.Notes, command []byte) []byte {
	b = append(append(b, `{"shape":"`...), notes.TypeHash...)
	b = append(append(b, `","writer":"`...), h.SessionID...)
	b = strconv.AppendUint(append(b, `","number":`...), h.Sequence, 10)
	b = strconv.AppendUint(append(b, `,"answered":`...), h.AckedBelow, 10)
	b = strconv.AppendUint(append(b, `,"since":`...), h.SinceIndex, 10)
	return append(appendBody(b, notes, command), '}')
}

func appendBody(b []byte, notes roundtrip.Notes, command []byte) []byte {
	b = appendNames(b, `,"zero":`, notes.Zero)
	b = appendNames(b, `,"set":`, notes.Set)
	b = appendNames(b, `,"binary":`, notes.Binary)
	return append(append(b, commandMember...), command...)
}

func appendNames(b []byte, member string, names []string) []byte {
	if len(names) == 0 {
		return b
	}
	list, _ := json.Marshal(names) // can't fail: strings
	return append(append(b, member...), list...)
}

var keyCodec = roundtrip.NewCodec(reflect.TypeFor[Key](), 0)

// EncodeEntry returns the entry for a command with this key.
func (k Key) EncodeEntry(h EntryHead, notes roundtrip.Notes, command []byte) []byte {
	k.CommandChecksum = xxhash.Sum64(command)
	key, _ := keyCodec.EncodeMessage(&k) // can't fail: valid strings and numbers
	b := make([]byte, 0, len(envelopePrefix)+len(key)+entryOverhead+len(command)+16)
	b = append(append(b, envelopePrefix+`"key":`...), key...)
	b = appendEntry(append(b, `,"entry":`...), h, notes, command)
	return append(b, '}')
}

func (m *Machine) parseCommand(data []byte, hasKey bool) (c logEntry, err error) {
	var raw rawEntry
	if json.Unmarshal(data, &raw) != nil || raw.SessionID == "" {
		return c, errNotACommand
	}
	command, err := m.Commands.read(raw.Command, raw.notes())
	switch {
	case errors.Is(err, errs.ErrDataLoss):
		return c, err
	case err != nil:
		return c, errNotACommand
	}
	c = logEntry{EntryHead: raw.EntryHead, Command: command}
	if hasKey {
		c.body = appendBody(nil, raw.notes(), raw.Command)
	}
	return c, nil
}

// isFormat1Command reports whether EncodeFormat1 has written an entry.
func isFormat1Command(data []byte) bool {
	if rest, ok := bytes.CutPrefix(data, []byte(envelopePrefix)); ok {
		return bytes.HasPrefix(rest, []byte(`"key":`))
	}
	return bytes.HasPrefix(data, []byte(`{"shape":"`))
}
