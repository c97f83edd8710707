package typed

import (
	"fmt"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// SwitchEntry is what a machine applies for the metadata of a cluster in format 2. It is not in the log.
const SwitchEntry = envelopePrefix + `"format":2}`

// maxAnnounced is how many descriptions of commands stay announced. Changing it would change how stored entries replay.
const maxAnnounced = 16

// undescribed is the answer for a command whose description is not announced.
var undescribed = Answer{Undescribed: true, Error: new("not executed, because the cluster has switched to data format 2")}

// EncodeBatch returns the batch for one command, which Commands.Encode has encoded. key may be nil.
func (m *Machine) EncodeBatch(h EntryHead, key *Key, command []byte) []byte {
	b := batch{EntryHead: h, commands: []batched{{data: command}}}
	b.Shape = m.types.commands.ID
	c := &b.commands[0]
	if len(m.program.Kinds) > 0 {
		c.kind, c.data, _ = cutKind(command)
	}
	if key != nil {
		c.key = key.Text
		b.retentionMs, b.maxKeys = key.RetentionMs, key.MaxKeys
	}
	return b.encode()
}

// Announcing returns a copy of one of this machine's batches that has the description of its types.
func (m *Machine) Announcing(data []byte) []byte {
	b, _ := parseBatch(data)
	b.description = m.types.commands.JSON
	return b.encode()
}

// LacksTypes reports whether Accept cannot judge an entry, because this node has not seen its description.
func (m *Machine) LacksTypes(data []byte) bool {
	if !IsBatch(data) {
		return false
	}
	id, description := typesOf(data)
	return len(description) == 0 && string(id) != m.types.commands.ID && m.types.find(string(id)) == nil
}

// AskForTypes returns the answer that makes a writer send a batch again, with its description.
func AskForTypes(index uint64, data []byte) []byte {
	b, _ := parseBatch(data)
	out := beginAnswers(index)
	for range b.commands {
		out = appendAnswer(out, undescribed, false)
	}
	return out
}

// decodeBatch appends the commands of a batch to a list. It fails with errs.ErrDataLoss if this release cannot read one of them.
func (m *Machine) decodeBatch(all []logEntry, b *batch) ([]logEntry, error) {
	if err := m.types.learn(b.Shape, b.description); err != nil {
		return nil, err
	}
	for i := range b.commands {
		e, data := b.entry(i)
		decoded := false
		if b.Shape == m.types.commands.ID {
			e.Command, decoded = m.Commands.decodeOwn(data)
		}
		if !decoded {
			var err error
			if e.Command, err = m.Commands.read(data, roundtrip.Notes{Shape: b.Shape}); err != nil {
				return nil, err
			}
		}
		all = append(all, e)
	}
	return all, nil
}

// applyBatch is Apply for a batch. Only this goroutine changes the bookkeeping, so it reads that without the lock.
func (m *Machine) applyBatch(index uint64, data []byte, b *batch) (out []byte, executed bool, err error) {
	// After a recovery, the writer may know of a switch that the new leader has yet to repeat.
	if !m.described.Load() || (len(b.description) == 0 && !slices.Contains(m.Announced, b.Shape)) {
		return AskForTypes(index, data), false, nil
	}
	entries, err := m.decodeBatch(make([]logEntry, 0, 1), b)
	if err != nil {
		return nil, false, fmt.Errorf("log entry %d: %w", index, err)
	}
	if err := m.checkInit(index, b.stamp); err != nil {
		return nil, false, err
	}
	if len(b.description) > 0 {
		m.announce(b.Shape)
	}
	out = beginAnswers(index)
	for i, e := range entries {
		if len(entries) > 1 || len(b.description) > 0 { // watchers keep each command by itself
			data = b.alone(i)
		}
		a := m.applyEntry(index, data, e)
		out = appendAnswer(out, a, b.Shape == m.types.commands.ID && a.Shape == m.Commands.resultsOf(e.Command).types.ID)
	}
	return out, true, nil
}

func (m *Machine) announce(id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.Announced = append(slices.DeleteFunc(m.Announced, func(other string) bool { return other == id }), id)
	m.Announced = m.Announced[max(len(m.Announced)-maxAnnounced, 0):]
}
