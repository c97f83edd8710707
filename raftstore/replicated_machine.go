package raftstore

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"math"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/ha-dispatcher/ha-dispatcher/internal/statemachine"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/build"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/feed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// replicatedMachine is the stateMachine of a Replicated. It adapts a typed.Machine to that interface. The same
// type serves offline commands (see MachineFor) and the rebuilder's copies, where it has no node.
type replicatedMachine struct {
	*typed.Machine
	program      typed.Program
	build        format.Build // zero in a copy
	typesSum     uint64       // identifies the types of the state, whatever the version; 0 in a copy
	changes      *feed.Feed   // nil offline and in a copy
	offset       uint64       // external index minus raft's; may differ between nodes, so it must stay out of the state
	applying     Entry        // the entry being applied, without its data; for the hooks
	clock        LogClock
	applier      *applier     // nil until bind
	host         *machineHost // nil offline and in a copy
	rebuilder    *rebuilder   // likewise
	beganAttempt atomic.Bool  // this process has recorded an attempt at a delivery
}

var _ stateMachine = (*replicatedMachine)(nil)

// machineHost is a replicatedMachine together with the node that it runs on.
type machineHost struct {
	*Store
	machine *replicatedMachine
}

// hostOf returns the machineHost of a Replicated, or nil if s has another machine.
func hostOf(s *Store) *machineHost {
	if m, ok := s.applier.machine.(*replicatedMachine); ok {
		return m.host
	}
	return nil
}

// MachineFor returns the empty Machine of a Replicated, for ExportSnapshot and RecoverPeers. Pass it the same arguments
// as Replicate. It reads only the Conversions, Setup, Version, Build, ReplaysFrom and KeyRetention of cfg.
// Without a KeyRetention, its snapshots omit no results.
func MachineFor[S, C, R any](cfg Config, apply func(*S, C) (R, error)) Machine {
	program := completeProgram(cfg, typed.ProgramOf(apply), reflect.TypeFor[Timers[C]]())
	m := newReplicatedMachine(Config{KeyRetention: cfg.KeyRetention}, program, nil)
	m.build, _ = buildOf(cfg) // without a name, the replay marks no state as foreign
	return m
}

// buildOf returns the build that cfg names, by default after the executable.
func buildOf(cfg Config) (b format.Build, err error) {
	b = format.Build{Version: cfg.Version, Name: cfg.Build}
	if b.Name == "" {
		b.Name, err = build.OfExecutable()
	}
	return b, err
}

// newReplicatedMachine returns an empty machine for a program. changes is nil for an offline command.
func newReplicatedMachine(cfg Config, program typed.Program, changes *feed.Feed) *replicatedMachine {
	m := &replicatedMachine{program: program, changes: changes, clock: LogClock{Clock: cfg.Clock}}
	m.typesSum = fingerprint.TypesSum(program.State, program.KindArgs())
	inner := typed.Config{
		Version: cfg.Version, Logger: cmp.Or(cfg.Logger, slog.Default()), Clock: &m.clock, WallClock: m.clock.local, DataDir: cfg.DataDir,
		Offline: changes == nil, Feed: changes, ErrorOf: errorOf,
		VerifyMarshaled: cfg.VerifyMarshaled, Conversions: program.Conversions,
		NodeID: cfg.NodeID, KeyRetention: cfg.KeyRetention, MaxKeys: cfg.MaxKeys,
		Leads:             func() bool { return m.host != nil && m.host.IsLeader() },
		DiscardsResponses: func() bool { return m.host != nil && m.host.proposer.entriesInFlight.Load() == 0 },
	}
	if cfg.KeyRetention > 0 { // an offline command may not know it
		inner.ResultsExpireBefore = func() time.Time { return m.clock.Now().Add(-cfg.KeyRetention) }
	}
	if inspect := cfg.Hooks.Inspect; inspect != nil {
		inner.Inspect = func(opaque any) {
			call := opaque.(typed.ApplyCall)
			call.Index += m.offset
			inspect(call)
		}
	}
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
	return func(data []byte) {
		e := m.applying
		e.Data = data
		call(e)
	}
}

func (m *replicatedMachine) traits() traits {
	t := traits{
		dataFormat: format.DataFormat2, clock: &m.clock, steps: &m.Stats.ApplySteps,
		stamp: m.Stamp, recover: m.Recover, captureChecksum: m.captureChecksum, hashesCopies: true, skipsIndexes: true, retries: true,
		skipsCommands: m.SkipsCommands(), switchesBuilds: true, build: m.build, types: m.typesSum,
		features: m.Features(), kindHashes: m.KindHashes(), kindNames: m.KindNames(), outcomes: &m.Outcomes, results: m.ResultLog(),
	}
	t.IsHousekeeping = typed.IsKindsEntry
	t.embeddedVersion, _ = m.EmbeddedVersions()
	if m.Usage != nil {
		t.commands = m.Usage.Sums
	}
	return t
}

