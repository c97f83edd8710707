package errs

import (
	"cmp"
	"errors"
	"fmt"
)

// The errors that package raftstore exports, and documents, under the same names.
var (
	ErrNoLeader       = errors.New("raftstore: no leader known; try again shortly")
	ErrOutcomeUnknown = errors.New("raftstore: outcome unknown; the command may or may not be executed")
	ErrClosed         = errors.New("raftstore: store is closed")
	ErrTooLarge       = errors.New("raftstore: command too large")
	ErrWrongNode      = errors.New("raftstore: belongs to another node")
	ErrWrongVersion   = errors.New("raftstore: unknown format version")
	ErrLocked         = errors.New("raftstore: data directory is in use by another process")
	ErrTimersDiffer   = errors.New("raftstore: timer profiles differ between nodes")
	ErrDiskStalled    = errors.New("raftstore: disk stalled")
	ErrBadSnapshot    = errors.New("raftstore: snapshot archive refused")
	ErrNotTransferred = errors.New("raftstore: leadership was not handed over")
	ErrUnknownMember  = errors.New("raftstore: no such member")
	ErrNotAdmitted    = errors.New("raftstore: this node is not admitted to a cluster")
	ErrRemoved        = errors.New("raftstore: removed from the cluster")
	ErrRefused        = errors.New("raftstore: refused by the other node")
	ErrWrongCluster   = errors.New("raftstore: another cluster")
	ErrTooOld         = errors.New("raftstore: this release is too old for the cluster")
	ErrDataLoss       = errors.New("raftstore: data would be lost")
	ErrReplaced       = errors.New("raftstore: this node's cluster was replaced by a recovery")
	ErrDataDirGone    = errors.New("raftstore: the data directory was changed under the running node")
	ErrNotLeader      = errors.New("raftstore: this node is not the leader")
	ErrResultLost     = errors.New("raftstore: the command was executed, but its result is lost")
	ErrInvalidKey     = errors.New("raftstore: invalid idempotency key")
	ErrUntrusted      = errors.New("raftstore: peer not trusted")
)

// ErrKeyForgotten is for a key with a mark; see typed.KeyMark.
var ErrKeyForgotten = errors.New("the cluster may have forgotten this idempotency key, so it cannot tell whether an earlier " +
	"attempt was executed; nothing was executed now, so read the state to find out")

// ErrChecksum means that data does not match its checksum.
var ErrChecksum = errors.New("wrong checksum")

// ErrCannotBatch means that commands cannot be proposed together, and that none of them was executed. It never reaches users.
var ErrCannotBatch = errors.New("raftstore: these commands must be proposed separately")

// OutcomeUnknown wraps err in ErrOutcomeUnknown.
func OutcomeUnknown(err error) error { return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err) }

// ErrNotYetFollowing answers the heartbeats of a leader that this node does not follow yet.
var ErrNotYetFollowing = errors.New("this node does not follow the leader yet; the next log message makes it")

// DamagedError reports a damaged file. Callers of raftstore get it as a raftstore.DamagedError.
type DamagedError struct {
	Path string
	What string
	Err  error
}

func (e *DamagedError) Error() string {
	return fmt.Sprintf("raftstore: %s in %s is damaged: %v", e.What, e.Path, e.Err)
}

func (e *DamagedError) Unwrap() error { return e.Err }

// KeyError reports a missing encryption key. Callers of raftstore get it as a raftstore.KeyError.
type KeyError struct{ Path, Key, File string }

func (e *KeyError) Error() string {
	what := cmp.Or(e.Path, "the archive")
	if e.File == "" {
		return fmt.Sprintf("raftstore: %s is encrypted with the key %s, and no key file was given", what, e.Key)
	}
	return fmt.Sprintf("raftstore: %s is encrypted with the key %s, which %s does not have", what, e.Key, e.File)
}

// CannotWritePrefix begins the problem that a node reports to the others while its disk fails.
const CannotWritePrefix = "it cannot write its log: "

// ErrNotAccepted is for a command whose context ended while it waited for its turn.
var ErrNotAccepted = fmt.Errorf("%w: the leader is not accepting commands; not executed", ErrNoLeader)
