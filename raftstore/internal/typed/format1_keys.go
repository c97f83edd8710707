package typed

import (
	"github.com/cespare/xxhash/v2"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// switchFormat applies a FormatSwitchEntry.
func (m *Machine) switchFormat() {
	if m.described.Load() {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.describeKeys(&m.bookkeeping)
	m.described.Store(true)
}

// describeKeys brings the commands and results of keys into this release's types and format 2, because they outlive the switch.
// What it cannot read stays as it is.
func (m *Machine) describeKeys(b *bookkeeping) {
	for _, used := range b.Keys {
		command, err := m.commandOfKey(used)
		if err == nil {
			m.describeCommand(used, command)
		}
		if used.CachedResponse == nil {
			continue
		}
		a := b.recall(*used.CachedResponse)
		if f := m.resultsFor(command, a.TypeHash); f != nil && a.Error == nil && a.LostReason == "" {
			if result := f.New(); f.decode(&a, result) == nil {
				f.encode(&a, result, true)
				used.CachedResponse = new(b.store(a))
			}
		}
	}
	b.keyTable = keyTable{Keys: b.Keys} // their sizes have changed
}

func (m *Machine) describeCommand(used *usedKey, command any) {
	if used.TypeHash != m.Commands.TypeHash() {
		data, err := m.Commands.canonical(command)
		if err != nil {
			return
		}
		used.CommandChecksum, used.Body = xxhash.Sum64(data), appendBody(nil, roundtrip.Notes{}, data)
	}
	used.TypeHash = m.types.commands.ID
}

// resultsFor returns the format for a result of that shape, or nil if that is unknown. command is nil if it was displaced.
func (m *Machine) resultsFor(command any, shape string) *resultFormat {
	b, hasKinds := m.Commands.(*byKind)
	if !hasKinds || command != nil {
		return m.Commands.resultsOf(command)
	}
	for _, k := range m.program.Kinds {
		if f := b.kinds[k.Name].results; f.TypeHash() == shape {
			return f
		}
	}
	return nil
}