func (m *replicatedMachine) bind(a *applier) {
	m.applier = a
	if m.Usage != nil {
		m.Usage.Executed = a.trackExecution
	}
	// One call of applyAt executes a whole batch, so only the machine can run the hook before each command.
	m.BeforeApply = m.hook(a.hooks.BeforeApply)
	a.hooks.BeforeApply = nil
}

func (m *replicatedMachine) attach(s *Store) error {
	m.host = &machineHost{s, m}
	m.rebuilder = &rebuilder{machineHost: m.host, copySlot: semaphore.NewWeighted(1)}
	if m.program.Embedded != nil {
		m.program.Embedded.Attach(statemachine.Host{Wrap: typed.WrapEmbedded, Version: m.host.embeddedVersion, Leads: s.IsLeader})
	}
	return m.host.allowRollback()
}

// halt stops the node, which then calls Apply no more.
func (m *replicatedMachine) halt(err error) {
	if m.applier == nil {
		panic(err)
	}
	m.applier.halt(err)
}

// checkCommand accepts everything, because checkForwarded and applyAt find what this release cannot read.
func (m *replicatedMachine) checkCommand([]byte) error { return nil }

func (m *replicatedMachine) countCommands(data []byte) int  { return typed.CountCommands(data) }
func (m *replicatedMachine) largestCommand(data []byte) int { return typed.MaxCommandSize(data) }

func (m *replicatedMachine) checkForwarded(data []byte) (response []byte, err error) {
	// Without its schema, the command cannot be validated, so the follower must resend it with the schema.
	// Appending it is not safe: an entry that has yet to be applied may announce types that this node cannot read.
	if m.LacksSchema(data) {
		return typed.NeedsSchemaResponse(m.applier.applied.get(), data), nil
	}
	return nil, m.Accept(data)
}

// newEmpty returns an empty machine for the same program, without a node. The rebuilder builds its copies in one.
func (m *replicatedMachine) newEmpty() *replicatedMachine {
	clone := &replicatedMachine{program: m.program}
	clone.Machine = m.CloneEmpty(&clone.clock)
	return clone
}

// Stamp implements Stamper. Besides the time, the stamp says whether all members support timers, and which command set of
// the embedded machine they have, so that every node applies the entry alike.
func (m *replicatedMachine) Stamp(data []byte, _ uint32) []byte {
	if m.host == nil { // without a node, nothing is known about the members
		return m.Machine.Stamp(data, typed.Support{Offsets: true, Digests: true})
	}
	h := m.host
	upgraded := h.allFixZones()
	return m.Machine.Stamp(data, typed.Support{
		Timers: m.program.Timers != nil && h.allHaveTimers(), EmbeddedVersion: h.embeddedVersion(),
		Offsets: upgraded, Digests: upgraded && (m.InUse(typed.FeatureDigests) || h.allHeardFrom()),
	})
}

// Apply implements Machine.
func (m *replicatedMachine) Apply(e Entry) []byte { return m.applyAt(e, time.Time{}) }

// applyAt applies an entry that the leader has appended at the given time, which may be zero. e.Index is an external index, but the
// typed.Machine gets raft's, which is the same on all nodes. A command that cannot be read halts the node.
func (m *replicatedMachine) applyAt(e Entry, appendedAt time.Time) []byte {
	if offset, ok := parseOffsetNotice(e); ok {
		m.offset = offset
		return nil
	}
	m.applying = Entry{Index: e.Index, Term: e.Term, MinVersion: e.MinVersion}
	if err := m.checkReplayable(e.MinVersion); err != nil {
		m.halt(err)
		return nil
	}
	response, err := m.Machine.Apply(typed.EntryInfo{Index: e.Index - m.offset, VersionInForce: e.MinVersion, AppendedAt: appendedAt}, e.Data)
	if err != nil {
		m.halt(err)
	}
	return response
}

// checkReplayable returns an error if this release lacks the functions for commands with this version in force. 0 stands
// for no version.
func (m *replicatedMachine) checkReplayable(version uint32) error {
	if version == 0 || version >= m.program.ReplaysFrom {
		return nil
	}
	return fmt.Errorf("%w: this node needs the functions of version %d, but Config.ReplaysFrom is %d. Go back to the previous "+
		"release. Delete old functions only once its status says so, and set Config.ReplaysFrom to the number that it names",
		ErrLogicChanged, version, m.program.ReplaysFrom)
}

func (m *replicatedMachine) latestChange(version uint32) uint32 {
	return m.program.LatestChange(version)
}

