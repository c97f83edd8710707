package raftstore

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"math"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/embedded"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/feed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// MachineFor returns the empty Machine of a Replicated, for ExportSnapshot and RecoverPeers. Pass it the same arguments
// as Replicate. It reads only the Conversions, Setup, Init and Embedded of cfg.
func MachineFor[S, C, R any](cfg Config, apply func(*S, C) (R, error)) Machine {
	program, err := completeProgram(cfg, typed.ProgramOf(apply), reflect.TypeFor[Timers[C]]())
	m := newReplicatedMachine(Config{Conversions: cfg.Conversions}, program, nil)
	m.mistake = err
	return m
}

// Setup is the type of Config.Setup; see SetupWith. The zero value does nothing.
type Setup struct {
	state reflect.Type
	run   func(state any) // takes a pointer to the state
}

// SetupWith returns a Setup that calls setup with the empty state, and with every state that is loaded from a
// snapshot or an archive, before anything else sees it. Use it to create maps that are nil, and to rebuild fields
// tagged `json:"-"`. Nodes load snapshots at different times, so setup must change nothing else in a state that it has
// already seen. Like apply, it must be deterministic.
func SetupWith[S any](setup func(*S)) Setup {
	s := Setup{state: reflect.TypeFor[S]()}
	if setup != nil {
		s.run = func(state any) { setup(state.(*S)) }
	}
	return s
}

// completeProgram adds the optional parts of a program. timers is the type of Timers for its commands. If it finds a
// mistake, it leaves that part out.
func completeProgram(cfg Config, p typed.Program, timers reflect.Type) (typed.Program, error) {
	var commandErr, timersErr error
	cfg, setupErr := cfg.withLegacyOptions(p.State)
	p.Embedded = cfg.Embedded
	if cfg.Setup.state == p.State {
		p.Init = cfg.Setup.run
	} else if cfg.Setup.state != nil {
		setupErr = fmt.Errorf("raftstore: Config.Setup takes a *%v, but must take a *%v", cfg.Setup.state, p.State)
	}
	if p.Command == reflect.TypeFor[Command]() {
		commandErr = findKinds(&p)
	} else {
		p.SetTime, commandErr = useTimes(&p, p.Command)
	}
	if p.Timers, timersErr = findTimers(p.State, timers); p.Timers != nil && !p.LogTime {
		timersErr = fmt.Errorf("raftstore: the state has Timers, so %v must embed raftstore.Timed", p.Command)
	}
	_, conversionErr := conversionsFor(p, cfg.Conversions)
	return p, cmp.Or(checkTypes(p), commandErr, timersErr, setupErr, checkCommandsIn(p), checkOutboxes(p), conversionErr)
}

// replicatedMachine is the Machine of a Replicated.
type replicatedMachine struct {
	*typed.Machine
	program  typed.Program
	changes  *feed.Feed // nil offline and in a copy
	mistake  error      // only set offline
	offset   uint64     // of Entry.Index; nodes may differ in it, so it must stay out of the state
	applying Entry      // without its data
	clock    LogClock
	halt     func(error) // stops the node, which calls Apply no more
	store    *Store      // nil offline and in a copy
	advised  sync.Once
	watchers atomic.Int64 // calls of Watch
	outrun   atomic.Int64 // how many of them have ended with ErrTooFarBehind
}

var _ interface {
	Machine
	Stamper
	RestorePreparer
	Recoverer
	Deterministic
	typed.CheckableProgram
} = (*replicatedMachine)(nil)

