// Package propose writes clients' commands into the replicated log. It retries
// until the outcome is known, which is safe because each command contains a
// request id.
package propose

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Log is the replicated log; *raftstore.Store implements it.
type Log interface {
	Propose(ctx context.Context, data []byte) ([]byte, error)
	WaitLeader(ctx context.Context) error
}

// WithRetry proposes a command and retries, across elections and lost responses, until the outcome is known. It gives
// up when ctx is done, with raftstore.ErrOutcomeUnknown if the command may have been applied. The result may be a
// rejection.
func WithRetry(ctx context.Context, log Log, n fsm.Number, s fsm.Stamp, body proto.Message) (*fsmpb.Result, error) {
	trace, traced := ctx.Value(traceKey{}).(*Trace)
	if traced && trace.Response != nil {
		s.Answer = trace.Response
	}
	data, err := fsm.Encode(n, s, body)
	if err != nil {
		return nil, err
	}
	var r *fsmpb.Result
	maybeDone := false // an earlier attempt may have been executed, or may still be
	err = raftstore.Retry(ctx, log, func() error {
		out, err := log.Propose(ctx, data)
		maybeDone = maybeDone || errors.Is(err, raftstore.ErrOutcomeUnknown)
		if err == nil {
			r, err = fsm.DecodeResult(out)
		}
		return err
	})
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", n.Name(), err)
	case maybeDone && isTransientRejection(r):
		return nil, fmt.Errorf("%s: %w: an earlier attempt may still succeed, and this one was refused: %s", n.Name(), raftstore.ErrOutcomeUnknown, r.Message)
	}
	if maybeDone && r.FirstTimeMs == s.TimeMs {
		r.RepeatedRequest = false // only this function has repeated it, not the client
	}
	if traced {
		trace.Result = r
	}
	return r, nil
}

// isTransientRejection reports whether r is a rejection that Apply does not remember, so the same request may succeed later.
func isTransientRejection(r *fsmpb.Result) bool {
	code := fsm.Code(r.Code)
	return code == fsm.CodeNotReady || code == fsm.CodeQueueFull || code == fsm.CodeForbidden
}

// Stamp returns the stamp for a client request of the given kind. The request ID is derived from the idempotency
// key, or is random if the key is empty. A per-user key starts with the user's name and a NUL.
func Stamp(now time.Time, kind, key string) fsm.Stamp {
	s := fsm.Stamp{TimeMs: now.UnixMilli()}
	if key == "" {
		// The runtime's generator is ChaCha8 with a seed from the system. Unlike crypto/rand, it never makes a system call.
		binary.BigEndian.PutUint64(s.RequestID[:8], rand.Uint64())
		binary.BigEndian.PutUint64(s.RequestID[8:], rand.Uint64())
		return s
	}
	s.RequestID = idOf(kind, key)
	s.Fingerprint = 1 // the same for all requests of this kind with this key
	if _, shared, own := strings.Cut(key, "\x00"); own {
		s.FormerID = idOf(kind, shared)
	}
	return s
}

func idOf(kind, key string) fsm.RequestID {
	sum := sha256.Sum256([]byte(kind + "\x00" + key))
	return fsm.RequestID(sum[:16])
}

// Trace connects the handler of a request to the command that is written for it. It travels in the context, because
// the exported interfaces between them cannot change.
type Trace struct {
	// Response, if set, becomes the command's fsm.Stamp.Answer.
	Response *fsmpb.Answer
	// Result is nil until a command has one.
	Result *fsmpb.Result
}

type traceKey struct{}

// WithTrace returns a context with which Until uses t. It is for one command at a time.
func WithTrace(ctx context.Context, t *Trace) context.Context {
	return context.WithValue(ctx, traceKey{}, t)
}
