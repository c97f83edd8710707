package raftstore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/feed"
)

// This file has the package's errors, and Retry, which acts on what they say about a command's outcome.

// The errors of this package, for errors.Is. Each comment says whether the
// command may have been executed.
var (
	// ErrNotLeader: this node is not the leader, or is handing leadership over. Not
	// executed. errors.As with *NotLeaderError gives a hint about who leads.
	ErrNotLeader = errs.ErrNotLeader

	// ErrNoLeader: there is no known leader, or it can't be reached. Not executed.
	// An election takes well under a second; try again.
	ErrNoLeader = errs.ErrNoLeader

	// ErrOutcomeUnknown: the command was on its way when leadership, the connection
	// or the caller's context ended. It may have been executed, or may still be.
	// Retrying is safe only if the machine deduplicates.
	ErrOutcomeUnknown = errs.ErrOutcomeUnknown

	// ErrClosed: the store is closed or closing. Not executed, unless
	// ErrOutcomeUnknown is in the same chain.
	ErrClosed = errs.ErrClosed

	// ErrTooLarge: the command exceeds Config.MaxCommandBytes. Not executed.
	ErrTooLarge = errs.ErrTooLarge

	// ErrWrongNode: the data directory belongs to another node id, or a different
	// node answers at an address.
	ErrWrongNode = errs.ErrWrongNode

	// ErrWrongVersion: the data directory or archive has a format that this binary
	// doesn't know.
	ErrWrongVersion = errs.ErrWrongVersion

	// ErrLocked: another process or store has the data directory open.
	ErrLocked = errs.ErrLocked

	// ErrAddrInUse: BindAddr is already in use.
	ErrAddrInUse = errors.New("raftstore: address already in use")

	// ErrTimersDiffer: the joining node uses a different Profile.
	ErrTimersDiffer = errs.ErrTimersDiffer

	// ErrDiskStalled: a write to the log missed Config.DiskDeadline. For a command,
	// it comes with ErrOutcomeUnknown.
	ErrDiskStalled = errs.ErrDiskStalled

	// ErrBadSnapshot: an archive is damaged, truncated or from another machine.
	ErrBadSnapshot = errs.ErrBadSnapshot

	// ErrNotTransferred: the next leader did not take over in time. Nothing has
	// changed; try again.
	ErrNotTransferred = errs.ErrNotTransferred

	// ErrUnknownMember: there is no member with this id.
	ErrUnknownMember = errs.ErrUnknownMember

	// ErrNotAdmitted: the node doesn't belong to a cluster yet, or no longer does.
	ErrNotAdmitted = errs.ErrNotAdmitted

	// ErrRemoved: the node was removed from its cluster. Not executed.
	ErrRemoved = errs.ErrRemoved

	// ErrReplaced: another member was recovered with RecoverPeers while this node's cluster was not serving.
	// The node stops, and keeps its data; see Revive. Not executed.
	ErrReplaced = errs.ErrReplaced

	// ErrDataDirGone: files of the running node were deleted, moved or replaced, so it has stopped. For a command,
	// it comes with ErrOutcomeUnknown.
	ErrDataDirGone = errs.ErrDataDirGone

	// ErrRefused: the other node refuses connections from this one; the text says why.
	ErrRefused = errs.ErrRefused

	// ErrWrongCluster: the other node belongs to a different cluster, or to none
	// where it should.
	ErrWrongCluster = errs.ErrWrongCluster

	// ErrTooOld: the cluster uses commands that this binary doesn't know.
	ErrTooOld = errs.ErrTooOld

	// ErrCannotPause: a member may run release 0.9.0, which ignores a pause when it leads. A restore has changed nothing.
	ErrCannotPause = errs.ErrCannotPause

	// ErrPausedAgain: Store.Resume has named another pause than the current one. Nothing has changed.
	ErrPausedAgain = errs.ErrPausedAgain

	// ErrPeerTooOld: another node runs a release that this one cannot work with; the text says what to do. Nothing has changed.
	ErrPeerTooOld = errs.ErrPeerTooOld

	// ErrDataLoss: storing or reading a value of a Replicated as JSON would lose or change a part of
	// it; the text names that part. Not executed.
	ErrDataLoss = errs.ErrDataLoss

	// ErrLogicChanged: this release of a Replicated handles a command differently than an earlier one did, or has deleted
	// a function that its data needs. The node stops, and the text names the entry and the remedy; see Kind.Since. An offline
	// backup or a recovery also returns it if it would replay the commands of another build.
	ErrLogicChanged = errs.ErrLogicChanged

	// ErrNotSaved: Close has stopped a Replicated, but could not take its snapshot. Nothing is lost, but if no other node has
	// the state, only this build can go on from it.
	ErrNotSaved = errors.New("raftstore: could not take a snapshot before stopping")

	// ErrStateDiffers: this node of a Replicated is known to have another state than the cluster, so it serves no reads, waits or
	// watches until that state is replaced or found equal; the text says why. Use another node. Do still works.
	ErrStateDiffers = errs.ErrStateDiffers

	// ErrResultLost: the command was executed, but its result can't be stored as JSON, is no longer kept or
	// doesn't fit this release's type, or it set a timer too early; the text says which.
	// ErrOutcomeUnknown is in the same chain, so that callers do not assume that the command
	// was not executed.
	ErrResultLost = errs.ErrResultLost

	// ErrInvalidKey: an idempotency key is malformed, or was used for a different command. Not executed.
	ErrInvalidKey = errs.ErrInvalidKey

	// ErrTooManyKeys: the cluster cannot remember another idempotency key; see Config.MaxKeys. Not executed.
	ErrTooManyKeys = errs.ErrTooManyKeys

	// ErrKindDisabled: the command's kind is switched off; see Store.DisableKind. Not executed, and its key is not used up.
	ErrKindDisabled = errs.ErrKindDisabled

	// ErrMemoryFull: a voter's live heap is above half of its limit, which is GOMEMLIMIT or comes from its cgroup, and the
	// command may add to the state. See Kind.FreesMemory, GrowthChecker and Store.LiftRefusal. Not executed.
	ErrMemoryFull = errs.ErrMemoryFull

	// ErrTooFarBehind: the node no longer has the commands that Watch should yield next, or the index is
	// from before a restore or a recovery. Read the state again with ReadWithIndex.
	ErrTooFarBehind = feed.ErrTooFarBehind

	// ErrUntrusted: the peer's certificate is not from our CA or doesn't name the
	// node it claims to be.
	ErrUntrusted = errs.ErrUntrusted
)

