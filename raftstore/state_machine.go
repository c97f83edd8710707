package raftstore

import (
	"context"
	"io"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/internal/statemachine"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/outcome"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
)

// stateMachine is all that the core knows about what it replicates. It has two implementations: plainMachine adapts a Machine
// that was given to Open, and the machine behind Replicate is in replicated_machine.go. The core never asks which one it has.
type stateMachine interface {
	// Its Apply gets only the notices that the applier makes up; see offsetNotice.
	Machine
	RestorePreparer

	traits() traits
	// bind is called with the machine's applier, before the first entry.
	bind(a *applier)
	// attach is called if that applier belongs to a node, before raft starts.
	attach(s *Store) error
	// beforeStop is called when that node begins to close, and can still commit commands.
	beforeStop(ctx context.Context)

	// The next methods get proposals. A proposal may be a batch of the machine's own commands.

	// checkCommand returns an error for a proposal that this release cannot execute.
	checkCommand(data []byte) error
	// checkForwarded is called on the leader. It returns an error, or a response that the follower gets in place of a result, or neither.
	checkForwarded(data []byte) (response []byte, err error)
	countCommands(data []byte) int
	// CountGrowing returns how many of the commands may add to the state. The caller holds the applier's lock.
	CountGrowing(data []byte) int
	// largestCommand returns the size to which Config.MaxCommandBytes applies.
	largestCommand(data []byte) int

	// The applier calls the next methods with its lock held.

	// applyAt applies a proposal that the leader has appended at the given time.
	applyAt(e Entry, appendedAt time.Time) []byte
	// advance says that the state has reached one of raft's indexes. offset is as in offsetNotice.
	advance(index, offset uint64)
	// restored follows the Restore of a snapshot in which no command has come after this one of raft's indexes.
	restored(lastCommand uint64)
	// beginSnapshot returns how the next snapshot is taken, and that snapshot unless the method is encodeLive.
	beginSnapshot() (snapshotMethod, Snapshot)

	// prepareSnapshot is called before raft is asked for a snapshot, without that lock.
	prepareSnapshot()
	// shouldRepeatSnapshot reports whether the latest snapshot has failed, but would now be taken in another way.
	shouldRepeatSnapshot() bool
	// hasCopy reports whether the memory holds a second copy of the state.
	hasCopy() bool
	// prepareComparison completes a request for checksums, and returns Verification.SkippedFields.
	prepareComparison(req *peerrpc.Request) (skipped []string)
	// StateTypeHash identifies the types of the state in the reply to such a request, or is empty.
	StateTypeHash() string

	// The next methods matter only with traits.switchesBuilds.

	// checkReplayable returns an error if this release cannot apply commands with this version in force.
	checkReplayable(version uint32) error
	// latestChange returns the highest version up to this one at which the logic of a command has changed, or 0.
	latestChange(version uint32) uint32
	// awaitReaders waits until no reader holds the state.
	awaitReaders(ctx context.Context) error
	// exactChecksum returns the checksum of a switch, or 0 if there is none.
	exactChecksum(ctx context.Context, resultsFromMs int64) uint64
	// WriteSnapshot writes the state of a switch, and adopt loads it.
	WriteSnapshot(w io.Writer) (int64, error)
	adopt(state io.Reader) error

	// The next methods are for operators. Only those with a context may block.

	// IsEmpty reports whether the state is known to hold no data.
	IsEmpty(ctx context.Context) bool
	// checkPause returns ErrCannotPause if the machine has effects that a pause holds back, and a member may ignore the pause.
	checkPause(ctx context.Context) error
	completeStatus(st *Status)
	// Troubles and Warnings return the machine's parts of Member.Problem and Member.Warning. Some may be empty.
	Troubles() []string
	Warnings() []string
	// whyBlocked says what keeps the machine from applying commands, or is empty if it does not know.
	whyBlocked() string
	Collectors() []prometheus.Collector
}

// traits say which of the core's services a machine takes, and give those services what they need. They never change.
type traits struct {
	statemachine.Traits
	version         uint32 // the default of Config.Version, or 0
	embeddedVersion uint32 // the command set of an embedded machine, or 0
	dataFormat      uint32 // the oldest data format in which it is written, or 0 if it has no such formats

	// Each of these functions may be nil.
	stamp   func(data []byte, version uint32) []byte // see Stamper
	recover func(now time.Time) error                // see Recoverer
	// captureChecksum returns a snapshot that writes the same bytes for equal states. The caller holds the applier's lock.
	captureChecksum func(ctx context.Context, req *peerrpc.Request) (Snapshot, error)

	hashesCopies  bool // captureChecksum holds up commands, so routine comparisons hash rebuilt copies
	skipsIndexes  bool // no index may stand for two states; see offsets.go
	skipsCommands bool // a replay leaves out some commands
	retries       bool // its nodes repeat a command for as long as there is no leader

	clock *LogClock      // its log time
	steps *atomic.Uint64 // grows while one long entry or snapshot makes progress

	// switchesBuilds means that only one build at a time acts as the leader, and that the outcomes of commands are recorded and
	// compared; see builds.go and logic.go. The remaining fields are zero without it.
	switchesBuilds bool
	build          format.Build // see stateOrigin
	types          uint64       // likewise
	commands       []uint32     // likewise
	features       []string     // see liveness.Hello
	kindHashes     []byte       // likewise
	kindNames      []string     // for outcome.Difference.Describe
	outcomes       *outcome.Tracker
	results        *outcome.ResultLog
}

// snapshotMethod is one of the ways to take a snapshot.
type snapshotMethod int32

const (
	encodeLive snapshotMethod = iota // commands wait for Machine.Snapshot
	encodeCopy                       // a second copy of the state is built and encoded in the background
	streamLive                       // commands wait while the state is written to the disk; the snapshot releases the applier's lock
)

// adapt returns m as the core sees it.
func adapt(m Machine) stateMachine {
	if complete, ok := m.(stateMachine); ok {
		return complete
	}
	return plainMachine{m}
}

// lazySnapshot is a Snapshot that has nothing to release, and does all its work in WriteTo.
type lazySnapshot func(io.Writer) (int64, error)

func (f lazySnapshot) WriteTo(w io.Writer) (int64, error) { return f(w) }
func (lazySnapshot) Release()                             {}
