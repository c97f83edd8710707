package typed

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// A snapshot is a JSON object with the program's state and the machine's bookkeeping. The state comes first, and is
// written and read on its own, because encoding/json would copy it and parse it again. Only the state's type hash may
// precede it, under the key "shape". A reader then knows in time whether the state has its own types, and can be
// decoded as a stream. That member repeats what the notes say.

// snapshot is the JSON form of a snapshot.
type snapshot struct {
	Value json.RawMessage `json:"value"` // the program's state
	bookkeeping
	Embedded []byte          `json:"embedded,omitempty"` // the state of the embedded machine
	Notes    roundtrip.Notes `json:"notes,omitzero"`     // the notes that go with the JSON of Value

	Types  map[string]json.RawMessage `json:"types,omitempty"` // set in data format 2 only
	Fence2 string                     `json:"TIME,omitempty"`  // like bookkeeping.Fence, for "time"
	Fence3 json.RawMessage            `json:"TYPES,omitempty"` // see snapshotFence
}

// Snapshot encodes the state and the bookkeeping. It fails with errs.ErrDataLoss unless Restore would bring back a
// state that behaves exactly like the current one.
func (m *Machine) Snapshot() ([]byte, error) {
	var b roundtrip.Buffer
	if _, err := m.WriteSnapshot(&b); err != nil {
		return nil, err
	}
	return b.Take(), nil
}

// WriteSnapshot writes what Snapshot returns, and returns the number of bytes written. Commands wait until it has written
// the state. If it fails, the caller must discard the output.
func (m *Machine) WriteSnapshot(to io.Writer) (int64, error) {
	writeRest, err := m.BeginSnapshot(to)
	if err != nil {
		return 0, err
	}
	return writeRest(to)
}

// BeginSnapshot writes the part of a snapshot that commands must wait for, which is the state. It returns a function that
// writes the bookkeeping of the same moment, however many commands have been applied in between, and returns the size of both parts.
func (m *Machine) BeginSnapshot(to io.Writer) (writeRest func(io.Writer) (int64, error), err error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if err := m.checkTimers(m.value); err != nil {
		return nil, err
	}
	if err := anymap.CheckIndexes(m.value); err != nil { // a node that loads the snapshot would give other answers
		return nil, fmt.Errorf("%w: in the state, %w", errs.ErrDataLoss, err)
	}
	s := snapshot{bookkeeping: m.cloneBookkeeping(), Embedded: m.embeddedSnapshot()}
	expiredBeforeMs := int64(math.MinInt64)
	if m.cfg.ResultsExpireBefore != nil {
		expiredBeforeMs = m.cfg.ResultsExpireBefore().UnixMilli()
	}
	w := &countingWriter{to: to, steps: &m.Stats.ApplySteps}
	if s.Notes, err = m.writeState(w, m.value); err != nil {
		return nil, err
	}
	m.encodedBytes.Store(w.n + int64(len(s.Embedded)))
	return func(to io.Writer) (int64, error) {
		s.bookkeeping = s.withoutExpiredResults(expiredBeforeMs).withoutUnusedHints()
		m.types.addSchemas(&s)
		w.to = to
		err := s.writeRest(w)
		return w.n, err
	}, nil
}

// cloneBookkeeping returns a copy of the stored bookkeeping that later commands don't change. It shares the keys, the responses
// and the digests, which are never modified. The caller holds mu.
func (m *Machine) cloneBookkeeping() bookkeeping {
	b := m.bookkeeping
	b.keyTable, b.digestTable = keyTable{Keys: slices.Clone(b.Keys)}, digestTable{Digests: slices.Clone(b.Digests)}
	b.UsedFeatures, b.AnnouncedSchemas = slices.Clone(b.UsedFeatures), slices.Clone(b.AnnouncedSchemas)
	b.HintsByTypeHash, b.Attempts = maps.Clone(b.HintsByTypeHash), m.currentAttempts()
	for id, a := range b.Attempts {
		a.Open = slices.Clone(a.Open)
		b.Attempts[id] = a
	}
	if m.rescue != nil { // only now, because the commands that follow a skipped one in the log may be needed
		b.Disabled = union(b.Disabled, m.rescue.Disabled...)
	}
	b.Sessions = make(map[string]*clientSession, len(m.Sessions))
	for id, session := range m.Sessions {
		b.Sessions[id] = new(*session)
		b.Sessions[id].CachedResponses = session.CachedResponses.clone()
	}
	return b
}