// DamagedError reports a damaged file. The node stops before it applies, serves
// or replicates anything from it. [Repair] lets the node fetch its data from the
// others.
type DamagedError struct {
	Path string // the path of the file
	What string // the damaged part
	Err  error  // the underlying error
}

func (e *DamagedError) Error() string { return (*errs.DamagedError)(e).Error() }

func (e *DamagedError) Unwrap() error { return e.Err }

// KeyError reports data that is encrypted with a key that Config.EncryptionKeyFile doesn't have.
// Nothing is damaged, and nothing has changed: add the key to read the data.
type KeyError struct {
	Path string // the path of the encrypted data; empty for an archive
	Key  string // id of the missing key
	File string // Config.EncryptionKeyFile
}

func (e *KeyError) Error() string { return (*errs.KeyError)(e).Error() }

// NotLeaderError is ErrNotLeader with what the node knows about the leader. The
// hint may be empty or stale.
type NotLeaderError struct {
	LeaderID   string
	LeaderAddr string
}

func (e *NotLeaderError) Error() string {
	if e.LeaderID == "" {
		return ErrNotLeader.Error() + " (leader unknown)"
	}
	return fmt.Sprintf("%s (leader is %s at %s)", ErrNotLeader, e.LeaderID, e.LeaderAddr)
}

// Is makes errors.Is(err, ErrNotLeader) true.
func (e *NotLeaderError) Is(target error) bool { return target == ErrNotLeader }

// exportError makes errors.As find a DamagedError or KeyError in *err. The internal packages cannot import this one, so
// they return types of their own with the same fields. Every exported function that reads stored data defers exportError.
func exportError(err *error) {
	if e, ok := errors.AsType[*errs.DamagedError](*err); ok {
		*err = withExported(*err, e, (*DamagedError)(e))
	}
	if e, ok := errors.AsType[*errs.KeyError](*err); ok {
		*err = withExported(*err, e, (*KeyError)(e))
	}
}

// withExported returns an error like err, in which errors.As also finds exported. internal is the counterpart of exported
// that err is or wraps.
func withExported(err, internal, exported error) error {
	if err == internal { //nolint:errorlint // callers may use a type assertion on an error that is not wrapped
		return exported
	}
	return &exportedError{err, exported}
}

// exportedError has the text and the chain of the embedded error, and also matches exported in errors.As.
type exportedError struct {
	error
	exported error
}

func (e *exportedError) Unwrap() error      { return e.error }
func (e *exportedError) As(target any) bool { return errors.As(e.exported, target) }

// Retry calls try again for as long as it fails because the cluster has no leader or an
// outcome is unknown. It waits for a leader in between; log is usually a *Store. try may be
// Propose if the machine ignores repeated commands, or Linearize.
//
// Retry gives up when ctx ends. Its error wraps ErrOutcomeUnknown if the error of any attempt did;
// otherwise, nothing was executed.
func Retry(ctx context.Context, log interface{ WaitLeader(context.Context) error }, try func() error) error {
	// Once an attempt may have been executed, no later error can prove that nothing was.
	anyUnknown := false
	backoff := retry.Exponential{Min: time.Millisecond, Max: 50 * time.Millisecond}
	for {
		err := try()
		if err == nil {
			return nil
		}
		lastUnknown := errors.Is(err, ErrOutcomeUnknown)
		anyUnknown = anyUnknown || lastUnknown
		if lastUnknown || errors.Is(err, ErrNoLeader) || errors.Is(err, ErrNotLeader) {
			if log.WaitLeader(ctx) == nil && backoff.Wait(ctx) { // the leader may have just changed
				continue
			}
		}
		if anyUnknown && !lastUnknown {
			err = errors.Join(ErrOutcomeUnknown, err)
		}
		return err
	}
}
