package typed

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	logformat "github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// This file is the path of a committed entry through the machine. An entry is either a batch (data format 2) or a JSON
// object. The latter is a command in format 1, or in both formats an envelope that fires timers, records kinds or
// attempts, carries an operator's request, or is for the embedded machine.
//
// Entries are decoded before the state is locked, and are then applied in steps. A step is one exclusive hold of
// Machine.mu, which starts with beginStep and ends with endStep. A JSON entry takes one step, and a batch one or more.

// EntryInfo describes a committed log entry.
type EntryInfo struct {
	Index          uint64
	VersionInForce uint32    // selects the logic of the kinds; 0 selects the latest
	AppendedAt     time.Time // when the leader appended the entry, by its clock, or zero
}

// Apply applies the data of a committed entry, and returns its encoded response. A command that the program rejects is
// reported in that response. An error means that this node cannot read an entry that others may have applied, so the
// node must stop rather than diverge.
func (m *Machine) Apply(at EntryInfo, data []byte) ([]byte, error) {
	if b := &m.batch; IsBatch(data) {
		defer b.reset()
		if b.parse(data) {
			return m.applyBatch(at, data, b)
		}
	}
	if string(data) == FormatSwitchEntry {
		m.switchFormat()
		return nil, nil
	}
	m.BeforeApply.call(commandSource{entry: data})
	out, isCommand, err := m.applyJSON(at, data)
	if isCommand {
		m.AfterApply.call(commandSource{entry: data})
	}
	return out, err
}

// applyJSON is Apply for an entry that is not a batch. isCommand reports whether the AfterApply hook is due.
func (m *Machine) applyJSON(at EntryInfo, data []byte) (out []byte, isCommand bool, err error) {
	// A command in format 1 that is committed after the switch is not executed, because its types would have to be
	// guessed. The response makes its sender repeat it in a batch.
	if m.usesFormat2.Load() && isFormat1Command(data) {
		resp := schemaRequired
		resp.Index = at.Index
		return resp.encode(), false, nil
	}
	c, err := m.decode(data)
	if errors.Is(err, errs.ErrDataLoss) {
		return nil, false, fmt.Errorf("log entry %d: %w", at.Index, err)
	}
	if err != nil { // the entry is malformed, which every node finds alike, so it is safe to skip
		resp := errorResponse(err)
		return resp.encode(), false, nil
	}
	if err := m.checkInit(at.Index, c.stamp); err != nil {
		return nil, false, err
	}
	if c.embedded != nil {
		return m.applyEmbedded(at, c)
	}
	resp := m.applyEntry(at, data, c)
	resp.Index = at.Index
	return resp.encode(), true, nil
}

// applyEntry applies a decoded JSON entry in one step. data is its encoded form.
func (m *Machine) applyEntry(at EntryInfo, data []byte, c logEntry) Response {
	m.mu.Lock()
	defer m.endStep()
	step := m.beginStep(at, &c)
	switch {
	case c.fire: // beginStep has fired the timers
		return Response{}
	case c.operator != nil:
		return m.applyOperatorRequest(c.operator, at.Index)
	case c.attempts != nil:
		m.updateAttempts(c.attempts)
		return Response{}
	case c.kinds != nil:
		for _, name := range c.kinds {
			m.markInUse(FeatureOfKind(name))
		}
		return Response{}
	}
	e := execution{stepInputs: step, from: commandSource{entry: data}}
	return m.applyCommand(m.touchSession(c.SessionID, &e), &c, &e)
}

// FormatSwitchEntry is the made-up entry at which a machine switches to data format 2.
const FormatSwitchEntry = logformat.DataFormat2Notice

const (
	// maxAnnounced is how many schemas of commands stay announced. Changing it would change how stored entries replay.
	maxAnnounced = 16
	// maxStepDuration is how long a batch may hold the state's lock before it lets readers in. It has no effect on the
	// state.
	maxStepDuration = time.Millisecond
)

// stopwatch times a step and its commands, with one reading of the clock for each command.
type stopwatch struct {
	began   time.Time
	elapsed time.Duration // at the latest lap
}

// lap returns the time since the previous lap.
func (s *stopwatch) lap() time.Duration {
	previous := s.elapsed
	s.elapsed = time.Since(s.began)
	return s.elapsed - previous
}

// batchRun tracks the progress of a batch that is being applied.
type batchRun struct {
	*batch
	at        EntryInfo
	next      int             // the position of the first command that has not been applied
	responses *responseWriter // nil if nobody waits for them
}

// applyBatch is Apply for a batch. data is the encoded form of b. All commands are decoded before any is executed, so a
// node that cannot read one of them stops with its state unchanged.
func (m *Machine) applyBatch(at EntryInfo, data []byte, b *batch) ([]byte, error) {
	// Whether a batch is executed must be decided by replicated state. So a schema that is not announced counts as
	// missing, even if this process happens to have it in its catalog. The cluster may also be in format 1 still: after
	// a recovery, the sender may know of a switch that the new leader has yet to repeat.
	if !m.usesFormat2.Load() || (len(b.schemaJSON) == 0 && !slices.Contains(m.AnnouncedSchemas, b.TypeHash)) {
		return NeedsSchemaResponse(at.Index, data), nil
	}
	m.BeforeApply.call(commandSource{batch: b})
	if err := m.decodeBatch(b); err != nil {
		return nil, fmt.Errorf("log entry %d: %w", at.Index, err)
	}
	if err := m.checkInit(at.Index, b.stamp); err != nil {
		return nil, err
	}
	if len(b.schemaJSON) > 0 {
		m.announceSchema(b.TypeHash)
	}
	run := batchRun{batch: b, at: at}
	if m.cfg.DiscardsResponses == nil || !m.cfg.DiscardsResponses() {
		run.responses = newResponseWriter(at.Index, len(b.commands))
	}
	for {
		m.applyStep(&run)
		m.AfterApply.call(commandSource{batch: b, position: run.next - 1})
		if run.next == len(b.commands) {
			return run.responses.finish(), nil
		}
		m.BeforeApply.call(commandSource{batch: b, position: run.next})
	}
}

