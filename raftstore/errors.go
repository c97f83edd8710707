package raftstore

import (
	"cmp"
	"errors"
	"fmt"
)

// The errors of this package, for errors.Is. Each comment says whether the
// command may have been executed.
var (
	// ErrNotLeader: this node is not the leader, or is handing leadership over. Not
	// executed. errors.As with *NotLeaderError gives a hint about who leads.
	ErrNotLeader = errors.New("raftstore: this node is not the leader")

	// ErrNoLeader: there is no known leader, or it can't be reached. Not executed.
	// An election takes well under a second; try again.
	ErrNoLeader = errors.New("raftstore: no leader known; try again shortly")

	// ErrOutcomeUnknown: the command was on its way when leadership, the connection
	// or the caller's context ended. It may have been executed, or may still be.
	// Retrying is safe only if the machine deduplicates.
	ErrOutcomeUnknown = errors.New("raftstore: outcome unknown; the command may or may not be executed")

	// ErrClosed: the store is closed or closing. Not executed, unless
	// ErrOutcomeUnknown is in the same chain.
	ErrClosed = errors.New("raftstore: store is closed")

	// ErrTooLarge: the command exceeds Config.MaxCommandBytes. Not executed.
	ErrTooLarge = errors.New("raftstore: command too large")

	// ErrWrongNode: the data directory belongs to another node id, or a different
	// node answers at an address.
	ErrWrongNode = errors.New("raftstore: belongs to another node")

	// ErrWrongVersion: the data directory or archive has a format that this binary
	// doesn't know.
	ErrWrongVersion = errors.New("raftstore: unknown format version")

	// ErrLocked: another process or store has the data directory open.
	ErrLocked = errors.New("raftstore: data directory is in use by another process")

	// ErrAddrInUse: BindAddr is already in use.
	ErrAddrInUse = errors.New("raftstore: address already in use")

	// ErrTimersDiffer: the joining node uses a different Profile.
	ErrTimersDiffer = errors.New("raftstore: timer profiles differ between nodes")

	// ErrDiskStalled: a write to the log missed Config.DiskDeadline. For a command,
	// it comes with ErrOutcomeUnknown.
	ErrDiskStalled = errors.New("raftstore: disk stalled")

	// ErrBadSnapshot: an archive is damaged, truncated or from another machine.
	ErrBadSnapshot = errors.New("raftstore: snapshot archive refused")

	// ErrNotTransferred: the next leader did not take over in time. Nothing has
	// changed; try again.
	ErrNotTransferred = errors.New("raftstore: leadership was not handed over")

	// ErrUnknownMember: there is no member with this id.
	ErrUnknownMember = errors.New("raftstore: no such member")

	// ErrNotAdmitted: the node doesn't belong to a cluster yet, or no longer does.
	ErrNotAdmitted = errors.New("raftstore: this node is not admitted to a cluster")

	// ErrRemoved: the node was removed from its cluster. Not executed.
	ErrRemoved = errors.New("raftstore: removed from the cluster")

	// ErrRefused: the other node refuses connections from this one; the text says why.
	ErrRefused = errors.New("raftstore: refused by the other node")

	// ErrWrongCluster: the other node belongs to a different cluster, or to none
	// where it should.
	ErrWrongCluster = errors.New("raftstore: another cluster")

	// ErrTooOld: the cluster uses commands that this binary doesn't know.
	ErrTooOld = errors.New("raftstore: this release is too old for the cluster")

	// ErrDataLoss: storing or reading a value of a Replicated as JSON would lose or change a part of
	// it; the text names that part. Not executed.
	ErrDataLoss = errors.New("raftstore: data would be lost")

	// ErrResultLost: the command was executed, but its result can't be stored as JSON; the text names
	// the part. ErrOutcomeUnknown is in the same chain, so that callers do not assume that the command
	// was not executed.
	ErrResultLost = errors.New("raftstore: the command was executed, but its result is lost")

	// ErrUntrusted: the peer's certificate is not from our CA or doesn't name the
	// node it claims to be.
	ErrUntrusted = errors.New("raftstore: peer not trusted")
)

// DamagedError reports a damaged file. The node stops before it applies, serves
// or replicates anything from it. [Repair] lets the node fetch its data from the
// others.
type DamagedError struct {
	Path string // of the file
	What string // the damaged part
	Err  error
}

func (e *DamagedError) Error() string {
	return fmt.Sprintf("raftstore: %s in %s is damaged: %v", e.What, e.Path, e.Err)
}

func (e *DamagedError) Unwrap() error { return e.Err }

// KeyError reports data that is encrypted with a key that Config.EncryptionKeyFile doesn't have.
// Nothing is damaged, and nothing has changed: add the key to read the data.
type KeyError struct {
	Path string // of the encrypted data; empty for an archive
	Key  string // id of the missing key
	File string // Config.EncryptionKeyFile
}

func (e *KeyError) Error() string {
	what := cmp.Or(e.Path, "the archive")
	if e.File == "" {
		return fmt.Sprintf("raftstore: %s is encrypted with the key %s, and no file of keys was given", what, e.Key)
	}
	return fmt.Sprintf("raftstore: %s is encrypted with the key %s, which %s does not have", what, e.Key, e.File)
}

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
