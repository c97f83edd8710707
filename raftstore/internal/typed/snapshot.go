package typed

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// Snapshot encodes the state. It fails unless Restore would bring back an equivalent state.
func (m *Machine[S, C, R]) Snapshot() ([]byte, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	value, notes, err := m.states.EncodeState(m.value)
	if err != nil {
		return nil, fmt.Errorf("%w: in the state, %w", errs.ErrDataLoss, err)
	}
	return snapshot{value, m.bookkeeping, notes}.encode()
}

// WriteSnapshot writes what Snapshot returns.
func (m *Machine[S, C, R]) WriteSnapshot(w io.Writer) (int64, error) {
	data, err := m.Snapshot()
	if err != nil {
		return 0, err
	}
	return bytes.NewReader(data).WriteTo(w)
}

// encode inserts the value by hand, because encoding/json would parse it again.
func (s snapshot) encode() ([]byte, error) {
	value := s.Value
	s.Value = nil
	rest, err := json.Marshal(s)
	rest = bytes.TrimPrefix(rest, []byte(`{"value":null`))
	return slices.Concat([]byte(`{"value":`), value, rest), err
}

// Restore replaces the state with a snapshot.
func (m *Machine[S, C, R]) Restore(from io.Reader) error {
	var stored snapshot
	if err := json.NewDecoder(from).Decode(&stored); err != nil {
		return err
	}
	value, err := m.states.read(stored.Value, stored.Notes)
	if err != nil {
		return err
	}
	m.install(value, stored.bookkeeping)
	return nil
}

// PrepareRestore turns an archive's state into a snapshot. It refuses the archives of other programs.
func (m *Machine[S, C, R]) PrepareRestore(sameCluster bool, state io.Reader) ([]byte, error) {
	var stored snapshot
	if err := json.NewDecoder(state).Decode(&stored); err != nil || stored.Value == nil || stored.Writers == nil {
		return nil, errors.New("it is not from a program that uses Replicate")
	}
	if sameCluster {
		if _, err := m.states.read(stored.Value, stored.Notes); err != nil {
			return nil, err
		}
		return stored.encode()
	}
	value, err := m.states.readWhole(stored.Value, stored.Notes)
	if err != nil {
		return nil, fmt.Errorf("it may be from another program: %w", err)
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	if stored.Notes.Shape != m.states.Shape() && m.states.IsEmpty(value) && !m.states.IsEmpty(m.value) {
		return nil, errors.New("it is from another program or release, and would only empty the state")
	}
	// These hold indexes of another log.
	stored.Writers, stored.Lost = make(map[string]*writer), 0
	return stored.encode()
}
