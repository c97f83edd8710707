package typed

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/feed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/resultlog"
)

// Machine holds the state of a raftstore.Replicated. It has no type parameters, because each instantiation would take
// seconds to compile. Instead, states, commands and results are pointers to values of the Program's types.
type Machine struct {
	program  Program
	types    *catalog
	states   *format
	Commands Commands
	cfg      Config
	Stats    Stats
	// BeforeApply and AfterApply stand for those of raftstore.Hooks.
	BeforeApply, AfterApply Hook
	mu                      stateLock
	value                   any
	bookkeeping

	current   current // only used by the goroutine that applies the log
	batch     batch   // likewise; its memory is used again
	origin    Origin  // likewise
	readers   readers
	resultLog resultlog.Log
	alarm     alarm
	inUse     atomic.Pointer[[]Feature] // bookkeeping.Used

	described     atomic.Bool             // the cluster has format 2
	embeddedInUse atomic.Uint32           // bookkeeping.EmbeddedVersion
	latestMark    atomic.Pointer[KeyMark] // bookkeeping.Mark
}

// Config has the settings of a machine.
type Config struct {
	Version     uint32
	Conversions []Conversion
	Logger      *slog.Logger
	Clock       Clock
	WallClock   func() time.Time
	// DataDir is for the advice after a panic.
	DataDir string
	// Feed gets the executed commands, unless it is nil, with the errors that ErrorOf makes of their answers.
	Feed    *feed.Feed
	ErrorOf func(*Response) error
	// Inspect is raftstore.Hooks.Inspect. It gets a Call, and must make it.
	Inspect func(call any)
	// VerifyMarshaled is passed on to Inspect.
	VerifyMarshaled bool
	// TimerFailed gets the errors that apply returns for timers, unless it is nil.
	TimerFailed func(name, err string)
	// DiscardsResponses reports whether the answer to a batch would be discarded, as it is on a follower. It may be nil.
	DiscardsResponses func() bool
	// Offline means that the machine comes from raftstore.MachineFor.
	Offline bool
}

// Clock is a raftstore.LogClock.
type Clock interface {
	Now() time.Time
	Observe(stamp time.Time)
	Reset(stamp time.Time)
}

// NewMachine returns an empty machine.
func NewMachine(cfg Config, program Program) *Machine {
	types := newCatalog(program, cfg)
	m := &Machine{
		program: program, cfg: cfg, types: types, states: newFormat(program.State, rootState, "", cfg, types),
		mu: newStateLock(), readers: readers{turn: semaphore.NewWeighted(1)}, alarm: alarm{changed: make(chan struct{}, 1)},
	}
	if len(program.Kinds) == 0 {
		m.Commands = uniform{newFormat(program.Command, rootCommand, "", cfg, types), newResultFormat(program.Result, "", cfg, types)}
	} else {
		m.Commands = newByKind(program, cfg, types)
	}
	if len(program.Kinds) > 0 && program.Timers != nil {
		m.states.Codec = m.states.WithNestedTypes(m.Commands.TypeHash())
	}
	m.install(m.initialized(m.states.New()), bookkeeping{})
	m.current = current{}
	return m
}

// CloneEmpty returns another machine for the same program, to replay the log in. It doesn't repeat what this one has logged.
func (m *Machine) CloneEmpty(clock Clock) *Machine {
	program := m.program
	if program.Embedded != nil {
		program.Embedded = program.Embedded.Empty()
	}
	second := NewMachine(Config{Logger: slog.New(slog.DiscardHandler), Clock: clock, DiscardsResponses: func() bool { return true }}, program)
	second.types = m.types
	second.states = m.states
	second.Commands = m.Commands
	return second
}

// initialized calls the program's init function.
func (m *Machine) initialized(value any) any {
	if m.program.Init != nil {
		m.program.Init(value)
	}
	return value
}

