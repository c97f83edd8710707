package raftstore

import (
	"context"
	"errors"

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
)

var codeErrors = map[int]error{
	codeNoLeader: xErrNoLeader, codeClosed: xErrClosed, codeTooLarge: xErrTooLarge,
	codeTimersDiffer: xErrTimersDiffer, codeWrongNode: xErrWrongNode, codeDiskStalled: xErrDiskStalled,
	codeUnknownMember: xErrUnknownMember, codeDeadline: context.DeadlineExceeded,
	codeWrongCluster: xErrWrongCluster, codeTooOld: xErrTooOld, codeNotAdmitted: xErrNotAdmitted,
	codeNotTransferred: xErrNotTransferred, codeDataLoss: xErrDataLoss,
}

// setNotLeader puts a raftstore.NotLeaderError into a reply.
func setNotLeader(r *wire.Reply, err error, leader xPeer) {
	r.Code, r.Detail, r.LeaderID, r.LeaderAddr = codeNotLeader, err.Error(), leader.ID, leader.Addr
}

// setReplyError puts any other error into a reply.
func setReplyError(r *wire.Reply, err error) {
	r.Detail = err.Error()
	if errors.Is(err, xErrOutcomeUnknown) {
		r.Code = codeUnknown
		return
	}
	r.Code = codeFailed
	for c, e := range codeErrors {
		if errors.Is(err, e) {
			r.Code = c
		}
	}
}

func (c *peerClients) replyError(r *wire.Reply) error {
	switch r.Code {
	case codeOK:
		return nil
	case codeUnknown:
		return unknown(errors.New(r.Detail))
	case codeNotLeader:
		return c.redirectTo(xPeer{r.LeaderID, r.LeaderAddr})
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
