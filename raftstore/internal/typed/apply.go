package typed

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// Apply applies a log entry and returns its encoded answer. If it fails, this node cannot read the command and must stop.
func (m *Machine) Apply(index uint64, data []byte) ([]byte, error) {
	if b := &m.batch; IsBatch(data) {
		defer b.reset()
		if b.parse(data) {
			return m.applyBatch(index, data, b)
		}
	}
	if string(data) == FormatSwitchEntry {
		m.switchFormat()
		return nil, nil
	}
	m.BeforeApply.call(source{entry: data})
	out, isCommand, err := m.applyJSON(index, data)
	if isCommand {
		m.AfterApply.call(source{entry: data})
	}
	return out, err
}

// applyJSON is Apply for an entry that is not a batch.
func (m *Machine) applyJSON(index uint64, data []byte) (out []byte, isCommand bool, err error) {
	var answer Response
	if m.described.Load() && isFormat1Command(data) {
		answer = undescribed
		answer.Index = index
		return answer.encode(), false, nil
	}
	switch c, err := m.decode(data); {
	case errors.Is(err, errs.ErrDataLoss):
		return nil, false, fmt.Errorf("log entry %d: %w", index, err)
	case err != nil:
		answer = refusal(err)
	case m.checkInit(index, c.stamp) != nil:
		return nil, false, m.checkInit(index, c.stamp)
	case c.embedded != nil:
		return m.applyEmbedded(index, c)
	default:
		answer, isCommand = m.applyEntry(index, data, c), true
		answer.Index = index
	}
	return answer.encode(), isCommand, nil
}

func (m *Machine) applyEntry(index uint64, data []byte, c logEntry) Response {
	m.mu.Lock()
	defer m.endTurn()
	now := m.begin(index, &c)
	switch {
	case c.fire:
		return Response{}
	case c.kinds != nil:
		for _, name := range c.kinds {
			m.use(FeatureOfKind(name))
		}
		return Response{}
	}
	e := execution{index: index, now: now, from: source{entry: data}}
	m.applyCommand(m.writerAt(c.SessionID, index), &c, &e)
	return e.answer
}

// FormatSwitchEntry is what a machine applies for the metadata of a cluster in format 2. It is not in the log.
const FormatSwitchEntry = envelopePrefix + `"format":2}`

const (
	// maxAnnounced is how many descriptions of commands stay announced. Changing it would change how stored entries replay.
	maxAnnounced = 16
	// longestTurn is how long the commands of a batch keep readers out. It has no effect on the state.
	longestTurn = time.Millisecond
)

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

func (m *Machine) checkInit(index uint64, s stamp) error {
	if s.Init && m.cfg.Offline && m.program.Init == nil {
		return fmt.Errorf("log entry %d is from a program with Config.Setup or Config.Init; pass its Config to MachineFor", index)
	}
	return nil
}

// begin fires the timers that are due before an entry, and returns the times for its commands.
func (m *Machine) begin(index uint64, c *logEntry) Times {
	m.origin = Origin{SessionID: cmp.Or(c.SessionID, c.nonce), Sequence: c.Sequence, Index: index}
	s := c.stamp
	now := Times{Log: m.advance(s.TimeMs), Wall: timeOfStamp(s.WallMs)}
	if s.Timers {
		m.use(FeatureTimers)
		m.fire(index, now)
	}
	return now
}

// advance moves the log time forward to an entry's timestamp, and returns the time for its command.
func (m *Machine) advance(stampMs int64) time.Time {
	if stampMs == 0 {
		return time.Time{}
	}
	m.TimeMs = max(m.TimeMs, stampMs)
	now := time.UnixMilli(m.TimeMs).UTC()
	m.cfg.Clock.Observe(now)
	return now
}

// endTurn unlocks the state after commands, and tells those who wait for a change.
func (m *Machine) endTurn() {
	defer m.mu.Unlock()
	m.setAlarm()
	m.countKeys()
	m.Stats.ApplySteps.Add(1)
	if m.current.executed {
		m.readers.wake()
	}
}

// source is the encoded form of a command: a position in a batch, or else a JSON entry.
type source struct {
	batch    *batch
	position int
	entry    []byte
}

// asEntry returns an entry that this machine can decode.
func (s source) asEntry() []byte {
	if s.batch == nil {
		return s.entry
	}
	return s.batch.alone(s.position, s.batch.TypeHash)
}

// following returns how many commands come after it in its batch.
func (s source) following() int {
	if s.batch == nil {
		return 0
	}
	return len(s.batch.commands) - s.position - 1
}

// Hook gets a command as a JSON entry, while the state is not locked. It may be nil.
type Hook func(entry []byte)

func (h Hook) call(s source) {
	switch {
	case h == nil:
	case s.batch == nil:
		h(s.entry)
	default:
		h(s.batch.alone(s.position, unknownShape))
	}
}
