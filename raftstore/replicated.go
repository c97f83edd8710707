package raftstore

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/embedded"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/feed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/inside"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/sender"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// A Replicated is a Store whose Machine is a typed.Machine, with a client session on top. This file opens one, and adapts
// the machine. Its other subjects are writes (replicated_do.go), reads (read.go), watches (replicated_watch.go), kinds of
// command (replicated_kinds.go), the checks of a program's types (replicated_program.go), and time (logtime.go).

// Replicated is a node with a replicated value of type S. Commands of type C change it, and have
// results of type R. Its Store is for everything else, such as the members, or work that only the
// leader may do. Don't call Propose: the guarantees of Do don't apply to it.
type Replicated[S, C, R any] struct {
	*Store
	inner *replicated
	nodeHandle
}

// replicated is the part of a Replicated that needs no type parameters. Keeping it apart means that it is compiled once,
// and not for each program's types.
type replicated struct {
	*Store
	machine *replicatedMachine
	opened  time.Time
	window  *proposal.Window // bounds the commands in progress
	backlog backlog          // their space that is not freed yet
	sender  *sender.Sender   // this node's client session
	feed    feed.Feed        // the latest commands, for Watch
	// observedIndex is a committed log index that covers every command that was acknowledged before this node started, or
	// by its Do. It is 0 until the node has heard from a leader.
	observedIndex watermark
	serving       atomic.Pointer[context.Context] // ends when the node closes or is removed; see maintainServing

	leaderCheck leaderCheck
}

// Replicate opens a node whose state is a value of type S, initially its zero value. apply executes a
// command, on every node and in the same order. It must be deterministic: no clock, randomness, I/O or
// map order may influence the state or the result. For the time, see Timed. If it returns an error, it
// should leave the state as it was. The nodes compare checksums of their results, and warn in their Logger and a
// metric if these differ. Store.Verify compares their states.
//
// A panic in apply ends the process. The command is in the log by then, so it ends the other
// nodes too, and every later start. No data is lost: start a release in which apply handles that
// command, for example by returning an error.
//
// State, commands and results are stored as JSON, so their fields must be exported, or tagged
// `json:"-"` if they are only caches. What JSON would lose or change is never lost silently:
//
//   - Do refuses such a command.
//   - Such a state is not saved as a snapshot. The node keeps serving and keeps its log, and
//     reports the field in its Logger and in Member.Problem.
//   - A node whose types can't hold a stored command or state stops; see Store.Failed. Convert
//     and Dropped are for types that change between releases.
//
// To give each kind of command its own types, pass Kinds.Apply. For a state of more than a few megabytes, set
// Config.BackgroundSnapshots.
func Replicate[S, C, R any](ctx context.Context, cfg Config, apply func(*S, C) (R, error)) (*Replicated[S, C, R], error) {
	if apply == nil {
		return nil, errors.New("raftstore: Replicate needs an apply function")
	}
	r, err := replicate(ctx, cfg, typed.ProgramOf(apply), reflect.TypeFor[Timers[C]]())
	if err != nil {
		return nil, err
	}
	return &Replicated[S, C, R]{Store: r.Store, inner: r, nodeHandle: r.handle()}, nil
}

// replicate is Replicate without type parameters. timers is the type of Timers for the program's commands.
func replicate(ctx context.Context, cfg Config, program typed.Program, timers reflect.Type) (*replicated, error) {
	program, err := completeProgram(cfg, program, timers)
	if err != nil {
		return nil, err
	}
	if program.Timers != nil && cfg.Version < firstFeatureVersion {
		return nil, fmt.Errorf("raftstore: a state with Timers needs a Config.Version of at least %d", firstFeatureVersion)
	}
	own := cfg.withDefaults()
	own.Logger = own.Logger.With("node", cfg.NodeID)
	warnAboutMapKeys(own.Logger, program)
	r := &replicated{opened: time.Now(), window: proposal.NewWindow()}
	r.observedIndex.changed = make(chan struct{})
	r.machine = newReplicatedMachine(own, program, &r.feed)
	if r.Store, err = Open(ctx, cfg, r.machine); err != nil {
		return nil, err
	}
	r.sender = r.newSender()
	r.maintainServing()
	r.node.Background.Go(func() { r.sender.Run(r.node.Closing) })
	r.node.Background.Go(r.initObservedIndex)
	r.node.Background.Go(r.verifier.compareResults)
	r.node.Background.Go(r.restorer.alignOffsets)
	if program.Timers != nil {
		r.node.Background.Go(func() { _ = r.RunWhileLeader(r.node.Gate.Ctx, r.fireTimers) }) // only fails when the node stops
	}
	if len(program.Kinds) > 0 {
		r.node.Background.Go(func() { _ = r.RunWhileLeader(r.node.Gate.Ctx, r.recordKinds) }) // likewise
	}
	return r, nil
}

