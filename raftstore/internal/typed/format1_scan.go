package typed

import (
	"bytes"
	"math"
	"strconv"
	"unicode/utf8"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// Every node reads every entry, and encoding/json would spend most of its time on the members around the command. So
// this file reads those by hand, if they look exactly as this package writes them. Anything else goes to Machine.parse,
// which defines what an entry means.

// scanEntry decodes an entry whose command has this release's type hash. If ok is false, the caller must use
// Machine.parse.
func (m *Machine) scanEntry(data []byte) (c logEntry, ok bool) {
	s := scanner{rest: data}
	c.stamp = s.closing()
	if s.skip(envelopePrefix) {
		c.key = s.key(m.Commands.TypeHash())
		s.expect(`,"entry":`)
		s.closing() // the brace of the inner entry
	}
	s.expect(`{"shape":"`)
	s.expect(m.Commands.TypeHash())
	c.TypeHash = m.Commands.TypeHash()
	c.SessionID = s.text(`","writer":`)
	c.Sequence = s.number(`,"number":`)
	c.AckedBelow = s.number(`,"answered":`)
	c.SinceIndex = s.number(`,"since":`)
	if c.key != nil {
		c.body = bytes.Clone(s.rest)
	}
	s.upTo(commandMember) // the notes, which a reader with the same types does not need
	s.expect(commandMember)
	if s.failed || c.SessionID == "" || roundtrip.ExceedsDepth(data, roundtrip.MaxDepth) {
		return c, false
	}
	c.Command, ok = m.Commands.decodeOwn(s.rest)
	return c, ok
}

// scanner consumes JSON from both ends. Unexpected input sets failed, which stays set, so a caller only needs to check
// it at the end. A parameter called member is all the text before a value, such as `,"since":`.
type scanner struct {
	rest   []byte
	failed bool
}

// skip consumes prefix if the input starts with it, and reports whether it did.
func (s *scanner) skip(prefix string) bool {
	found := len(s.rest) >= len(prefix) && string(s.rest[:len(prefix)]) == prefix
	if found {
		s.rest = s.rest[len(prefix):]
	}
	return found
}

// skipSuffix is like skip, but for the end of the input.
func (s *scanner) skipSuffix(suffix string) bool {
	start := len(s.rest) - len(suffix)
	found := start >= 0 && string(s.rest[start:]) == suffix
	if found {
		s.rest = s.rest[:start]
	}
	return found
}

// expect consumes prefix, or else sets s.failed.
func (s *scanner) expect(prefix string) {
	if !s.skip(prefix) {
		s.failed = true
	}
}

// text reads a member whose value is a string without escapes.
func (s *scanner) text(member string) string {
	s.expect(member)
	s.expect(`"`)
	text, rest, closed := bytes.Cut(s.rest, []byte(`"`))
	if !closed || bytes.IndexByte(text, '\\') >= 0 || !utf8.Valid(text) {
		s.failed = true
	}
	s.rest = rest
	return string(text)
}

// number reads a member whose value is an unsigned integer.
func (s *scanner) number(member string) uint64 {
	s.expect(member)
	end := 0
	for end < len(s.rest) && isDigit(s.rest[end]) {
		end++
	}
	n, err := strconv.ParseUint(string(s.rest[:end]), 10, 64)
	if err != nil {
		s.failed = true
	}
	s.rest = s.rest[end:]
	return n
}

func isDigit(b byte) bool { return '0' <= b && b <= '9' }

// key reads the idempotency key in an envelope, which must be for a command with this type hash.
func (s *scanner) key(typeHash string) *Key {
	text := s.text(`"key":{"text":`)
	checksum := s.number(`,"command":`)
	s.expect(`,"shape":"`)
	s.expect(typeHash)
	retention := s.number(`","retention":`)
	maxKeys := s.number(`,"max":`)
	s.expect("}")
	if retention > math.MaxInt64 || maxKeys > math.MaxInt {
		s.failed = true
	}
	return &Key{
		Text: text, CommandChecksum: checksum, TypeHash: typeHash, KeyLimits: KeyLimits{int64(retention), int(maxKeys)},
	}
}

// upTo consumes and returns the input before member, or nothing if member does not occur. It is used to pass over lists
// of field names. Quotes within those are escaped, so a name cannot be mistaken for member.
func (s *scanner) upTo(member string) (skipped []byte) {
	if i := bytes.Index(s.rest, []byte(member)); i > 0 {
		skipped, s.rest = s.rest[:i], s.rest[i:]
	}
	return skipped
}

// closing consumes the closing brace of an object, and the stamp before it, in the reverse order of stamp.appendTo. No
// JSON value ends like a member of the stamp, so a part of the command cannot be mistaken for one.
func (s *scanner) closing() (found stamp) {
	if !s.skipSuffix("}") {
		s.failed = true
	}
	s.rest, found.TimeMs = cutLastNumber(s.rest, `,"time":`)
	s.rest, found.WallMs = cutLastNumber(s.rest, `,"wall":`)
	found.Init = s.skipSuffix(`,"init":true`)
	found.Timers = s.skipSuffix(`,"timers":true`)
	return found
}

// cutLastNumber removes a member with a number from the end of data. If there is none, it returns data and 0.
func cutLastNumber(data []byte, member string) ([]byte, int64) {
	start := len(data)
	for start > 0 && isDigit(data[start-1]) {
		start--
	}
	s := scanner{rest: data[:start]}
	if !s.skipSuffix(member) {
		return data, 0
	}
	n, err := strconv.ParseInt(string(data[start:]), 10, 64)
	if err != nil {
		return data, 0
	}
	return s.rest, n
}
