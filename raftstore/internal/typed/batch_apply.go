package typed

import (
	"fmt"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// SwitchEntry is what a machine applies for the metadata of a cluster in format 2. It is not in the log.
const SwitchEntry = envelopePrefix + `"format":2}`

const (
	// maxAnnounced is how many descriptions of commands stay announced. Changing it would change how stored entries replay.
	maxAnnounced = 16
	// longestTurn is how long the commands of a batch keep readers out. It has no effect on the state.
	longestTurn = time.Millisecond
)

// LacksTypes reports whether Accept cannot judge an entry, because this node has not seen its description.
func (m *Machine) LacksTypes(data []byte) bool {
	id, description := TypesOf(data)
	return id != nil && len(description) == 0 && string(id) != m.types.commands.ID && m.types.find(string(id)) == nil
}

// decodeBatch sets b.decoded. It fails with errs.ErrDataLoss if this release cannot read one of the commands.
func (m *Machine) decodeBatch(b *batch) error {
	if err := m.types.learn(b.Shape, b.description); err != nil {
		return err
	}
	for _, c := range b.commands {
		command, err := m.decodeBatched(b.Shape, c.kind, c.data)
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
	return m.Commands.read(joinKind(kind, data), roundtrip.Notes{Shape: types})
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
	if !m.described.Load() || (len(b.description) == 0 && !slices.Contains(m.Announced, b.Shape)) {
		return AskForTypes(index, data), nil
	}
	m.BeforeApply.call(source{batch: b})
	if err := m.decodeBatch(b); err != nil {
		return nil, fmt.Errorf("log entry %d: %w", index, err)
	}
	if err := m.checkInit(index, b.stamp); err != nil {
		return nil, err
	}
	if len(b.description) > 0 {
		m.announce(b.Shape)
	}
	run := batchRun{batch: b, index: index}
	if m.cfg.NobodyWaits == nil || !m.cfg.NobodyWaits() {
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
	w := m.writerAt(run.Writer, run.index)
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
	c.Command, c.Number = run.decoded[i], run.Number+uint64(i)
	c.key, c.body = run.keyOf(i)
	if c.key != nil {
		c.key.Text, c.mark = cutMark(c.key.Text)
	}
	e.from.position = i
	m.applyCommand(w, c, e)
	own := run.Shape == m.types.commands.ID && e.answer.Shape == m.Commands.resultsOf(c.Command).types.ID
	run.answers.add(&e.answer, own)
}

func (m *Machine) announce(id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.Announced = append(slices.DeleteFunc(m.Announced, func(other string) bool { return other == id }), id)
	m.Announced = m.Announced[max(len(m.Announced)-maxAnnounced, 0):]
}