// maintainServing sets r.serving, and starts a goroutine that ends that context when the node is removed or closes.
func (r *replicated) maintainServing() {
	renew := func() context.CancelCauseFunc {
		ctx, cancel := context.WithCancelCause(context.Background())
		r.serving.Store(&ctx)
		return cancel
	}
	stop := renew()
	r.node.Background.Go(func() {
		for retry.Sleep(r.node.Gate.Ctx, liveness.EchoInterval) {
			if err := r.reporter.removalErr(); err != nil {
				stop(err)
				stop = renew() // the node may be added again
			}
		}
		<-r.node.Closing
		stop(ErrClosed)
	})
}

// whileServing derives a context that also ends when the node closes or is removed. Pass errors that it may have caused to
// stopCause.
func (r *replicated) whileServing(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	serving := *r.serving.Load()
	stop := context.AfterFunc(serving, func() { cancel(context.Cause(serving)) })
	return ctx, func() { stop(); cancel(nil) }
}

// stopCause returns err, unless that is merely the error of serving, a context that whileServing has derived from ctx. It
// then returns why serving has ended: the error of ctx, ErrRemoved or ErrClosed, together with any failure of the node.
func (r *replicated) stopCause(ctx, serving context.Context, err error) error {
	if err == nil || !errors.Is(err, serving.Err()) {
		return err
	}
	err = cmp.Or(ctx.Err(), context.Cause(serving))
	if failure := r.Err(); failure != nil {
		return fmt.Errorf("%w: %w", err, failure)
	}
	return err
}

// A Replicated and a Kind embed these handles, through which the packages outbox and httpapi reach internals that are not
// exported.
type (
	nodeHandle = inside.Handle[inside.Node]
	kindHandle = inside.Handle[typed.Kind]
)

// handle returns this node's nodeHandle.
func (r *replicated) handle() nodeHandle {
	return inside.Wrap(&inside.Node{
		Logger: r.log, Registerer: r.cfg.Registerer, ID: r.cfg.NodeID, Kinds: r.machine.program.Kinds,
		SupportsKeys: r.cfg.Version >= firstFeatureVersion, HasTopics: hasTopics(r.machine.program), LatestKeyMark: r.machine.LatestKeyMark,
		Cluster: func() string {
			if md := r.applier.metadata.Load(); md != nil {
				return md.Cluster
			}
			return ""
		},
		IndexOffset: func() uint64 { return r.applier.metadata.Load().Offset().Add },
		Do: func(ctx context.Context, key string, command any) (any, error) {
			if err := r.awaitKeys(ctx); err != nil {
				return nil, err
			}
			md := &oneCommand[Command, any]{command: command.(Command)}
			r.execute(ctx, md, 1, key)
			return md.Result, md.Err
		},
		CausesOf: func(err any) []string {
			if causes := err.(*CommandError).causes; causes != nil {
				return *causes
			}
			return nil
		},
	})
}

// replicatedMachine is the Machine of a Replicated. It adapts a typed.Machine to the interfaces of this package. The same
// type serves offline commands (see MachineFor) and the rebuilder's copies, where it has no node.
type replicatedMachine struct {
	*typed.Machine
	program        typed.Program
	changes        *feed.Feed // nil offline and in a copy
	programErr     error      // what MachineFor has found wrong with the program; nil in a node
	offset         uint64     // of the external indexes; nodes may differ in it, so it must stay out of the state
	applying       Entry      // the entry being applied, without its data; for the hooks
	clock          LogClock
	halt           func(error)  // stops the node, which then calls Apply no more
	store          *Store       // nil offline and in a copy
	adviseOnce     sync.Once    // for the advice to set Config.BackgroundSnapshots
	watchers       atomic.Int64 // running calls of Watch
	watchersBehind atomic.Int64 // calls of Watch that have ended with ErrTooFarBehind
}

var _ interface {
	Machine
	Stamper
	RestorePreparer
	Recoverer
	Deterministic
	typed.CheckableProgram
} = (*replicatedMachine)(nil)

// MachineFor returns the empty Machine of a Replicated, for ExportSnapshot and RecoverPeers. Pass it the same arguments
// as Replicate. It reads only the Conversions, Setup, Init and Embedded of cfg.
func MachineFor[S, C, R any](cfg Config, apply func(*S, C) (R, error)) Machine {
	program, err := completeProgram(cfg, typed.ProgramOf(apply), reflect.TypeFor[Timers[C]]())
	m := newReplicatedMachine(Config{Conversions: cfg.Conversions}, program, nil)
	m.programErr = err
	return m
}

