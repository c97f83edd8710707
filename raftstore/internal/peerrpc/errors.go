package peerrpc

import (
	"context"
	"errors"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// Codes are part of the wire protocol; never renumber them.
const (
	codeOK = iota
	codeFailed
	codeUnknown
	codeNotLeader
	codeNoLeader
	codeClosed
	codeTooLarge
	codeTimersDiffer
	codeWrongNode
	codeDiskStalled
	codeUnknownMember
	codeDeadline
	codeWrongCluster
	codeTooOld
	codeNotAdmitted
	codeNotTransferred
	codeDataLoss
	codeOneByOne
)

var codeErrors = map[int]error{
	codeNoLeader: errs.ErrNoLeader, codeClosed: errs.ErrClosed, codeTooLarge: errs.ErrTooLarge,
	codeTimersDiffer: errs.ErrTimersDiffer, codeWrongNode: errs.ErrWrongNode, codeDiskStalled: errs.ErrDiskStalled,
	codeUnknownMember: errs.ErrUnknownMember, codeDeadline: context.DeadlineExceeded,
	codeWrongCluster: errs.ErrWrongCluster, codeTooOld: errs.ErrTooOld, codeNotAdmitted: errs.ErrNotAdmitted,
	codeNotTransferred: errs.ErrNotTransferred, codeDataLoss: errs.ErrDataLoss, codeOneByOne: errs.ErrCannotBatch,
}

// SetNotLeader puts a raftstore.NotLeaderError into a reply.
func SetNotLeader(r *wire.Reply, err error, leader raftnode.Peer) {
	r.Code, r.Detail, r.LeaderID, r.LeaderAddr = codeNotLeader, err.Error(), leader.ID, leader.Addr
}

// SetError puts any other error into a reply.
func SetError(r *wire.Reply, err error) {
	r.Detail = err.Error()
	if errors.Is(err, errs.ErrOutcomeUnknown) {
		r.Code = codeUnknown
		return
	}
	r.Code = codeFailed
	if errors.Is(err, errs.ErrRemoved) { // that is not true of the caller, which only needs another leader
		r.Code = codeNoLeader
	}
	for c, e := range codeErrors {
		if errors.Is(err, e) && (r.Code == codeFailed || c < r.Code) { // of several, the lowest code wins
			r.Code = c
		}
	}
}

// ErrPeerNotAdmitted is another node's errs.ErrNotAdmitted.
var ErrPeerNotAdmitted = errors.New("it is not admitted to the cluster")

// replyError returns the error in another node's reply. What that node says about itself is not true of the caller,
// which only needs to try another.
func (c *Client) replyError(from string, r *wire.Reply) error {
	switch r.Code {
	case codeOK:
		return nil
	case codeUnknown:
		return errs.OutcomeUnknown(errors.New(r.Detail))
	case codeClosed:
		return fmt.Errorf("%w: %s is stopping", errs.ErrNoLeader, from)
	case codeNotAdmitted:
		return fmt.Errorf("%w: %s cannot answer: %w", errs.ErrNoLeader, from, ErrPeerNotAdmitted)
	case codeNotLeader:
		return c.node.NewNotLeaderError(raftnode.Peer{ID: r.LeaderID, Addr: r.LeaderAddr})
	}
	if e := codeErrors[r.Code]; e != nil {
		return &remoteError{r.Detail, e}
	}
	return errors.New(r.Detail)
}

// remoteError has the other node's text and wraps the corresponding local error.
type remoteError struct {
	text string
	is   error
}

func (e *remoteError) Error() string { return e.text }

func (e *remoteError) Unwrap() error { return e.is }
