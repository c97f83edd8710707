package typed

import (
	"encoding/json"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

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

// bookkeeping is the part of the state that is not the program's.
type bookkeeping struct {
	Sessions          map[string]*writer `json:"writers"`
	EvictionWatermark uint64             `json:"lost"`           // up to this index, results of forgotten writers may be missing
	TimeMs            int64              `json:"time,omitempty"` // the latest log time
	UsedFeatures      []Feature          `json:"features,omitempty"`
	// Fence is set once a feature is used. raftstore 0.4.0 takes it for Lost, and so fails instead of ignoring them.
	Fence string `json:"LOST,omitempty"`
	keyTable
	KeyMark         KeyMark                    `json:"keyMark,omitzero"`
	HintsByTypeHash map[string]json.RawMessage `json:"hints,omitempty"` // of the answers in Writers and Keys
	// EmbeddedVersion is the highest one of any entry.
	EmbeddedVersion uint32 `json:"commandSet,omitempty"`
	// AnnouncedSchemas has the ids of the descriptions that batches may leave out, oldest first.
	AnnouncedSchemas []string `json:"announced,omitempty"`
}

// Stats are the figures behind a machine's metrics. Reading them never waits for the state.
type Stats struct {
	Keys        atomic.Int64
	OldestKeyMs atomic.Int64 // the log time of its first use; 0 without keys
	DroppedKeys atomic.Int64 // before their retention had ended
	Timers      atomic.Int64
	FiredTimers atomic.Int64
	ApplySteps  atomic.Uint64 // how often commands have had the state; it grows while a slow batch makes progress
	warned      time.Time     // of dropped keys; only used by the goroutine that applies the log
}

func (m *Machine) countKeys() {
	m.publishMark()
	oldest := int64(0)
	if len(m.Keys) > 0 {
		oldest = m.Keys[0].TimeMs
	}
	m.Stats.Keys.Store(int64(len(m.Keys)))
	m.Stats.OldestKeyMs.Store(oldest)
}
