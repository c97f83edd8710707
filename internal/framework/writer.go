package framework

import (
	"context"
	"errors"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Writer proposes commands during one leadership term. It never forwards them, so a deposed leader's decisions
// cannot reach its successor.
type Writer struct {
	Log Log
	// Term is the Raft term in which the node leads. Write fails in any other term.
	Term uint64
	// Clock returns the wall-clock time with which commands are stamped.
	Clock func() time.Time
}

// Write proposes a command once, and waits until it is applied. It does not retry, because the caller's decision may be
// out of date by then. A nil error means that the command was committed; the state machine may still have rejected it,
// which fsm.ResultError tells.
func (w *Writer) Write(ctx context.Context, n fsmpb.Number, body proto.Message) (*fsmpb.Result, error) {
	if _, term, _ := w.Log.Leader(); term != w.Term {
		return nil, raftstore.ErrNotLeader
	}
	data, err := fsm.Encode(n, fsm.Stamp{RequestID: fsm.RequestID(uuid.New()), TimeMs: w.Clock().UnixMilli()}, body)
	if err != nil {
		return nil, err
	}
	defer syncutil.Await(ctx)()
	out, err := w.Log.ProposeLocal(ctx, data)
	if err != nil {
		return nil, err
	}
	return fsmpb.DecodeResult(out)
}

// Do is like Write, but returns a rejection as a *fsm.RefusedError.
func (w *Writer) Do(ctx context.Context, n fsmpb.Number, body proto.Message) error {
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

// MaxBatchBytes is the size at which a batch is split. It leaves space for the encoding under raftstore's default limit
// on a command.
const MaxBatchBytes = 512 << 10

// BatchLen returns how many items from the front of items go into one log entry: at most limit, and no more than fit in
// MaxBatchBytes. The first item is always included, even if it is larger. size returns an item's size in bytes.
func BatchLen[T any](items []T, limit int, size func(T) int) (n int) {
	for total := 0; n < min(len(items), limit); n++ {
		total += size(items[n])
		if total > MaxBatchBytes && n > 0 {
			break
		}
	}
	return n
}
