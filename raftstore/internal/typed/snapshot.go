package typed

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"regexp"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/schema"
)

// snapshot is what a snapshot contains.
type snapshot struct {
	Value json.RawMessage `json:"value"`
	bookkeeping
	Embedded []byte          `json:"embedded,omitempty"`
	Notes    roundtrip.Notes `json:"notes,omitzero"`

	// These are set in format 2. Release 0.6.0 takes Fence2 for TimeMs, and so fails.
	Types  map[string]json.RawMessage `json:"types,omitempty"` // descriptions, by id
	Fence2 string                     `json:"TIME,omitempty"`
}

// Snapshot encodes the state. It fails unless Restore would bring back an equivalent state.
func (m *Machine) Snapshot() ([]byte, error) {
	var b roundtrip.Buffer
	if _, err := m.WriteSnapshot(&b); err != nil {
		return nil, err
	}
	return b.Take(), nil
}

// WriteSnapshot writes what Snapshot returns. If it fails, the caller must discard the output.
func (m *Machine) WriteSnapshot(to io.Writer) (int64, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if err := m.checkTimers(); err != nil {
		return 0, err
	}
	w := &countingWriter{to: to}
	s := snapshot{bookkeeping: m.withoutUnusedHints(), Embedded: m.embeddedSnapshot()}
	err := m.write(w, s, m.value)
	if roundtrip.IsLoss(err) {
		err = fmt.Errorf("%w: in the state, %w", errs.ErrDataLoss, err)
	}
	return w.n, err
}

// Restore replaces the state with a snapshot.
func (m *Machine) Restore(from io.Reader) error {
	stored, value, err := m.load(from)
	if err == nil {
		err = m.types.learnFrom(stored)
	}
	if err == nil && stored.Embedded != nil {
		err = m.checkEmbedded(stored.EmbeddedVersion)
	}
	if err == nil && value == nil {
		value, err = m.states.read(stored.Value, stored.Notes)
	}
	if err == nil {
		err = m.adoptTimers(value, stored.Notes.TypeHash)
	}
	if err != nil {
		return err
	}
	m.warnOfLostTimers(stored.Value, value)
	if err := m.program.CheckNoNewMessages(m.initialized(value)); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.program.Embedded != nil {
		if err := m.program.Embedded.Restore(stored.Embedded); err != nil {
			return err
		}
	}
	m.described.Store(stored.Types != nil)
	m.install(value, stored.bookkeeping)
	return nil
}

// IsEmpty reports whether the state has only zero values and empty collections. An embedded machine counts as data.
func (m *Machine) IsEmpty() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.program.Embedded == nil && m.states.IsEmpty(m.value)
}

// readState decodes the state in a snapshot of any release.
func (m *Machine) readState(data []byte, notes roundtrip.Notes) (any, error) {
	value, err := m.states.read(data, notes)
	if err != nil {
		return nil, err
	}
	return value, errors.Join(m.adoptTimers(value, notes.TypeHash), m.program.CheckNoNewMessages(value))
}

// PrepareRestore turns an archive's state into a snapshot. It refuses the archives of other programs.
// An archive of the same cluster continues at the log time nowMs, and any other at its own.
func (m *Machine) PrepareRestore(sameCluster bool, nowMs int64, state io.Reader) ([]byte, error) {
	stored, err := readSnapshot(state)
	if err != nil || stored.Value == nil || stored.Sessions == nil {
		return nil, errors.New("it is not from a program that uses Replicate")
	}
	if stored.Types != nil && !m.described.Load() {
		return nil, errors.New("it has data format 2; set Config.DataFormat to 2 on all nodes first")
	}
	if err = m.types.learnFrom(stored); err == nil && stored.Embedded != nil {
		err = m.checkEmbedded(stored.EmbeddedVersion)
	}
	if err == nil && m.program.Embedded != nil {
		stored.Embedded, err = m.program.Embedded.PrepareRestore(stored.Embedded, m.cfg.WallClock())
	}
	if err != nil {
		return nil, err
	}
	if m.described.Load() {
		stored.KeyMark.Generation = rand.Uint64()
	}
	if sameCluster {
		value, err := m.readState(stored.Value, stored.Notes)
		if err != nil {
			return nil, err
		}
		stored.TimeMs = max(stored.TimeMs, nowMs)
		return m.encode(stored, value)
	}
	value, err := m.states.readWhole(stored.Value, stored.Notes)
	if err == nil {
		err = m.adoptTimers(value, stored.Notes.TypeHash)
	}
	if err != nil {
		return nil, fmt.Errorf("it may be from another program: %w", err)
	}
	if err := m.program.CheckNoNewMessages(value); err != nil {
		return nil, err
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	if !m.isOwnState(stored.Notes.TypeHash) && m.states.IsEmpty(value) && !m.states.IsEmpty(m.value) {
		return nil, errors.New("it is from another program or release, and would only empty the state")
	}
	// These hold indexes of another log.
	stored.Sessions, stored.EvictionWatermark = make(map[string]*writer), 0
	return m.encode(stored, value)
}

func (m *Machine) isOwnState(shape string) bool {
	return shape == m.states.TypeHash() || shape == m.types.state.ID
}

// Recover implements raftstore.Recoverer.
func (m *Machine) Recover(now time.Time) error {
	if m.described.Load() {
		m.KeyMark.Generation++
	}
	if m.program.Embedded != nil {
		m.program.Embedded.Recover(now)
	}
	return nil
}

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

type countingWriter struct {
	to io.Writer
	n  int64
}

func (w *countingWriter) Write(p []byte) (int, error) {
	n, err := w.to.Write(p)
	w.n += int64(n)
	return n, err
}
