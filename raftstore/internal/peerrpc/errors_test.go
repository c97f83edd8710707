package peerrpc

import (
	"context"
	"errors"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

func TestAnErrorWithTwoCausesAlwaysGetsTheSameCode(t *testing.T) {
	for range 100 {
		var r wire.Reply
		SetError(&r, errors.Join(context.DeadlineExceeded, errs.ErrNoLeader))
		if r.Code != codeNoLeader {
			t.Fatalf("got code %d, want %d, which tells the caller that nothing was executed", r.Code, codeNoLeader)
		}
	}
}