// applyStep locks the state, and applies at least one of the remaining commands of a batch. It stops early after
// maxStepDuration, to let readers in, or after each command if a hook needs to see the state.
//
// Where a step ends differs between nodes, so it must not affect the state. In particular, due timers fire exactly once
// before each command: in beginStep for the first command of a step, and in the loop for the others.
func (m *Machine) applyStep(run *batchRun) {
	m.mu.Lock()
	defer m.endStep()
	c := logEntry{EntryHead: run.EntryHead}
	e := execution{stepInputs: m.beginStep(run.at, &c), from: commandSource{batch: run.batch}}
	session := m.touchSession(run.SessionID, &e)
	for {
		m.applyNext(run, session, &c, &e)
		if run.next == len(run.commands) || m.BeforeApply != nil || m.AfterApply != nil || m.step.elapsed >= maxStepDuration {
			return
		}
		if run.Timers { // the command may have set a timer that is already due
			m.fireTimers(e.stepInputs)
		}
	}
}

// applyNext applies the next command of a batch, and adds its response to run. c and e are reused for all commands of a
// step.
func (m *Machine) applyNext(run *batchRun, session *clientSession, c *logEntry, e *execution) {
	i := run.next
	run.next++
	c.Command, c.Sequence = run.decoded[i], run.Sequence+uint64(i)
	c.key, c.body = run.keyOf(i)
	if c.key != nil {
		c.key.Text, c.keyMark = cutKeyMark(c.key.Text)
	}
	e.from.position = i
	resp := m.applyCommand(session, c, e)
	// The sender has this release's types if its schema is ours. Even so, a cached result may be from another release.
	inSenderTypes := run.TypeHash == m.types.commands.ID && resp.TypeHash == m.Commands.resultsOf(c.Command).types.ID
	run.responses.add(&resp, inSenderTypes)
}

// announceSchema records that later batches may leave out the schema with this ID. The least recently announced schemas
// beyond maxAnnounced are forgotten.
func (m *Machine) announceSchema(id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.AnnouncedSchemas = append(slices.DeleteFunc(m.AnnouncedSchemas, func(other string) bool { return other == id }), id)
	m.AnnouncedSchemas = m.AnnouncedSchemas[max(len(m.AnnouncedSchemas)-maxAnnounced, 0):]
}

// checkInit returns an error if an offline tool replays an entry without the Init function that the cluster's program
// has. The tool could otherwise compute a different state.
func (m *Machine) checkInit(index uint64, s stamp) error {
	if s.Init && m.cfg.Offline && m.program.Init == nil {
		return fmt.Errorf("log entry %d is from a program with Config.Setup; pass its Config to MachineFor", index)
	}
	return nil
}

// beginStep advances the log time to the stamp of c, fires the timers that are then due, and returns the inputs that the
// step's commands share. The caller has locked mu, and must call endStep.
func (m *Machine) beginStep(at EntryInfo, c *logEntry) stepInputs {
	m.step = stopwatch{began: time.Now()}
	step := stepInputs{
		EntryInfo: at, now: Times{Log: m.advanceLogTime(c.TimeMs), Wall: timeOfStamp(c.WallMs)},
		origin: Origin{SessionID: cmp.Or(c.SessionID, c.nonce), Sequence: c.Sequence, Index: at.Index}, offsets: c.Offsets,
	}
	if c.Digests {
		m.markInUse(FeatureDigests)
	}
	if c.Timers {
		m.markInUse(FeatureTimers)
		m.fireTimers(step)
	}
	return step
}

// advanceLogTime moves the log time forward to stampMs, and returns the new log time. The log time never goes back,
// even if a stamp does. For an entry without a time, it returns the zero time.
func (m *Machine) advanceLogTime(stampMs int64) time.Time {
	if stampMs == 0 {
		return time.Time{}
	}
	m.TimeMs = max(m.TimeMs, stampMs)
	now := time.UnixMilli(m.TimeMs).UTC()
	m.cfg.Clock.Observe(now)
	return now
}

// endStep publishes the effects of a step to other goroutines, and unlocks mu.
func (m *Machine) endStep() {
	defer m.mu.Unlock()
	m.setAlarm()
	m.publishKeyStats()
	m.Stats.ApplySteps.Add(1)
	if m.current.executed {
		m.readers.wake()
	}
}

// commandSource locates the encoded form of a command: a position in a batch or, if batch is nil, a JSON entry.
type commandSource struct {
	batch    *batch
	position int
	entry    []byte
}

// asEntry returns the command as a JSON entry that this machine can decode.
func (s commandSource) asEntry() []byte {
	if s.batch == nil {
		return s.entry
	}
	return s.batch.asJSONEntry(s.position, s.batch.TypeHash)
}

// remaining returns how many commands follow this one in its batch.
func (s commandSource) remaining() int {
	if s.batch == nil {
		return 0
	}
	return len(s.batch.commands) - s.position - 1
}

// Hook is called with a command as a JSON entry, while the state is not locked. A nil Hook does nothing.
type Hook func(entry []byte)

func (h Hook) call(s commandSource) {
	switch {
	case h == nil:
	case s.batch == nil:
		h(s.entry)
	default:
		h(s.batch.asJSONEntry(s.position, unknownTypeHash))
	}
}
