package errs

import (
	"cmp"
	"errors"
	"fmt"
)

// Package raftstore exports these errors under the same names, and documents what each means for a caller. Nodes of
// release 0.9.0 recognize some of them by their text, so the texts must not change.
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
	ErrPeerTooOld     = errors.New("raftstore: another node is too old")
	ErrCannotPause    = errors.New("raftstore: the cluster may not stay paused")
	ErrPausedAgain    = errors.New("raftstore: the cluster has been restored or paused again, and stays paused")
	ErrDataLoss       = errors.New("raftstore: data would be lost")
	ErrReplaced       = errors.New("raftstore: this node's cluster was replaced by a recovery")
	ErrDataDirGone    = errors.New("raftstore: the data directory was changed under the running node")
	ErrNotLeader      = errors.New("raftstore: this node is not the leader")
	ErrResultLost     = errors.New("raftstore: the command was executed, but its result is lost")
	ErrInvalidKey     = errors.New("raftstore: invalid idempotency key")
	ErrMemoryFull     = errors.New("raftstore: the command was refused, because the memory is full")
	ErrUntrusted      = errors.New("raftstore: peer not trusted")
	ErrLogicChanged   = errors.New("raftstore: the program's logic has changed")
	ErrStateDiffers   = errors.New("raftstore: this node's state differs, so ask another node")
)

// ErrCallerRemoved is the ErrRemoved with which a member rejects a node that was removed. It has the same text.
var ErrCallerRemoved = fmt.Errorf("%w", ErrRemoved)

// PeerError has the text of another node's error, and wraps the local error that its code stands for.
type PeerError struct {
	Text  string
	Cause error // may be nil
}

func (e *PeerError) Error() string { return e.Text }

func (e *PeerError) Unwrap() error { return e.Cause }

// ErrKeyForgotten means that an idempotency key is not known, and that its key mark cannot prove that the key is new;
// see typed.KeyMark.
var ErrKeyForgotten = errors.New("the cluster may have forgotten this idempotency key, so it cannot tell whether an earlier " +
	"attempt was executed; nothing was executed now, so read the state to find out")

// ErrTooManyKeys means that a new idempotency key was refused; see typed.KeyBudget.
var ErrTooManyKeys = errors.New("raftstore: not executed, because the cluster remembers as many idempotency keys as it may; " +
	"try again once some have expired, or raise Config.MaxKeys")

// ErrKindDisabled means that a command was refused; see typed/disable.go.
var ErrKindDisabled = errors.New("raftstore: not executed, because an operator has switched this kind of command off; try again later")

// ErrChecksum means that data does not match its checksum.
var ErrChecksum = errors.New("wrong checksum")

// ErrCannotBatch means that commands cannot be proposed together, and that none of them was executed. The proposer then
// sends them separately, so this error never reaches users.
var ErrCannotBatch = errors.New("raftstore: these commands must be proposed separately")

// OutcomeUnknown wraps err in ErrOutcomeUnknown, for a request that may have taken effect although it has failed.
// errors.Is matches both.
func OutcomeUnknown(err error) error { return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err) }

// ErrNotYetFollowing is the response to the heartbeats of a leader that this node does not follow yet.
var ErrNotYetFollowing = errors.New("this node does not follow the leader yet; the next log message makes it")

// DamagedError reports a file whose content is damaged, as opposed to one that cannot be read at the moment. Callers of
// raftstore get it as a raftstore.DamagedError.
type DamagedError struct {
	Path string // the path of the file or directory
	What string // the damaged part, such as "log entry 7"
	Err  error
}

func (e *DamagedError) Error() string {
	return fmt.Sprintf("raftstore: %s in %s is damaged: %v", e.What, e.Path, e.Err)
}

func (e *DamagedError) Unwrap() error { return e.Err }

// KeyError reports a missing encryption key. Callers of raftstore get it as a raftstore.KeyError.
type KeyError struct {
	Path string // the path of the encrypted data; "" for an archive
	Key  string // the ID of the missing key
	File string // the key file; "" if none was given
}

func (e *KeyError) Error() string {
	what := cmp.Or(e.Path, "the archive")
	if e.File == "" {
		return fmt.Sprintf("raftstore: %s is encrypted with the key %s, and no key file was given", what, e.Key)
	}
	return fmt.Sprintf("raftstore: %s is encrypted with the key %s, which %s does not have", what, e.Key, e.File)
}

// CannotWritePrefix begins the problem that a node reports to the others while its disk fails. Nodes of release 0.9.0
// search for this text, so it must not change.
const CannotWritePrefix = "it cannot write its log: "

// ErrNotAccepted means that a command's context ended while the command was waiting to be proposed, so that it was not
// executed. It wraps ErrNoLeader.
var ErrNotAccepted = fmt.Errorf("%w: the leader is not accepting commands; not executed", ErrNoLeader)

// CatchPanic turns a panic in a function of the program into an error. It must be deferred directly. what names the function.
func CatchPanic(err *error, what string) {
	if cause := recover(); cause != nil {
		*err = fmt.Errorf("%s panicked: %v", what, cause)
	}
}