// Restore replaces the state and the bookkeeping with those of a snapshot, which any release may have written. It
// decodes and converts the snapshot before it locks the state, so readers are not held up, and a snapshot that cannot
// be read changes nothing.
func (m *Machine) Restore(from io.Reader) error {
	if err := m.restore(from); err != nil {
		return err
	}
	m.current.replaced = true
	return nil
}

// restore is the common part of Restore and Adopt. They differ in whether FinishIndex then ends all watches.
func (m *Machine) restore(from io.Reader) error {
	stored, value, err := m.loadSnapshot(from)
	if err == nil {
		err = m.types.learnFrom(stored)
	}
	if err == nil && stored.Embedded != nil {
		err = m.checkEmbedded(stored.EmbeddedVersion)
	}
	if err == nil && value == nil { // the state could not be streamed
		value, err = m.stateFormat.read(stored.Value, stored.Notes)
	}
	if err == nil {
		err = m.bindTimers(value, stored.Notes.TypeHash)
	}
	if err != nil {
		return err
	}
	m.encodedBytes.Store(int64(len(stored.Value) + len(stored.Embedded)))
	m.warnAboutLostTimers(stored.Value, value)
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
	m.usesFormat2.Store(stored.Types != nil)
	m.install(value, stored.bookkeeping)
	return nil
}

// Adopt is Restore for the leader's state at the current index. If that is what the machine has had, its watchers go on.
func (m *Machine) Adopt(from io.Reader) error {
	scope, hadDifference := fingerprint.Scope{Marshaled: true}, m.Outcomes.Differs()
	before, _ := m.Checksum(scope, math.MaxInt)
	if err := m.restore(from); err != nil {
		return err
	}
	after, _ := m.Checksum(scope, math.MaxInt)
	m.current.replaced = hadDifference || after != before
	return nil
}

// IsEmpty reports whether the state has only zero values and empty collections. A program with an embedded machine is
// never empty. The result is false if ctx ends while the state is locked.
func (m *Machine) IsEmpty(ctx context.Context) bool {
	if m.mu.Acquire(ctx, shared) != nil {
		return false
	}
	defer m.mu.Release(shared)
	return m.program.Embedded == nil && m.stateFormat.IsEmpty(m.value)
}

// readState decodes the state from a snapshot of any release, and converts the commands of its timers.
func (m *Machine) readState(data []byte, notes roundtrip.Notes) (any, error) {
	value, err := m.stateFormat.read(data, notes)
	if err != nil {
		return nil, err
	}
	return value, errors.Join(m.bindTimers(value, notes.TypeHash), m.program.CheckNoNewMessages(value))
}

