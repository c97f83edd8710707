package typed

import (
	"fmt"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// FormatSwitchEntry is what a machine applies for the metadata of a cluster in format 2. It is not in the log.
const FormatSwitchEntry = envelopePrefix + `"format":2}`

const (
	// maxAnnounced is how many descriptions of commands stay announced. Changing it would change how stored entries replay.
	maxAnnounced = 16
	// longestTurn is how long the commands of a batch keep readers out. It has no effect on the state.
	longestTurn = time.Millisecond
)

// LacksSchema reports whether Accept cannot judge an entry, because this node has not seen its description.
func (m *Machine) LacksSchema(data []byte) bool {
	id, description := SchemaOf(data)
	return id != nil && len(description) == 0 && string(id) != m.types.commands.ID && m.types.find(string(id)) == nil
}

// decodeBatch sets b.decoded. It fails with errs.ErrDataLoss if this release cannot read one of the commands.
func (m *Machine) decodeBatch(b *batch) error {
	if err := m.types.learn(b.TypeHash, b.description); err != nil {
		return err
	}
	for _, c := range b.commands {
		command, err := m.decodeBatched(b.TypeHash, c.kind, c.data)
		if err != nil {
			return err
		}
		b.decoded = append(b.decoded, command)
	}
	return nil
}

// decodeBatched decodes one command of a batch whose description has that id.
func (m *Machine) decodeBatched(types, kind string, data []byte) (any, error) {
	if types == m.types.commands.ID {
		if command, ok := m.Commands.decodeOwnBatched(kind, data); ok {
			return command, nil
		}
	}
	return m.Commands.read(joinKind(kind, data), roundtrip.Notes{TypeHash: types})
}

// batchRun is a batch that is being applied.
type batchRun struct {
	*batch
	index   uint64
	next    int // the first command without an answer
	answers *answerWriter
}

// applyBatch is Apply for a batch. Only this goroutine changes the bookkeeping, so it reads that without the lock.
func (m *Machine) applyBatch(index uint64, data []byte, b *batch) ([]byte, error) {
	// After a recovery, the writer may know of a switch that the new leader has yet to repeat.
	if !m.described.Load() || (len(b.description) == 0 && !slices.Contains(m.AnnouncedSchemas, b.TypeHash)) {
		return NeedsSchemaResponse(index, data), nil
	}
	m.BeforeApply.call(source{batch: b})
	if err := m.decodeBatch(b); err != nil {
		return nil, fmt.Errorf("log entry %d: %w", index, err)
	}
	if err := m.checkInit(index, b.stamp); err != nil {
		return nil, err
	}
	if len(b.description) > 0 {
		m.announce(b.TypeHash)
	}
	run := batchRun{batch: b, index: index}
	if m.cfg.DiscardsResponses == nil || !m.cfg.DiscardsResponses() {
		run.answers = newAnswerWriter(index, len(b.commands))
	}
	for {
		m.takeTurn(&run)
		m.AfterApply.call(source{batch: b, position: run.next - 1})
		if run.next == len(b.commands) {
			return run.answers.finish(), nil
		}
		m.BeforeApply.call(source{batch: b, position: run.next})
	}
}

// takeTurn locks the state, and applies the rest of a batch. It stops early to let readers or hooks see the state.
func (m *Machine) takeTurn(run *batchRun) {
	m.mu.Lock()
	defer m.endTurn()
	began := time.Now()
	c := logEntry{EntryHead: run.EntryHead}
	e := execution{index: run.index, now: m.begin(run.index, &c), from: source{batch: run.batch}}
	w := m.writerAt(run.SessionID, run.index)
	for {
		m.applyNext(run, w, &c, &e)
		if run.next == len(run.commands) || m.BeforeApply != nil || m.AfterApply != nil || time.Since(began) >= longestTurn {
			return
		}
		if run.Timers { // the command may have set one that is already due
			m.fire(run.index, e.now)
		}
	}
}

// applyNext uses c and e for the next command.
func (m *Machine) applyNext(run *batchRun, w *writer, c *logEntry, e *execution) {
	i := run.next
	run.next++
	c.Command, c.Sequence = run.decoded[i], run.Sequence+uint64(i)
	c.key, c.body = run.keyOf(i)
	if c.key != nil {
		c.key.Text, c.mark = cutMark(c.key.Text)
	}
	e.from.position = i
	m.applyCommand(w, c, e)
	own := run.TypeHash == m.types.commands.ID && e.answer.TypeHash == m.Commands.resultsOf(c.Command).types.ID
	run.answers.add(&e.answer, own)
}

func (m *Machine) announce(id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.AnnouncedSchemas = append(slices.DeleteFunc(m.AnnouncedSchemas, func(other string) bool { return other == id }), id)
	m.AnnouncedSchemas = m.AnnouncedSchemas[max(len(m.AnnouncedSchemas)-maxAnnounced, 0):]
}
