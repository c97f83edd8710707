package peerrpc

import (
	"context"
	"errors"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// net/rpc reduces an error to its text. So the methods put their errors into the Reply instead, as a code and a
// text, from which the caller rebuilds an error that works with errors.Is.

// The values of Reply.Code. They are part of the wire protocol, so they must never be renumbered.
const (
	codeOK        = iota
	codeFailed    // an error without a code of its own
	codeUnknown   // errs.ErrOutcomeUnknown
	codeNotLeader // the reply names the leader, if it is known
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
	codeCannotBatch
)

// codeErrors maps codes to the sentinel errors that they stand for.
var codeErrors = map[int]error{
	codeNoLeader: errs.ErrNoLeader, codeClosed: errs.ErrClosed, codeTooLarge: errs.ErrTooLarge,
	codeTimersDiffer: errs.ErrTimersDiffer, codeWrongNode: errs.ErrWrongNode, codeDiskStalled: errs.ErrDiskStalled,
	codeUnknownMember: errs.ErrUnknownMember, codeDeadline: context.DeadlineExceeded,
	codeWrongCluster: errs.ErrWrongCluster, codeTooOld: errs.ErrTooOld, codeNotAdmitted: errs.ErrNotAdmitted,
	codeNotTransferred: errs.ErrNotTransferred, codeDataLoss: errs.ErrDataLoss, codeCannotBatch: errs.ErrCannotBatch,
}

// SetNotLeader puts a raftstore.NotLeaderError into a reply, together with the leader to redirect to.
func SetNotLeader(r *Reply, err error, leader raftnode.Peer) {
	r.Code, r.Detail, r.LeaderID, r.LeaderAddr = codeNotLeader, err.Error(), leader.ID, leader.Addr
}

// SetMemoryFull puts errs.ErrMemoryFull into a reply. Release 0.9.0 would tell its HTTP clients that the outcome of an unfamiliar error is
// unknown, so the code is one that it reports as not executed. A Replicated would keep retrying after codeNoLeader, and the dispatcher
// takes codeTooOld for an internal error.
func SetMemoryFull(r *Reply, err error, replicated bool) {
	r.Code, r.Detail = codeNoLeader, err.Error()
	r.MemoryFull = true
	if replicated {
		r.Code = codeTooOld
	}
}

// SetError puts an error into a reply; use SetNotLeader for a redirection, and SetMemoryFull for that refusal.
func SetError(r *Reply, err error) { r.Code, r.Detail = codeOf(err), err.Error() }

// codeOf returns the code that stands for err. errs.ErrOutcomeUnknown takes precedence over all other causes, because the
// caller must not assume that the call had no effect. Among the others, the lowest code wins.
func codeOf(err error) int {
	switch {
	case errors.Is(err, errs.ErrOutcomeUnknown):
		return codeUnknown
	case errors.Is(err, errs.ErrRemoved): // the caller has not been removed, and only needs another leader
		return codeNoLeader
	}
	lowest := codeFailed
	for code, sentinel := range codeErrors {
		if errors.Is(err, sentinel) && (lowest == codeFailed || code < lowest) {
			lowest = code
		}
	}
	return lowest
}

// ErrPeerNotAdmitted is what a caller gets for the callee's errs.ErrNotAdmitted, which would wrongly suggest that the
// caller itself is not admitted.
var ErrPeerNotAdmitted = errors.New("it is not admitted to the cluster")

// replyError returns the error in a reply from the node with the ID from, or nil. Errors that describe that node's own
// state, such as that it is stopping, become errs.ErrNoLeader, because the caller only needs to try another node.
func (c *Client) replyError(from string, r *Reply) error {
	switch r.Code {
	case codeOK:
		return nil
	case codeUnknown:
		return &errs.PeerError{Text: r.Detail, Cause: errs.ErrOutcomeUnknown}
	case codeClosed:
		return fmt.Errorf("%w: %s is stopping", errs.ErrNoLeader, from)
	case codeNotAdmitted:
		return fmt.Errorf("%w: %s cannot answer: %w", errs.ErrNoLeader, from, ErrPeerNotAdmitted)
	case codeNotLeader:
		return c.node.NewNotLeaderError(raftnode.Peer{ID: r.LeaderID, Addr: r.LeaderAddr})
	}
	if r.MemoryFull {
		return &errs.PeerError{Text: r.Detail, Cause: errs.ErrMemoryFull}
	}
	return &errs.PeerError{Text: r.Detail, Cause: codeErrors[r.Code]}
}
