package typed

import (
	"encoding/json"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/feed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/outcome"
)

// Machine is the state machine of a raftstore.Replicated. It has no type parameters, because each instantiation would
// take seconds to compile. Instead, states, commands and results are passed as pointers to values of the Program's
// types.
//
// Apply, FinishIndex, Restore and Recover must not be called concurrently. Their caller is referred to as the apply
// goroutine. Other goroutines may read the state at any time, through methods such as View, Wait and WriteSnapshot.
//
// The program's state must be a function of the log alone, and so must everything in the bookkeeping that decides
// whether a command is executed. Neither may depend on this node's clock or configuration, on the order of a map, or on
// whether the node has loaded a snapshot along the way.
type Machine struct {
	program     Program
	types       *catalog // the schemas that this process knows
	stateFormat *format
	Commands    Commands
	cfg         Config
	Stats       Stats
	Usage       *Usage // nil unless the machine belongs to a node
	// Stuck maps the IDs of the messages whose deliveries are stuck on this node to the names of their outboxes.
	Stuck sync.Map
	// BeforeApply and AfterApply implement the raftstore.Hooks of the same names. Either may be nil.
	BeforeApply, AfterApply Hook
	// Outcomes gets the outcome of each command. Once it has found a difference, the machine executes nothing more, and
	// no reader gets the state, until Restore replaces that.
	Outcomes outcome.Tracker

	// mu protects value and bookkeeping. Only the apply goroutine changes them, so it may read them without the lock.
	mu    stateLock
	value any // points to the program's state
	bookkeeping

	// These belong to the apply goroutine.
	current entryEffects
	batch   batch // the batch that is being applied; its slices are reused
	step    stopwatch
	rescue  *Rescue // nil except offline

	topicsPanicked rate.Sometimes // limits the log of topicsOf

	readers   readers
	resultLog outcome.ResultLog
	alarm     alarm

	// These can be read without waiting for mu.
	inUse         atomic.Pointer[[]Feature]    // bookkeeping.UsedFeatures
	usesFormat2   atomic.Bool                  // the cluster has switched to data format 2
	embeddedInUse atomic.Uint32                // bookkeeping.EmbeddedVersion
	pauseID       atomic.Pointer[string]       // bookkeeping.Pause
	disabledKinds atomic.Pointer[[]string]     // bookkeeping.Disabled
	latestKeyMark atomic.Pointer[KeyMark]      // bookkeeping.KeyMark
	refusedTimer  atomic.Pointer[refusedTimer] // the latest, or nil
	held          atomic.Pointer[string]       // the problem of WatchHeld, or nil
	// encodedBytes is the size of the state in the latest snapshot that this machine or a clone has written or loaded. It leaves out
	// a state that was loaded as a stream.
	encodedBytes *atomic.Int64
}

// Config holds the settings of a Machine.
type Config struct {
	Version     uint32 // the program's raftstore.Config.Version
	Conversions []Conversion
	Logger      *slog.Logger
	Clock       Clock // tells the log time
	WallClock   func() time.Time
	// DataDir is only used in the advice that is logged when apply panics.
	DataDir string
	// Feed receives the executed commands, unless it is nil. ErrorOf converts the response of a failed command to the
	// error that watchers see.
	Feed    *feed.Feed
	ErrorOf func(*Response) error
	// Inspect is raftstore.Hooks.Inspect. If set, it is called with an ApplyCall for each command, and must call its
	// Apply.
	Inspect func(call any)
	// VerifyMarshaled is passed on to Inspect as part of the Release.
	VerifyMarshaled bool
	// DiscardsResponses reports whether nobody waits for the response to the current batch, as on a follower. The
	// machine then does not assemble that response. It may be nil.
	DiscardsResponses func() bool
	// Offline means that the machine comes from raftstore.MachineFor.
	Offline bool
	// These are for the metrics and the status of a node. Without a NodeID, there is no Usage.
	NodeID       string
	Leads        func() bool
	KeyRetention time.Duration
	MaxKeys      int
	// ResultsExpireBefore returns the log time before which snapshots omit results. If it is nil, they omit none.
	ResultsExpireBefore func() time.Time
}

// Clock keeps track of the log time. It is implemented by raftstore.LogClock.
type Clock interface {
	Now() time.Time
	// Observe is called with the log time of each stamped entry that is applied.
	Observe(stamp time.Time)
	// Reset is called with the log time of a state that replaces the current one.
	Reset(stamp time.Time)
}

// NewMachine returns a machine with the program's initial state.
func NewMachine(cfg Config, program Program) *Machine {
	types := newCatalog(program, cfg)
	m := &Machine{
		program: program, cfg: cfg, types: types, stateFormat: newFormat(program.State, rootState, "", cfg, types),
		mu: newStateLock(), readers: readers{checkSlot: semaphore.NewWeighted(1)}, alarm: alarm{changed: make(chan struct{}, 1)},
	}
	m.topicsPanicked.Interval, m.encodedBytes = time.Minute, new(atomic.Int64)
	if len(program.Kinds) == 0 {
		m.Commands = uniformCommands{newFormat(program.Command, rootCommand, "", cfg, types), newResultFormat(program.Result, "", cfg, types)}
	} else {
		m.Commands = newByKind(program, cfg, types)
	}
	if len(program.Kinds) > 0 && program.Timers != nil {
		// Timers hold encoded arguments, so the state's type hash must also change with the types of the kinds.
		m.stateFormat.Codec = m.stateFormat.WithNestedTypes(m.Commands.TypeHash())
	}
	if cfg.NodeID != "" {
		m.Usage = newUsage(cfg, program)
	}
	m.install(m.initialized(m.stateFormat.New()), bookkeeping{})
	return m
}