func newReplicatedMachine(cfg Config, program typed.Program, changes *feed.Feed) *replicatedMachine {
	m := &replicatedMachine{program: program, changes: changes, clock: LogClock{Clock: cfg.Clock}}
	m.halt = func(err error) { panic(err) }
	inner := typed.Config{
		Version: cfg.Version, Logger: cmp.Or(cfg.Logger, slog.Default()), Clock: &m.clock, WallClock: m.clock.local, DataDir: cfg.DataDir,
		Offline: changes == nil, TimerFailed: m.timerFailed, Feed: changes, ErrorOf: errorOf,
		VerifyMarshaled: cfg.VerifyMarshaled, DiscardsResponses: func() bool { return m.store != nil && m.store.proposer.awaited.Load() == 0 },
	}
	if inspect := cfg.Hooks.Inspect; inspect != nil {
		inner.Inspect = func(opaque any) {
			call := opaque.(typed.ApplyCall)
			call.Index += m.offset
			inspect(call)
		}
	}
	inner.Conversions, _ = conversionsFor(program, cfg.Conversions) // completeProgram reports the error
	m.Machine = typed.NewMachine(inner, program)
	if after := cfg.Hooks.AfterApply; after != nil {
		check := func() error { _, err := m.Machine.Snapshot(); return err }
		m.AfterApply = m.hook(func(e Entry) { after(e, check) })
	}
	return m
}

// hook adapts one of the Hooks, which may be nil.
func (m *replicatedMachine) hook(call func(Entry)) typed.Hook {
	if call == nil {
		return nil
	}
	return func(data []byte) { call(Entry{Index: m.applying.Index, Term: m.applying.Term, Data: data}) }
}

func (m *replicatedMachine) ProgramError() error { return m.mistake }

// attach tells the machine which node it runs on.
func (m *replicatedMachine) attach(s *Store) {
	m.store = s
	if m.program.Embedded != nil {
		m.program.Embedded.Attach(embedded.Host{Wrap: typed.WrapEmbedded, Version: s.versions.embeddedVersion, Leads: s.IsLeader})
	}
}

// empty returns another machine for the same program.
func (m *replicatedMachine) empty() Machine {
	second := &replicatedMachine{program: m.program}
	second.Machine = m.CloneEmpty(&second.clock)
	return second
}

func (m *replicatedMachine) timerFailed(name, err string) {
	if m.store != nil && m.store.IsLeader() {
		m.store.log.Warn("raftstore: apply returned an error for the command of a timer", "timer", name, "error", err)
	}
}

func (m *replicatedMachine) Stamp(data []byte, _ uint32) []byte {
	if m.store == nil {
		return m.Machine.Stamp(data, false, 0)
	}
	return m.Machine.Stamp(data, m.program.Timers != nil && m.store.versions.checkFeature(typed.FeatureTimers) == nil, m.store.versions.embeddedVersion())
}

func (m *replicatedMachine) Apply(e Entry) []byte {
	if offset, ok := parseOffsetNotice(e); ok {
		m.offset = offset
		return nil
	}
	m.applying = Entry{Index: e.Index, Term: e.Term}
	answer, err := m.Machine.Apply(e.Index-m.offset, e.Data)
	if err != nil {
		m.halt(err)
	}
	return answer
}

func (m *replicatedMachine) Snapshot() (Snapshot, error) {
	began := time.Now()
	s, err := snapshotOf(m.Machine.Snapshot())
	if took := time.Since(began); took > longPause && m.store != nil && !m.store.cfg.BackgroundSnapshots {
		m.advised.Do(func() {
			m.store.log.Warn("raftstore: a snapshot held up all commands; if apply has no side effects, set Config.BackgroundSnapshots", "took", took.Round(time.Millisecond))
		})
	}
	return s, err
}

func (m *replicatedMachine) DeterministicSnapshot() (Snapshot, error) {
	return m.checksum(fingerprint.Scope{}), nil
}

func (m *replicatedMachine) checksum(scope fingerprint.Scope) Snapshot {
	sum, _ := m.Checksum(scope, math.MaxInt)
	return checksumSnapshot(sum)
}

func checksumSnapshot(sum uint64) Snapshot {
	return encoded{bytes.NewReader(binary.BigEndian.AppendUint64(nil, sum))}
}

func (m *replicatedMachine) PrepareRestore(a ArchiveMeta, cluster string, state io.Reader) (Snapshot, error) {
	return snapshotOf(m.Machine.PrepareRestore(a.Cluster == cluster, m.clock.knownMs(), state))
}

func snapshotOf(data []byte, err error) (Snapshot, error) {
	if err != nil {
		return nil, err
	}
	return encoded{bytes.NewReader(data)}, nil
}

type encoded struct{ *bytes.Reader }

func (encoded) Release() {}
