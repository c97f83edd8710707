package raftstore

import (
	"context"
	"errors"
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
	codeNoLeader: ErrNoLeader, codeClosed: ErrClosed, codeTooLarge: ErrTooLarge,
	codeTimersDiffer: ErrTimersDiffer, codeWrongNode: ErrWrongNode, codeDiskStalled: ErrDiskStalled,
	codeUnknownMember: ErrUnknownMember, codeDeadline: context.DeadlineExceeded,
	codeWrongCluster: ErrWrongCluster, codeTooOld: ErrTooOld, codeNotAdmitted: ErrNotAdmitted,
	codeNotTransferred: ErrNotTransferred, codeDataLoss: ErrDataLoss,
}

func fail(r *reply, err error) {
	var nl *NotLeaderError
	r.Detail = err.Error()
	switch {
	case errors.Is(err, ErrOutcomeUnknown):
		r.Code = codeUnknown
		return
	case errors.As(err, &nl):
		r.Code, r.LeaderID, r.LeaderAddr = codeNotLeader, nl.LeaderID, nl.LeaderAddr
		return
	}
	r.Code = codeFailed
	for c, e := range codeErrors {
		if errors.Is(err, e) {
			r.Code = c
		}
	}
}

func replyError(r *reply) error {
	switch r.Code {
	case codeOK:
		return nil
	case codeUnknown:
		return unknown(errors.New(r.Detail))
	case codeNotLeader:
		return &NotLeaderError{r.LeaderID, r.LeaderAddr}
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
