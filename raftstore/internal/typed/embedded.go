package typed

import (
	"encoding/base64"
	"errors"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/internal/statemachine"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// A program can embed a second state machine, that of a backend (see package embedded), which shares the program's log
// and snapshots. The commands of the embedded machine are opaque bytes here. They bypass client sessions, and may cause
// commands of the program to be executed.

// embeddedPrefix starts the entries that WrapEmbedded returns.
const embeddedPrefix = envelopePrefix + `"embedded":"`

// WrapEmbedded returns the log entry for a command of the embedded machine.
func WrapEmbedded(command []byte) []byte {
	return append(base64.StdEncoding.AppendEncode([]byte(embeddedPrefix), command), `"}`...)
}

// EmbeddedVersions returns the command set that this node's embedded machine knows, and the highest one that an applied
// entry has used. Both are 0 if the program has no embedded machine. It never waits for the state.
func (m *Machine) EmbeddedVersions() (known, used uint32) {
	if m.program.Embedded == nil {
		return 0, 0
	}
	return m.program.Embedded.Version(), m.embeddedInUse.Load()
}

// checkEmbedded returns an error that wraps errs.ErrDataLoss unless this node can read what an embedded machine has
// written with the command set version.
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

// applyEmbedded applies an entry for the embedded machine in one step, and returns that machine's response. executed
// reports whether it has executed a command of the program.
func (m *Machine) applyEmbedded(at EntryInfo, c logEntry) (out []byte, executed bool, err error) {
	m.mu.Lock()
	defer m.endStep()
	step := m.beginStep(at, &c)
	m.markInUse(featureEmbedded)
	// The command set never decreases, even if an entry has a lower stamp than an earlier one.
	m.EmbeddedVersion = max(m.EmbeddedVersion, c.EmbeddedVersion)
	m.embeddedInUse.Store(m.EmbeddedVersion)
	e := statemachine.Entry{Index: at.Index, TimeMs: m.TimeMs, Version: m.EmbeddedVersion, Command: c.embedded}
	out, err = m.program.Embedded.Apply(e, func(command any) error {
		executed = true
		return m.executeEmbedded(step, command)
	})
	if err != nil {
		return nil, false, fmt.Errorf("%w: log entry %d: %w", errs.ErrTooOld, at.Index, err)
	}
	return out, executed, nil
}

// executeEmbedded executes a command of the program on behalf of the embedded machine, and returns the error of apply.
// The result is not used, so a failure to encode it is not an error.
func (m *Machine) executeEmbedded(step stepInputs, command any) error {
	e := execution{stepInputs: step, from: commandSource{entry: m.entryOf(command)}, command: command, embedded: true}
	if resp := m.execute(&e); resp.fromError {
		return errors.New(*resp.Error)
	}
	return nil
}

// entryOf returns a JSON entry for a command that has no log entry of its own, because it comes from a timer or the
// embedded machine. Watchers and hooks expect every command to have one.
func (m *Machine) entryOf(command any) []byte {
	kind, data, _ := m.Commands.Encode(command) // snapshots and watchers report a command that cannot be encoded
	return EncodeEntry(EntryHead{SessionID: "-"}, roundtrip.Notes{TypeHash: m.Commands.TypeHash()}, joinKind(kind, data))
}

// embeddedSnapshot returns the state of the embedded machine, or nil if no entry has used that machine yet.
func (m *Machine) embeddedSnapshot() []byte {
	if !m.InUse(featureEmbedded) {
		return nil
	}
	return m.program.Embedded.Snapshot()
}