// CloneEmpty returns a new machine for the same program, in which the log can be replayed. The clone shares this
// machine's codecs and schemas, and does not repeat what this machine has logged.
func (m *Machine) CloneEmpty(clock Clock) *Machine {
	program := m.program
	if program.Embedded != nil {
		program.Embedded = program.Embedded.Empty()
	}
	clone := NewMachine(Config{
		Logger: slog.New(slog.DiscardHandler), Clock: clock, DiscardsResponses: func() bool { return true },
		ResultsExpireBefore: m.cfg.ResultsExpireBefore,
	}, program)
	clone.types = m.types
	clone.stateFormat = m.stateFormat
	clone.Commands = m.Commands
	clone.encodedBytes = m.encodedBytes
	return clone
}

// initialized calls the program's Init function, if any, on value, builds the indexes of its ordered maps, and returns value.
func (m *Machine) initialized(value any) any {
	if m.program.Init != nil {
		m.program.Init(value)
	}
	anymap.BuildIndexes(value)
	return value
}

// install replaces the state and the bookkeeping, and updates everything that is derived from them. The caller holds
// mu, unless the machine is not shared yet.
func (m *Machine) install(value any, b bookkeeping) {
	if b.Sessions == nil {
		b.Sessions = make(map[string]*clientSession)
	}
	m.value, m.bookkeeping = value, b
	m.indexDigests()
	m.Outcomes.Reset()
	m.inUse.Store(new(b.UsedFeatures))
	m.embeddedInUse.Store(b.EmbeddedVersion)
	m.pauseID.Store(new(b.Pause))
	m.setDisabled(b.Disabled)
	m.cfg.Clock.Reset(timeOfStamp(m.TimeMs))
	m.dateSessions()
	m.setAlarm()
	m.publishKeyStats()
	m.readers.wake()
}

// bookkeeping is the replicated state that belongs to the machine rather than to the program. It is stored in
// snapshots, so its JSON keys cannot change. Some are older terms: "writers" for client sessions, and "lost" for the
// eviction watermark.
type bookkeeping struct {
	Sessions map[string]*clientSession `json:"writers"` // by EntryHead.SessionID
	// EvictionWatermark is the highest LastIndex of any evicted session. A command that was executed at or below this
	// index may have left no trace in Sessions.
	EvictionWatermark uint64    `json:"lost"`
	TimeMs            int64     `json:"time,omitempty"` // the latest log time
	UsedFeatures      []Feature `json:"features,omitempty"`
	// Fence is only in old snapshots. JSON keys are matched without regard to case, so without this field, it would be decoded as "lost".
	Fence string `json:"LOST,omitempty"`
	keyTable
	digestTable
	KeyMark KeyMark `json:"keyMark,omitzero"`
	// HintsByTypeHash holds the Response.Hints of the cached responses in Sessions and Keys, once for each type.
	HintsByTypeHash map[string]json.RawMessage `json:"hints,omitempty"`
	// EmbeddedVersion is the highest command set of any entry for the embedded machine.
	EmbeddedVersion uint32 `json:"commandSet,omitempty"`
	// AnnouncedSchemas lists the IDs of the schemas that a batch need not include, oldest first.
	AnnouncedSchemas []string `json:"announced,omitempty"`
	// Attempts has the records of attempts by the ID of their message. updateAttempts removes the records of messages that are gone
	// only now and then, and attemptsKept is how many it left the last time.
	Attempts     map[string]Attempts `json:"attempts,omitempty"`
	attemptsKept int
	// Pause is the ID of the cluster's pause, or empty; see pause.go.
	Pause string `json:"pause,omitempty"`
	// Disabled has the sorted names of the kinds that are off; see disable.go. The list is replaced, never modified.
	Disabled []string `json:"disabled,omitempty"`
}

// Stats holds the values behind a machine's metrics. Reading them never waits for the state.
type Stats struct {
	Keys           atomic.Int64 // idempotency keys that are remembered, apart from digests
	Digests        atomic.Int64
	OldestKeyMs    atomic.Int64 // the log time at which the oldest key was first used; 0 without keys
	DroppedKeys    atomic.Int64 // keys that were evicted before their retention had ended
	Timers         atomic.Int64 // pending timers
	FiredTimers    atomic.Int64
	RefusedTimers  atomic.Int64  // fired timers for whose commands apply has returned an error
	ApplySteps     atomic.Uint64 // see applyStep; it grows while a slow batch or a snapshot makes progress
	Watchers       atomic.Int64  // running calls of Watch
	WatchersBehind atomic.Int64  // calls of Watch that have ended with ErrTooFarBehind
	lastWarning    time.Time     // about dropped keys; only used by the apply goroutine
}

// publishKeyStats makes the key mark and the statistics of the keys visible to other goroutines. The caller holds mu.
func (m *Machine) publishKeyStats() {
	if last := m.latestKeyMark.Load(); last == nil || *last != m.KeyMark {
		m.latestKeyMark.Store(new(m.KeyMark))
	}
	oldest := int64(0)
	if len(m.Keys) > 0 {
		oldest = m.Keys[0].TimeMs
	}
	if len(m.Digests) > 0 {
		oldest = m.Digests[0].FirstMs
	}
	m.Stats.Digests.Store(int64(m.digestCount))
	m.Stats.Keys.Store(int64(len(m.Keys)))
	m.Stats.OldestKeyMs.Store(oldest)
}
