package typed

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/schema"
)

// A snapshot is a JSON object. The state comes first and is handled on its own, because encoding/json would copy it
// and parse it again. Only its shape may precede it, so that a reader knows in time whether it can decode the state as
// a stream. That member repeats what the notes say, and releases up to 0.5.0 ignore it.

// plainOpening precedes the state in a snapshot that doesn't announce its shape.
const plainOpening = `{"value":`

var anyOpening = regexp.MustCompile(`^\{("shape":"[0-9a-f]+",)?"value":`)

// openingFor returns what precedes a state of that shape.
func openingFor(shape string) string { return `{"shape":"` + shape + `","value":` }

// stateCodec returns the codec that writes the state in the cluster's format.
func (m *Machine) stateCodec() roundtrip.Codec {
	if m.described.Load() {
		return m.states.WithSchemaID(m.types.state.ID)
	}
	return m.states.Codec
}

// write writes a snapshot with a state of this release's type.
func (m *Machine) write(w io.Writer, s snapshot, state any) error {
	codec := m.stateCodec()
	if schema.IsID(codec.TypeHash()) {
		m.types.describe(&s)
	}
	return s.write(w, openingFor(codec.TypeHash()), func() (roundtrip.Notes, error) { return codec.WriteState(w, state) })
}

// write calls writeValue for the state.
func (s snapshot) write(w io.Writer, opening string, writeValue func() (roundtrip.Notes, error)) (err error) {
	if _, err := io.WriteString(w, opening); err != nil {
		return err
	}
	if s.Notes, err = writeValue(); err != nil {
		return err
	}
	s.Value = nil
	rest, err := json.Marshal(s)
	if err == nil {
		_, err = w.Write(bytes.TrimPrefix(rest, []byte(plainOpening+"null")))
	}
	return err
}

// encode is the inverse of readSnapshot, except that it uses the cluster's format. state is the decoded s.Value.
func (m *Machine) encode(s snapshot, state any) ([]byte, error) {
	var b roundtrip.Buffer
	if s.Types == nil && m.described.Load() {
		m.describeKeys(&s.bookkeeping)
		err := m.write(&b, s, state)
		return b.Take(), err
	}
	opening := plainOpening
	if m.isOwnState(s.Notes.TypeHash) {
		opening = openingFor(s.Notes.TypeHash)
	}
	err := s.write(&b, opening, func() (roundtrip.Notes, error) {
		_, err := b.Write(s.Value)
		return s.Notes, err
	})
	return b.Take(), err
}

// load reads a snapshot. It returns the decoded state if it could read that as a stream, and otherwise sets s.Value.
func (m *Machine) load(from io.Reader) (s snapshot, state any, err error) {
	in := bufio.NewReaderSize(from, 64<<10)
	opening := openingFor(m.types.state.ID)
	start, err := in.Peek(len(opening))
	if err != nil && !errors.Is(err, io.EOF) {
		return s, nil, err
	}
	if string(start) != opening {
		opening = openingFor(m.states.TypeHash()) // which is shorter
	}
	if !bytes.HasPrefix(start, []byte(opening)) || !m.states.CanStream() {
		s, err = readSnapshot(in)
		return s, nil, err
	}
	_, _ = in.Discard(len(opening)) // it is in the buffer
	state, after, err := m.states.DecodeStream(in)
	if err != nil {
		_, damage := io.Copy(io.Discard, after) // the checksum comes last, and may explain the error
		return s, nil, cmp.Or(damage, err)
	}
	rest, err := readAll(after)
	if err == nil {
		s, err = decodeRest(rest)
	}
	if err != nil {
		return s, nil, err
	}
	if err := s.Notes.Restore(state); err != nil {
		return s, nil, fmt.Errorf("%w: in the state, %w", errs.ErrDataLoss, err)
	}
	return s, state, nil
}

// readSnapshot reads a whole snapshot into memory, and leaves the state encoded.
func readSnapshot(from io.Reader) (s snapshot, err error) {
	data, err := readAll(from)
	if err != nil {
		return s, err
	}
	opening := anyOpening.Find(data)
	if opening == nil {
		err = json.Unmarshal(data, &s)
		return s, err
	}
	value, rest, err := roundtrip.CutValue(data[len(opening):])
	if err == nil {
		s, err = decodeRest(rest)
	}
	s.Value = value
	return s, err
}

// decodeRest decodes what follows the state.
func decodeRest(rest []byte) (s snapshot, err error) {
	err = json.Unmarshal(slices.Concat([]byte(plainOpening+"null"), rest), &s)
	return s, err
}

func readAll(from io.Reader) ([]byte, error) {
	var b roundtrip.Buffer
	_, err := io.Copy(&b, from)
	return b.Take(), err
}