func (m *replicatedMachine) advance(index, offset uint64) {
	if m.changes != nil {
		m.changes.SetHead(index, offset)
	}
	m.FinishIndex(index)
}

func (m *replicatedMachine) restored(lastCommand uint64) {
	if m.changes != nil {
		m.changes.ExtendBackTo(lastCommand)
	}
}

func (m *replicatedMachine) awaitReaders(ctx context.Context) error {
	return m.View(ctx, "", func(any) {})
}

// Snapshot implements Machine. A Go value cannot be captured in constant time, so it encodes the whole state at once, which
// holds up commands; see rebuilder. The bookkeeping is encoded only when the snapshot is written.
func (m *replicatedMachine) Snapshot() (Snapshot, error) {
	began := time.Now()
	var state roundtrip.Buffer
	writeRest, err := m.BeginSnapshot(&state)
	m.reportPause(time.Since(began))
	if err != nil {
		return nil, err
	}
	return lazySnapshot(func(w io.Writer) (int64, error) {
		n, err := w.Write(state.Take())
		if err != nil {
			return int64(n), err
		}
		return writeRest(w)
	}), nil
}

// reportPause reports a snapshot of the live state that has held up commands for long: in the log and, after a very long pause, in the
// node's status until a background snapshot succeeds.
func (m *replicatedMachine) reportPause(took time.Duration) {
	if took <= longPause || m.host == nil || m.host.node.Gate.Ctx.Err() != nil {
		return
	}
	text := fmt.Sprintf("a snapshot has held up all commands for %v", took.Round(time.Millisecond))
	if m.rebuilder.nextMethod() == streamLive {
		text += ", because " + errNoRoomForCopy.Error()
	}
	m.host.node.Logger.Warn("raftstore: " + text)
	if took >= veryLongPause {
		m.host.reporter.snapshotPause.Store(&text)
	}
}

// adopt loads the state of a switch. The log time goes on, because the history is the same.
func (m *replicatedMachine) adopt(state io.Reader) error {
	defer m.clock.preserve()()
	return m.Adopt(state)
}

func (m *replicatedMachine) prepareComparison(req *peerrpc.Request) (skipped []string) {
	var opaque []string // the stored fields that are only compared with Config.VerifyMarshaled
	for path, t := range fingerprint.WalkTypes(m.program.State, m.program.KindArgs()) {
		if fingerprint.IsOpaque(t) {
			opaque = append(opaque, path)
		}
	}
	req.Flat = true
	if !m.host.cfg.VerifyMarshaled {
		return opaque
	}
	req.Marshaled = len(opaque) > 0
	return nil
}

// captureChecksum returns a snapshot that has only a checksum, because equal states may have different JSON.
func (m *replicatedMachine) captureChecksum(ctx context.Context, req *peerrpc.Request) (Snapshot, error) {
	scope := fingerprint.Scope{Marshaled: req.Marshaled, Flat: req.Flat}
	if req.Routine {
		return m.rebuilder.checksum(ctx, scope), nil
	}
	return m.checksum(scope), nil
}

// checksum returns a Snapshot with the checksum of the whole live state.
func (m *replicatedMachine) checksum(scope fingerprint.Scope) Snapshot {
	sum, _ := m.Checksum(scope, math.MaxInt)
	return checksumSnapshot(sum)
}

// exactChecksum returns the checksum of a switch, which also covers the types, or 0 if there is none.
func (m *replicatedMachine) exactChecksum(ctx context.Context, resultsFromMs int64) uint64 {
	if sum := m.ExactChecksum(ctx, resultsFromMs); sum != 0 {
		return fingerprint.Combine(m.typesSum, sum)
	}
	return 0
}

// PrepareRestore implements RestorePreparer.
func (m *replicatedMachine) PrepareRestore(a ArchiveMeta, cluster string, state io.Reader) (Snapshot, error) {
	sameCluster := a.Cluster == cluster
	data, err := m.Machine.PrepareRestore(sameCluster, m.clock.knownMs(), state)
	if err != nil {
		return nil, err
	}
	if err := m.checkRestoredKinds(data); err != nil {
		return nil, err
	}
	return lazySnapshot(bytes.NewReader(data).WriteTo), nil
}

// checksumSnapshot returns a Snapshot that writes just sum.
func checksumSnapshot(sum uint64) Snapshot {
	return lazySnapshot(bytes.NewReader(binary.BigEndian.AppendUint64(nil, sum)).WriteTo)
}

func (m *replicatedMachine) completeStatus(st *Status) {
	st.Pause = m.PauseID()
	st.DisabledKinds = slices.Clone(m.DisabledKinds())
}

func (m *replicatedMachine) whyBlocked() string {
	if !m.HasReaders() {
		return ""
	}
	return "a function that was passed to Read or Wait has not returned; it should only copy what it needs"
}
