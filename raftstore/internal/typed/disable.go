package typed

import (
	"bytes"
	"encoding/json"
	"slices"
)

// An operator can switch a kind off. The machine then refuses its commands before they use up a key, and lets its timers wait. Only the
// names in bookkeeping.Disabled decide that, so a release that lacks one of the kinds has the same list. The commands of the embedded
// machine are still executed, because it has recorded their events, and would not repeat them.
//
// Release 0.9.0 would execute what the others refuse. So the entry that switches a kind off, and each snapshot in which one is off, have
// a fence: a part that this release ignores, and at which that one stops with errs.ErrDataLoss.
const (
	// entryFence is read as a command of an unknown kind, in an envelope whose Kinds are null.
	entryFence = `"entry":{"writer":"-","command":` + kindMember + `"disable, of raftstore 0.10.0"` + argsMember + `0}}`
	// snapshotFence is read as more snapshot.Types, because JSON keys are matched without regard to case.
	snapshotFence = `{"-":{"types":{"a kind is switched off, which needs raftstore 0.10.0":0}}}`
)

// kindDisabled is the response to a command whose kind is off. Its session caches it, so that a delayed attempt is not executed either.
var kindDisabled = Response{KindDisabled: true, KeyForgotten: true}

// DisabledKinds returns the sorted names of the kinds that are off. It never waits for the state. The caller must not change the result.
func (m *Machine) DisabledKinds() []string { return *m.disabledKinds.Load() }

// isDisabled reports whether the kind of a command is off. The caller holds mu.
func (m *Machine) isDisabled(command any) bool {
	if len(m.Disabled) == 0 {
		return false
	}
	kind := m.kindOf(command)
	return kind != nil && slices.Contains(m.Disabled, kind.Name)
}

// setDisabled replaces the list of the kinds that are off. The caller holds mu.
func (m *Machine) setDisabled(names []string) {
	m.Disabled = names
	m.disabledKinds.Store(&names)
}

// enable switches a kind on, so that its timers fire again. The caller holds mu.
func (m *Machine) enable(name string) {
	m.setDisabled(slices.DeleteFunc(slices.Clone(m.Disabled), func(other string) bool { return other == name }))
	if m.program.Timers != nil {
		m.program.Timers(m.value).unparkAll()
	}
}

// union returns a new sorted list with each of the names once.
func union(names []string, more ...string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(names, more))))
}

// fence returns the value of snapshot.Fence3.
func (b *bookkeeping) fence() json.RawMessage {
	if len(b.Disabled) == 0 {
		return nil
	}
	return json.RawMessage(snapshotFence)
}

// HasDisabledKinds reports whether a kind is off in a snapshot that this release has written.
func HasDisabledKinds(data []byte) bool {
	s, err := readSnapshot(bytes.NewReader(data))
	return err == nil && len(s.Disabled) > 0
}
