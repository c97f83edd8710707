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

// scanEntry decodes an entry whose command has this release's shape.
func (m *Machine) scanEntry(data []byte) (c logEntry, ok bool) {
	s := scanner{rest: data}
	c.stamp = s.closing()
	if s.skip(envelopePrefix) {
		c.key = s.key(m.Commands.TypeHash())
		s.expect(`,"entry":`)
		s.closing()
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
	s.upTo(commandMember)
	s.expect(commandMember)
	if s.failed || c.SessionID == "" || roundtrip.ExceedsDepth(data, roundtrip.MaxDepth) {
		return c, false
	}
	c.Command, ok = m.Commands.decodeOwn(s.rest)
	return c, ok
}

// scanner consumes an entry from both ends.
type scanner struct {
	rest   []byte
	failed bool
}

func (s *scanner) skip(prefix string) bool {
	found := len(s.rest) >= len(prefix) && string(s.rest[:len(prefix)]) == prefix
	if found {
		s.rest = s.rest[len(prefix):]
	}
	return found
}

func (s *scanner) skipLast(suffix string) bool {
	start := len(s.rest) - len(suffix)
	found := start >= 0 && string(s.rest[start:]) == suffix
	if found {
		s.rest = s.rest[:start]
	}
	return found
}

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

// key reads a key for a command of this shape.
func (s *scanner) key(shape string) *Key {
	text := s.text(`"key":{"text":`)
	command := s.number(`,"command":`)
	s.expect(`,"shape":"`)
	s.expect(shape)
	retention := s.number(`","retention":`)
	maxKeys := s.number(`,"max":`)
	s.expect("}")
	if retention > math.MaxInt64 || maxKeys > math.MaxInt {
		s.failed = true
	}
	return &Key{Text: text, CommandChecksum: command, TypeHash: shape, KeyLimits: KeyLimits{int64(retention), int(maxKeys)}}
}

// upTo reads lists of names, up to a member. Quotes within the names are escaped, so they cannot be mistaken for it.
func (s *scanner) upTo(member string) (skipped []byte) {
	if i := bytes.Index(s.rest, []byte(member)); i > 0 {
		skipped, s.rest = s.rest[:i], s.rest[i:]
	}
	return skipped
}

// closing reads the end of an object, and the stamp before it. No JSON value ends like one of the stamp's members.
func (s *scanner) closing() (found stamp) {
	if !s.skipLast("}") {
		s.failed = true
	}
	s.rest, found.TimeMs = cutLastNumber(s.rest, `,"time":`)
	s.rest, found.WallMs = cutLastNumber(s.rest, `,"wall":`)
	found.Init = s.skipLast(`,"init":true`)
	found.Timers = s.skipLast(`,"timers":true`)
	return found
}

// cutLastNumber removes a member with a number from the end of data. If there is none, it returns data and 0.
func cutLastNumber(data []byte, member string) ([]byte, int64) {
	start := len(data)
	for start > 0 && isDigit(data[start-1]) {
		start--
	}
	s := scanner{rest: data[:start]}
	if !s.skipLast(member) {
		return data, 0
	}
	n, err := strconv.ParseInt(string(data[start:]), 10, 64)
	if err != nil {
		return data, 0
	}
	return s.rest, n
}