// PrepareRestore turns the state in an archive into the snapshot that all nodes will restore. It runs on one node,
// before anything is replicated, so it may use clocks and random numbers. It rejects archives that this program cannot
// read.
//
// An archive of the same cluster continues at the log time nowMs, unless its own is later. An archive of another
// cluster keeps its log time, but loses its client sessions.
func (m *Machine) PrepareRestore(sameCluster bool, nowMs int64, state io.Reader) ([]byte, error) {
	stored, err := readSnapshot(state)
	if err != nil || stored.Value == nil || stored.Sessions == nil {
		return nil, errors.New("it is not from a program that uses Replicate")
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
	// The archive lacks the keys that were used after it was made, so no existing key mark may remain valid.
	stored.KeyMark.Generation = rand.Uint64()
	stored.Pause = m.newPause("restore", stored.KeyMark.Generation)
	stored.Disabled = union(stored.Disabled, m.DisabledKinds()...) // an older archive does not mend the program
	if sameCluster {
		value, err := m.readState(stored.Value, stored.Notes)
		if err != nil {
			return nil, err
		}
		stored.TimeMs = max(stored.TimeMs, nowMs)
		return m.reencodeSnapshot(stored, value)
	}
	// The archive may be from another program, so unlike readState, tolerate no lost value.
	value, err := m.stateFormat.readWhole(stored.Value, stored.Notes)
	if err == nil {
		err = m.bindTimers(value, stored.Notes.TypeHash)
	}
	if err != nil {
		return nil, fmt.Errorf("it may be from another program: %w", err)
	}
	if err := m.program.CheckNoNewMessages(value); err != nil {
		return nil, err
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	if !m.isCurrentStateType(stored.Notes.TypeHash) && m.stateFormat.IsEmpty(value) && !m.stateFormat.IsEmpty(m.value) {
		return nil, errors.New("it is from another program or release, and would only empty the state")
	}
	// These hold indexes of the other cluster's log, which mean nothing in this one.
	stored.Sessions = make(map[string]*clientSession)
	stored.EvictionWatermark = 0
	return m.reencodeSnapshot(stored, value)
}

// StateTypeHash identifies the type of the state.
func (m *Machine) StateTypeHash() string { return m.stateFormat.TypeHash() }

// isCurrentStateType reports whether typeHash identifies this release's state type, in either data format.
func (m *Machine) isCurrentStateType(typeHash string) bool {
	return typeHash == m.stateFormat.TypeHash() || typeHash == m.types.state.ID
}

// Recover implements raftstore.Recoverer. The recovered log may lack the newest idempotency keys, so it invalidates the
// existing key marks. It may also lack deliveries, so it pauses the cluster.
func (m *Machine) Recover(now time.Time) error {
	if m.usesFormat2.Load() {
		m.KeyMark.Generation++
	}
	m.Pause = m.newPause("recovery", m.KeyMark.Generation)
	if m.program.Embedded != nil {
		m.program.Embedded.Recover(now)
	}
	return nil
}

// plainOpening precedes the state in a snapshot that does not start with a type hash.
const plainOpening = `{"value":`

// openingPattern matches both plainOpening and what openingFor returns.
var openingPattern = regexp.MustCompile(`^\{("shape":"[0-9a-f]+",)?"value":`)

// openingFor returns what precedes a state with this type hash.
func openingFor(typeHash string) string { return `{"shape":"` + typeHash + `","value":` }

// stateCodec returns the codec that writes the state in the cluster's data format.
func (m *Machine) stateCodec() roundtrip.Codec {
	if m.usesFormat2.Load() {
		return m.stateFormat.WithSchemaID(m.types.state.ID)
	}
	return m.stateFormat.Codec
}

// writeState writes a snapshot up to the end of its state, in the cluster's data format. state has this release's type.
func (m *Machine) writeState(w io.Writer, state any) (roundtrip.Notes, error) {
	codec := m.stateCodec()
	if _, err := io.WriteString(w, openingFor(codec.TypeHash())); err != nil {
		return roundtrip.Notes{}, err
	}
	notes, err := codec.WriteState(w, state)
	if roundtrip.IsLoss(err) {
		err = fmt.Errorf("%w: in the state, %w", errs.ErrDataLoss, err)
	}
	return notes, err
}

// writeRest writes the members of s that follow the state.
func (s snapshot) writeRest(to io.Writer) error {
	keys, digests := s.Keys, s.Digests
	s.Value, s.Fence3 = nil, s.fence()
	s.Keys, s.Digests = nil, nil
	rest, err := json.Marshal(s)
	if err != nil {
		return err
	}
	w := bufio.NewWriterSize(to, 32<<10) // it keeps its first error for Flush
	// Value is the first field, so the JSON of s starts with `{"value":null`, and the rest of it continues the output.
	_, _ = w.Write(rest[len(plainOpening+"null") : len(rest)-1])
	if err := cmp.Or(writeList(w, "keys", keys), writeList(w, "digests", digests)); err != nil {
		return err
	}
	_ = w.WriteByte('}')
	return w.Flush()
}

// writeList writes a further member of a JSON object, unless list is empty. The list's JSON is never in memory as a whole.
func writeList[T any](w *bufio.Writer, name string, list []T) error {
	if len(list) == 0 {
		return nil
	}
	before := `,"` + name + `":[`
	for _, element := range list {
		data, err := json.Marshal(element)
		if err != nil {
			return err
		}
		_, _ = w.WriteString(before) // after an error, the next write fails too
		if _, err := w.Write(data); err != nil {
			return err
		}
		before = ","
	}
	return w.WriteByte(']')
}

// reencodeSnapshot is the inverse of readSnapshot, except that it converts a snapshot in data format 1.
// state is the decoded form of s.Value.
func (m *Machine) reencodeSnapshot(s snapshot, state any) (_ []byte, err error) {
	var b roundtrip.Buffer
	if s.Types == nil {
		m.upgradeKeys(&s.bookkeeping)
		if s.Notes, err = m.writeState(&b, state); err != nil {
			return nil, err
		}
		m.types.addSchemas(&s)
	} else {
		opening := plainOpening
		if m.isCurrentStateType(s.Notes.TypeHash) {
			opening = openingFor(s.Notes.TypeHash)
		}
		_, _ = b.Write([]byte(opening)) // a Buffer never fails
		_, _ = b.Write(s.Value)
	}
	err = s.writeRest(&b)
	return b.Take(), err
}

// loadSnapshot reads a snapshot. If the state has this release's type and can be streamed, it is returned decoded,
// without its JSON ever being in memory as a whole. Otherwise, state is nil, and s.Value holds the JSON.
func (m *Machine) loadSnapshot(from io.Reader) (s snapshot, state any, err error) {
	in := bufio.NewReaderSize(from, 64<<10)
	opening := openingFor(m.types.state.ID)
	start, err := in.Peek(len(opening))
	if err != nil && !errors.Is(err, io.EOF) {
		return s, nil, err
	}
	if string(start) != opening {
		opening = openingFor(m.stateFormat.TypeHash()) // a type hash is shorter than a schema ID, so start covers it
	}
	if !bytes.HasPrefix(start, []byte(opening)) || !m.stateFormat.CanStream() {
		s, err = readSnapshot(in)
		return s, nil, err
	}
	_, _ = in.Discard(len(opening)) // it is in the buffer
	state, after, err := m.stateFormat.DecodeStream(in)
	if err != nil {
		// The reader verifies its checksum at the end, and a mismatch would explain err.
		_, readErr := io.Copy(io.Discard, after)
		return s, nil, cmp.Or(readErr, err)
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

// readSnapshot reads a whole snapshot into memory, and leaves the state encoded in s.Value.
func readSnapshot(from io.Reader) (s snapshot, err error) {
	data, err := readAll(from)
	if err != nil {
		return s, err
	}
	opening := openingPattern.Find(data)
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

// decodeRest decodes the members of a snapshot that follow the state.
func decodeRest(rest []byte) (s snapshot, err error) {
	err = json.Unmarshal(slices.Concat([]byte(plainOpening+"null"), rest), &s)
	return s, err
}

// readAll is like io.ReadAll, but avoids the long copies of a growing buffer; see roundtrip.Buffer.
func readAll(from io.Reader) ([]byte, error) {
	var b roundtrip.Buffer
	_, err := io.Copy(&b, from)
	return b.Take(), err
}

// countingWriter counts the bytes that are written through it, and reports each write as progress.
type countingWriter struct {
	to    io.Writer
	n     int64
	steps *atomic.Uint64
}

func (w *countingWriter) Write(p []byte) (int, error) {
	n, err := w.to.Write(p)
	w.n += int64(n)
	w.steps.Add(1)
	return n, err
}
