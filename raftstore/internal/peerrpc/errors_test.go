package peerrpc

import (
	"context"
	"errors"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

func TestAnErrorWithTwoCausesAlwaysGetsTheSameCode(t *testing.T) {
	for range 100 {
		var r Reply
		SetError(&r, errors.Join(context.DeadlineExceeded, errs.ErrNoLeader))
		if r.Code != codeNoLeader {
			t.Fatalf("got code %d, want %d, which tells the caller that nothing was executed", r.Code, codeNoLeader)
		}
	}
}

func TestEitherReleaseKnowsThatACommandRefusedForMemoryWasNotExecuted(t *testing.T) {
	for replicated, inOldRelease := range map[bool]error{true: errs.ErrTooOld, false: errs.ErrNoLeader} {
		var r Reply
		SetMemoryFull(&r, errs.ErrMemoryFull, replicated)
		if err := new(Client).replyError("n1", &r); !errors.Is(err, errs.ErrMemoryFull) || errors.Is(err, inOldRelease) {
			t.Errorf("got %#v, want only ErrMemoryFull", err)
		}
		r.MemoryFull = false // release 0.9.0 lacks the field
		if err := new(Client).replyError("n1", &r); !errors.Is(err, inOldRelease) || err.Error() != errs.ErrMemoryFull.Error() {
			t.Errorf("release 0.9.0 gets %#v, want the refusal's text and %q", err, inOldRelease)
		}
	}
}

func TestAnUnknownOutcomeArrivesWithItsTextUnchanged(t *testing.T) {
	sent := errs.OutcomeUnknown(errs.ErrClosed)
	var r Reply
	SetError(&r, sent)
	err := new(Client).replyError("n1", &r)
	if !errors.Is(err, errs.ErrOutcomeUnknown) || errors.Is(err, errs.ErrClosed) || err.Error() != sent.Error() {
		t.Errorf("got %q, want only ErrOutcomeUnknown, with the text %q", err, sent)
	}
}
