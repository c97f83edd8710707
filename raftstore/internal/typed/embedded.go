package typed

import (
	"encoding/base64"
	"errors"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/embedded"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

const embeddedPrefix = envelopePrefix + `"embedded":"`

// WrapEmbedded returns the log entry for a command of the embedded machine.
func WrapEmbedded(command []byte) []byte {
	return append(base64.StdEncoding.AppendEncode([]byte(embeddedPrefix), command), `"}`...)
}

// EmbeddedVersions returns the command set that this node's embedded machine knows, and the highest one in the log.
// Both are 0 without such a machine. It never waits for the state.
func (m *Machine) EmbeddedVersions() (known, used uint32) {
	if m.program.Embedded == nil {
		return 0, 0
	}
	return m.program.Embedded.Version(), m.embeddedInUse.Load()
}

// checkEmbedded returns an error unless this node can read what an embedded machine with that command set has written.
func (m *Machine) checkEmbedded(version uint32) error {
	switch known, _ := m.EmbeddedVersions(); {
	case known == 0:
		return fmt.Errorf("%w: it has the state of a backend; "+
			"use backend.Replicate, or offline the MachineFor method of your backend.Program", errs.ErrDataLoss)
	case known < version:
		return fmt.Errorf("%w: %w: its backend needs command set %d, but this release of the library has %d", errs.ErrDataLoss, errs.ErrTooOld, version, known)
	}
	return nil
}

// applyEmbedded applies an entry of the embedded machine, and reports whether that has executed a command of the program.
func (m *Machine) applyEmbedded(index uint64, c logEntry) (out []byte, executed bool, err error) {
	m.mu.Lock()
	defer m.endTurn()
	now := m.begin(index, &c)
	m.use(featureEmbedded)
	m.EmbeddedVersion = max(m.EmbeddedVersion, c.EmbeddedVersion)
	m.embeddedInUse.Store(m.EmbeddedVersion)
	e := embedded.Entry{Index: index, TimeMs: m.TimeMs, Version: m.EmbeddedVersion, Command: c.embedded}
	out, err = m.program.Embedded.Apply(e, func(command any) error {
		executed = true
		return m.executeEmbedded(index, command, now)
	})
	if err != nil {
		return nil, false, fmt.Errorf("%w: log entry %d: %w", errs.ErrTooOld, index, err)
	}
	return out, executed, nil
}

// executeEmbedded returns the error of the program's apply function. A result that cannot be encoded is none.
func (m *Machine) executeEmbedded(index uint64, command any, now Times) error {
	e := execution{index: index, now: now, from: source{entry: m.entryOf(command)}, command: command}
	m.execute(&e)
	if e.answer.refused {
		return errors.New(*e.answer.Error)
	}
	return nil
}

// entryOf encodes a command that has no log entry of its own, for watchers and tests.
func (m *Machine) entryOf(command any) []byte {
	kind, data, _ := m.Commands.Encode(command) // snapshots and watchers report a loss
	return EncodeEntry(EntryHead{SessionID: "-"}, roundtrip.Notes{TypeHash: m.Commands.TypeHash()}, joinKind(kind, data))
}

func (m *Machine) embeddedSnapshot() []byte {
	if !m.InUse(featureEmbedded) {
		return nil
	}
	return m.program.Embedded.Snapshot()
}