// newReplicatedMachine returns an empty machine for a program. changes is nil for an offline command.
func newReplicatedMachine(cfg Config, program typed.Program, changes *feed.Feed) *replicatedMachine {
	m := &replicatedMachine{program: program, changes: changes, clock: LogClock{Clock: cfg.Clock}}
	m.halt = func(err error) { panic(err) } // until newApplier replaces it
	inner := typed.Config{
		Version: cfg.Version, Logger: cmp.Or(cfg.Logger, slog.Default()), Clock: &m.clock, WallClock: m.clock.local, DataDir: cfg.DataDir,
		Offline: changes == nil, TimerFailed: m.timerFailed, Feed: changes, ErrorOf: errorOf,
		VerifyMarshaled:   cfg.VerifyMarshaled,
		DiscardsResponses: func() bool { return m.store != nil && m.store.proposer.entriesInFlight.Load() == 0 },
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

// hook turns one of the Hooks, which may be nil, into a function that the typed.Machine calls for each command of a batch.
func (m *replicatedMachine) hook(call func(Entry)) typed.Hook {
	if call == nil {
		return nil
	}
	return func(data []byte) { call(Entry{Index: m.applying.Index, Term: m.applying.Term, Data: data}) }
}

// ProgramError implements typed.CheckableProgram.
func (m *replicatedMachine) ProgramError() error { return m.programErr }

// attach tells the machine which node it runs on.
func (m *replicatedMachine) attach(s *Store) {
	m.store = s
	if m.program.Embedded != nil {
		m.program.Embedded.Attach(embedded.Host{Wrap: typed.WrapEmbedded, Version: s.versions.embeddedVersion, Leads: s.IsLeader})
	}
}

// newEmpty returns an empty machine for the same program, without a node. The rebuilder builds its copies in one.
func (m *replicatedMachine) newEmpty() Machine {
	clone := &replicatedMachine{program: m.program}
	clone.Machine = m.CloneEmpty(&clone.clock)
	return clone
}

// timerFailed logs the error of a timer's command, which has no caller to go to. Every node applies that command, but only
// the leader logs.
func (m *replicatedMachine) timerFailed(name, err string) {
	if m.store != nil && m.store.IsLeader() {
		m.store.log.Warn("raftstore: apply returned an error for the command of a timer", "timer", name, "error", err)
	}
}

// Stamp implements Stamper. Besides the time, the stamp says whether all members support timers, and which command set of
// the embedded machine they have, so that every node applies the entry alike.
func (m *replicatedMachine) Stamp(data []byte, _ uint32) []byte {
	if m.store == nil {
		return m.Machine.Stamp(data, false, 0)
	}
	timersEnabled := m.program.Timers != nil && m.store.versions.checkFeature(typed.FeatureTimers) == nil
	return m.Machine.Stamp(data, timersEnabled, m.store.versions.embeddedVersion())
}

// Apply implements Machine. e.Index is an external index, but the typed.Machine gets raft's, which is the same on all
// nodes. A command that cannot be read halts the node.
func (m *replicatedMachine) Apply(e Entry) []byte {
	if offset, ok := parseOffsetNotice(e); ok {
		m.offset = offset
		return nil
	}
	m.applying = Entry{Index: e.Index, Term: e.Term}
	response, err := m.Machine.Apply(e.Index-m.offset, e.Data)
	if err != nil {
		m.halt(err)
	}
	return response
}

// Snapshot implements Machine. A Go value cannot be captured in constant time, so it encodes the whole state at once, which
// holds up commands; see rebuilder.
func (m *replicatedMachine) Snapshot() (Snapshot, error) {
	began := time.Now()
	s, err := snapshotOf(m.Machine.Snapshot())
	if took := time.Since(began); took > longPause && m.store != nil && !m.store.cfg.BackgroundSnapshots {
		m.adviseOnce.Do(func() {
			m.store.log.Warn("raftstore: a snapshot held up all commands; if apply has no side effects, set Config.BackgroundSnapshots",
				"took", took.Round(time.Millisecond))
		})
	}
	return s, err
}

// DeterministicSnapshot implements Deterministic. The snapshot has only a checksum, because equal states may have different
// JSON.
func (m *replicatedMachine) DeterministicSnapshot() (Snapshot, error) {
	return m.checksum(fingerprint.Scope{}), nil
}

// checksum returns a Snapshot with the checksum of the whole live state.
func (m *replicatedMachine) checksum(scope fingerprint.Scope) Snapshot {
	sum, _ := m.Checksum(scope, math.MaxInt)
	return checksumSnapshot(sum)
}

// checksumSnapshot returns a Snapshot that writes just sum.
func checksumSnapshot(sum uint64) Snapshot {
	return bytesSnapshot{bytes.NewReader(binary.BigEndian.AppendUint64(nil, sum))}
}

// PrepareRestore implements RestorePreparer.
func (m *replicatedMachine) PrepareRestore(a ArchiveMeta, cluster string, state io.Reader) (Snapshot, error) {
	return snapshotOf(m.Machine.PrepareRestore(a.Cluster == cluster, m.clock.knownMs(), state))
}

// snapshotOf wraps an encoded state as a Snapshot, unless err is set.
func snapshotOf(data []byte, err error) (Snapshot, error) {
	if err != nil {
		return nil, err
	}
	return bytesSnapshot{bytes.NewReader(data)}, nil
}

// bytesSnapshot is a Snapshot that is already encoded in memory.
type bytesSnapshot struct{ *bytes.Reader }

func (bytesSnapshot) Release() {}
