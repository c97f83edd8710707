package typed

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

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

type countingWriter struct {
	to io.Writer
	n  int64
}

func (w *countingWriter) Write(p []byte) (int, error) {
	n, err := w.to.Write(p)
	w.n += int64(n)
	return n, err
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
