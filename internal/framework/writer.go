package framework

import (
	"context"
	"errors"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Writer proposes commands during one leadership term. It never forwards them, so a deposed leader's decisions
// cannot reach its successor.
type Writer struct {
	Log   Log
	Term  uint64 // term in which the node leads
	Clock func() time.Time
}

// Write proposes a command once, without retrying. The result may be a rejection; see fsm.ResultError.
func (w *Writer) Write(ctx context.Context, n fsm.Number, body proto.Message) (*fsmpb.Result, error) {
	if _, term, _ := w.Log.Leader(); term != w.Term {
		return nil, raftstore.ErrNotLeader
	}
	data, err := fsm.Encode(n, fsm.Stamp{RequestID: fsm.RequestID(uuid.New()), TimeMs: w.Clock().UnixMilli()}, body)
	if err != nil {
		return nil, err
	}
	out, err := w.Log.ProposeLocal(ctx, data)
	if err != nil {
		return nil, err
	}
	return fsm.DecodeResult(out)
}

// Do is like Write, but returns a rejection as a *fsm.RefusedError.
func (w *Writer) Do(ctx context.Context, n fsm.Number, body proto.Message) error {
	r, err := w.Write(ctx, n, body)
	if err != nil {
		return err
	}
	return fsm.ResultError(r)
}

// isLogError reports whether err means that the log did not take a command, or that the outcome is unknown.
func isLogError(err error) bool {
	return errors.Is(err, raftstore.ErrNoLeader) || errors.Is(err, raftstore.ErrNotLeader) || errors.Is(err, raftstore.ErrOutcomeUnknown)
}

// MaxBatchBytes is the size at which a batch is split. It leaves room for encoding under raftstore's default limit.
const MaxBatchBytes = 512 << 10

// BatchLen returns how many of the first items go into one log entry: at least one, and at most limit.
func BatchLen[T any](items []T, limit int, size func(T) int) (n int) {
	for total := 0; n < min(len(items), limit); n++ {
		if total += size(items[n]); total > MaxBatchBytes && n > 0 {
			break
		}
	}
	return n
}
