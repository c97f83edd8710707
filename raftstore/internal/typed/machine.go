package typed

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// maxWriters is how many writers are remembered. A node becomes a new writer each time it starts.
const maxWriters = 1000

// Machine holds the state of a raftstore.Replicated.
type Machine[S, C, R any] struct {
	apply    func(*S, C) (R, error)
	states   *format[S]
	Commands *format[C]
	results  roundtrip.Codec[R]
	setTime  func(*C, time.Time)
	cfg      Config

	mu    sync.RWMutex
	value *S
	bookkeeping
	changed chan struct{} // closed at the next change; nil if nobody waits
}

// Config has the settings of a machine.
type Config struct {
	Version     uint32
	Conversions []Conversion
	Logger      *slog.Logger
	// Clock is a raftstore.LogClock.
	Clock interface {
		Now() time.Time
		Observe(stamp time.Time)
	}
}

// NewMachine returns an empty machine. setTime passes the log time to a command; it is nil if commands need none.
func NewMachine[S, C, R any](cfg Config, apply func(*S, C) (R, error), setTime func(*C, time.Time)) *Machine[S, C, R] {
	return &Machine[S, C, R]{
		apply: apply, setTime: setTime, cfg: cfg,
		states: newFormat[S]("state", cfg), Commands: newFormat[C]("command", cfg), results: roundtrip.NewCodec[R](cfg.Version),
		value: new(S), bookkeeping: bookkeeping{Writers: make(map[string]*writer)},
	}
}

// Accept returns an error for a command that Apply would fail to read.
func (m *Machine[S, C, R]) Accept(data []byte) error {
	if rest, ok := bytes.CutPrefix(data, []byte(`{"shape":"`)); ok && bytes.HasPrefix(rest, []byte(m.Commands.Shape())) {
		return nil
	}
	if _, err := m.decode(data); errors.Is(err, errs.ErrDataLoss) {
		return fmt.Errorf("the leader cannot read the command: %w", err)
	}
	return nil
}

var errNotACommand = errors.New("this is not a command of the program")

// decode returns an entry's command, errs.ErrDataLoss or errNotACommand.
func (m *Machine[S, C, R]) decode(data []byte) (c logEntry[C], err error) {
	if json.Unmarshal(data, &c) == nil && c.Shape == m.Commands.Shape() && c.Writer != "" {
		return c, nil
	}
	var raw rawEntry
	if json.Unmarshal(data, &raw) != nil || raw.Writer == "" {
		return c, errNotACommand
	}
	command, err := m.Commands.read(raw.Command, roundtrip.Notes{Shape: raw.Shape, Zero: raw.Zero, Set: raw.Set, Binary: raw.Binary})
	switch {
	case errors.Is(err, errs.ErrDataLoss):
		return c, err
	case err != nil:
		return c, errNotACommand
	}
	return logEntry[C]{raw.EntryHead, *command}, nil
}

// Apply applies a log entry and returns its encoded answer. If it fails, this node cannot read the command and must stop.
func (m *Machine[S, C, R]) Apply(index uint64, data []byte) (out []byte, isCommand bool, err error) {
	var answer Answer
	switch c, err := m.decode(data); {
	case errors.Is(err, errs.ErrDataLoss):
		return nil, false, fmt.Errorf("log entry %d: %w", index, err)
	case err != nil:
		answer = refusal(err)
	default:
		answer, isCommand = m.once(index, c), true
		answer.Index = index
	}
	out, err = json.Marshal(answer)
	if err != nil {
		panic(err) // can't fail: its parts are valid
	}
	return out, isCommand, nil
}

// once executes a command, unless it has been executed already.
func (m *Machine[S, C, R]) once(index uint64, c logEntry[C]) Answer {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.advance(c.TimeMs)
	w := m.Writers[c.Writer]
	if w == nil {
		m.forgetWriter()
		w = &writer{Results: make(map[uint64]Answer), Lost: m.Lost}
		m.Writers[c.Writer] = w
	}
	w.Index = index
	if before, done := w.Results[c.Number]; done {
		return before
	}
	if c.Since < w.Lost || c.Number < w.Answered { // it may have been executed, or its caller has given up
		return Answer{Forgotten: true}
	}
	if c.Answered > w.Answered {
		w.Answered = c.Answered
		for n := range w.Results {
			if n < w.Answered {
				delete(w.Results, n)
			}
		}
	}
	if m.setTime != nil {
		m.setTime(&c.Command, now)
	}
	answer := m.execute(index, c.Command)
	w.Results[c.Number] = answer
	m.wake()
	return answer
}

// execute calls the program's apply function.
func (m *Machine[S, C, R]) execute(index uint64, command C) Answer {
	returned := false
	defer func() {
		if !returned {
			m.cfg.Logger.Error("raftstore: apply panicked; it will do so on every node and at every start, "+
				"until a release of the program handles this command, for example by returning an error", "index", index)
		}
	}()
	result, err := m.apply(m.value, command)
	returned = true
	if err != nil {
		return refusal(err)
	}
	data, err := m.results.EncodeMessage(result)
	answer := Answer{Result: data}
	if err != nil {
		answer.Lost = ValidText(err.Error())
	}
	if data == nil {
		answer.Error = &answer.Lost // for nodes that don't know Lost
	}
	return answer
}

// forgetWriter makes room for one more writer.
func (m *Machine[S, C, R]) forgetWriter() {
	if len(m.Writers) < maxWriters {
		return
	}
	oldest := ""
	for id, w := range m.Writers { // break ties by id, so that map order doesn't matter
		if o := m.Writers[oldest]; o == nil || w.Index < o.Index || w.Index == o.Index && id < oldest {
			oldest = id
		}
	}
	m.Lost = max(m.Lost, m.Writers[oldest].Index)
	delete(m.Writers, oldest)
}

func (m *Machine[S, C, R]) wake() {
	if m.changed != nil {
		close(m.changed)
		m.changed = nil
	}
}

// Check returns whether the state fulfills a condition and, if not, a channel that is closed
// after the next change.
func (m *Machine[S, C, R]) Check(fulfilled func(*S) bool) (bool, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if fulfilled(m.value) {
		return true, nil
	}
	if m.changed == nil {
		m.changed = make(chan struct{})
	}
	return false, m.changed
}

// Stamp adds the log time to an entry.
func (m *Machine[S, C, R]) Stamp(data []byte, _ uint32) []byte {
	if m.setTime == nil || len(data) < len(`{"":0}`) || data[len(data)-1] != '}' {
		return data
	}
	data = append(data[:len(data)-1], `,"time":`...)
	return append(strconv.AppendInt(data, m.cfg.Clock.Now().UnixMilli(), 10), '}')
}

// advance moves the log time forward to an entry's timestamp, and returns the time for its command.
func (m *Machine[S, C, R]) advance(stampMs int64) time.Time {
	if stampMs == 0 {
		return time.Time{}
	}
	m.TimeMs = max(m.TimeMs, stampMs)
	now := time.UnixMilli(m.TimeMs).UTC()
	m.cfg.Clock.Observe(now)
	return now
}

// View calls read with the state.
func (m *Machine[S, C, R]) View(read func(*S)) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	read(m.value)
}