// install replaces the state, which the caller has locked.
func (m *Machine) install(value any, b bookkeeping) {
	if b.Sessions == nil {
		b.Sessions = make(map[string]*writer)
	}
	m.value, m.bookkeeping, m.current.replaced = value, b, true
	m.inUse.Store(new(b.UsedFeatures))
	m.embeddedInUse.Store(b.EmbeddedVersion)
	m.cfg.Clock.Reset(timeOfStamp(m.TimeMs))
	m.setAlarm()
	m.countKeys()
	m.readers.wake()
}

// Accept returns an error for a command that Apply would fail to read.
func (m *Machine) Accept(data []byte) error {
	if IsBatch(data) {
		if id, _ := SchemaOf(data); string(id) == m.types.commands.ID {
			return nil
		}
	} else if m.described.Load() && isFormat1Command(data) { // Apply asks for a batch
		return nil
	}
	if rest, ok := bytes.CutPrefix(data, []byte(`{"shape":"`)); ok && bytes.HasPrefix(rest, []byte(m.Commands.TypeHash())) {
		return nil
	}
	var err error
	if b, ok := parseBatch(data); ok {
		err = m.decodeBatch(&b)
	} else {
		_, err = m.decode(data)
	}
	if errors.Is(err, errs.ErrDataLoss) {
		return fmt.Errorf("the leader cannot read the command: %w", err)
	}
	return nil
}

var errNotACommand = errors.New("this is not a command of the program, or one that JSON cannot represent")

// decode returns the command in a JSON entry, errs.ErrDataLoss or errNotACommand.
func (m *Machine) decode(data []byte) (logEntry, error) {
	if c, ok := m.scanEntry(data); ok {
		return c, nil
	}
	return m.parse(data)
}

// parse is like decode, but slower. It reads every JSON entry that any release has written.
func (m *Machine) parse(data []byte) (c logEntry, err error) {
	if isEnvelope(data) {
		var e envelope
		if json.Unmarshal(data, &e) != nil {
			return c, errNotACommand
		}
		switch {
		case e.Embedded != nil:
			c.embedded, err = e.Embedded, m.checkEmbedded(e.EmbeddedVersion)
		case e.Kinds != nil:
			c.kinds = e.Kinds
		case !e.Fire:
			c, err = m.parseCommand(e.Entry, e.Key != nil)
		case m.program.Timers == nil:
			err = fmt.Errorf("%w: the entry fires timers, but the state has no raftstore.Timers", errs.ErrDataLoss)
		}
		c.stamp, c.key, c.fire = e.stamp, e.Key, e.Fire
		c.nonce = e.Nonce
		return c, err
	}
	return m.parseCommand(data, false)
}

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

func (m *Machine) checkInit(index uint64, s stamp) error {
	if s.Init && m.cfg.Offline && m.program.Init == nil {
		return fmt.Errorf("log entry %d is from a program with Config.Setup or Config.Init; pass its Config to MachineFor", index)
	}
	return nil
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

// NeedsTime reports whether the leader adds the log time to an entry.
func (m *Machine) NeedsTime(data []byte) bool {
	return m.program.LogTime || isEnvelope(data) || (IsBatch(data) && data[1]&flagKeys != 0)
}

// Stamp adds a stamp to an entry. timers says whether all members have them.
func (m *Machine) Stamp(data []byte, timers bool, embeddedVersion uint32) []byte {
	s := stamp{Timers: timers, Init: m.program.Init != nil, EmbeddedVersion: embeddedVersion}
	if m.program.WallTime {
		s.WallMs = m.cfg.WallClock().UnixMilli()
	}
	if m.NeedsTime(data) {
		s.TimeMs = m.cfg.Clock.Now().UnixMilli()
	}
	switch {
	case IsBatch(data):
		s.put(data)
	case len(data) >= len(`{"":0}`) && data[len(data)-1] == '}':
		if len(m.program.Outboxes) > 0 {
			data = withNonce(data)
		}
		data = s.appendTo(data)
	}
	return data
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
