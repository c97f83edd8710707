package raftstore

import (
	"cmp"
	"errors"
	"fmt"
)

// The errors that package raftstore exports, and documents, under the same names.
var (
	xErrNoLeader       = errors.New("raftstore: no leader known; try again shortly")
	xErrOutcomeUnknown = errors.New("raftstore: outcome unknown; the command may or may not be executed")
	xErrClosed         = errors.New("raftstore: store is closed")
	xErrTooLarge       = errors.New("raftstore: command too large")
	xErrWrongNode      = errors.New("raftstore: belongs to another node")
	xErrWrongVersion   = errors.New("raftstore: unknown format version")
	xErrLocked         = errors.New("raftstore: data directory is in use by another process")
	xErrTimersDiffer   = errors.New("raftstore: timer profiles differ between nodes")
	xErrDiskStalled    = errors.New("raftstore: disk stalled")
	xErrBadSnapshot    = errors.New("raftstore: snapshot archive refused")
	xErrNotTransferred = errors.New("raftstore: leadership was not handed over")
	xErrUnknownMember  = errors.New("raftstore: no such member")
	xErrNotAdmitted    = errors.New("raftstore: this node is not admitted to a cluster")
	xErrRemoved        = errors.New("raftstore: removed from the cluster")
	xErrRefused        = errors.New("raftstore: refused by the other node")
	xErrWrongCluster   = errors.New("raftstore: another cluster")
	xErrTooOld         = errors.New("raftstore: this release is too old for the cluster")
	xErrDataLoss       = errors.New("raftstore: data would be lost")
	xErrUntrusted      = errors.New("raftstore: peer not trusted")
)

// errBroken means that data does not match its checksum.
var errBroken = errors.New("wrong checksum")

// unknown wraps err in xErrOutcomeUnknown.
func unknown(err error) error { return fmt.Errorf("%w: %w", xErrOutcomeUnknown, err) }

// errNewLeader answers the heartbeats of a leader that this node does not follow yet.
var errNewLeader = errors.New("this node does not follow the leader yet; the next log message makes it")

// xDamagedError reports a damaged file. Callers of raftstore get it as a raftstore.DamagedError.
type xDamagedError struct {
	Path string
	What string
	Err  error
}

func (e *xDamagedError) Error() string {
	return fmt.Sprintf("raftstore: %s in %s is damaged: %v", e.What, e.Path, e.Err)
}

func (e *xDamagedError) Unwrap() error { return e.Err }

// xKeyError reports a missing encryption key. Callers of raftstore get it as a raftstore.KeyError.
type xKeyError struct{ Path, Key, File string }

func (e *xKeyError) Error() string {
	what := cmp.Or(e.Path, "the archive")
	if e.File == "" {
		return fmt.Sprintf("raftstore: %s is encrypted with the key %s, and no file of keys was given", what, e.Key)
	}
	return fmt.Sprintf("raftstore: %s is encrypted with the key %s, which %s does not have", what, e.Key, e.File)
}
