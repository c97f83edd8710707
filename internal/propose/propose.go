// Package propose writes clients' commands to the replicated log. It retries until the outcome is known, which is safe
// because each command has a request ID, by which the state machine recognizes a duplicate.
//
// If a command needs a command set that the cluster does not support yet, [BlockersOf] tells which members are in the way.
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
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Log is the part of the replicated log that WithRetry needs. *raftstore.Store implements it.
type Log interface {
	Propose(ctx context.Context, data []byte) ([]byte, error)
	WaitLeader(ctx context.Context) error
}

// WithRetry proposes the command n with the stamp s and the given body, and retries across elections and lost responses
// until the outcome is known. It gives up when ctx is done. The error wraps raftstore.ErrOutcomeUnknown if the command
// may have been applied, or may still be. A rejection by the state machine is not an error, but is reported in the
// result's Code.
func WithRetry(ctx context.Context, log Log, n fsmpb.Number, s fsm.Stamp, body proto.Message) (*fsmpb.Result, error) {
	data, err := fsm.Encode(n, s, body)
	if err != nil {
		return nil, err
	}
	var result *fsmpb.Result
	maybeApplied := false // an earlier attempt may have been executed, or may still be
	err = raftstore.Retry(ctx, log, func() error {
		out, err := log.Propose(ctx, data)
		maybeApplied = maybeApplied || errors.Is(err, raftstore.ErrOutcomeUnknown)
		if err == nil {
			result, err = fsmpb.DecodeResult(out)
		}
		return err
	})
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", fsm.CommandName(n), err)
	case maybeApplied && isTransientRejection(result):
		// This rejection is not final for the request ID, so it says nothing about an attempt that is still in flight.
		return nil, fmt.Errorf("%s: %w: an earlier attempt may still succeed, and this one was refused: %s",
			fsm.CommandName(n), raftstore.ErrOutcomeUnknown, result.Message)
	}
	if maybeApplied && result.FirstTimeMs == s.TimeMs {
		// The first copy of the request has this call's timestamp, so the repetition was this function's and not the client's.
		result.RepeatedRequest = false
	}
	return result, nil
}

// isTransientRejection reports whether r is a rejection that the state machine does not remember, so the same
// request may succeed later.
func isTransientRejection(r *fsmpb.Result) bool {
	code := fsm.Code(r.Code)
	return code == fsm.CodeNotReady || code == fsm.CodeQueueFull || code == fsm.CodeForbidden
}

// Stamp returns the stamp for a client's request of the given kind. The request ID is derived from the idempotency key,
// so that a retry gets the same ID on any node. If the key is empty, the ID is random.
//
// A per-user key starts with the user's name and a NUL. Its stamp also has the FormerID, which releases before command
// set 4 derived from the key alone.
func Stamp(now time.Time, kind, key string) fsm.Stamp {
	s := fsm.Stamp{TimeMs: now.UnixMilli()}
	if key == "" {
		// The runtime's generator is ChaCha8 with a seed from the system. Unlike crypto/rand, it never makes a system call.
		binary.BigEndian.PutUint64(s.RequestID[:8], rand.Uint64())
		binary.BigEndian.PutUint64(s.RequestID[8:], rand.Uint64())
		return s
	}
	s.RequestID = requestID(kind, key)
	s.Fingerprint = 1 // the same for all requests of this kind with this key
	if _, bareKey, perUser := strings.Cut(key, "\x00"); perUser {
		s.FormerID = requestID(kind, bareKey)
	}
	return s
}

// requestID hashes a kind of request and an idempotency key. It must give the same result in every release.
func requestID(kind, key string) fsm.RequestID {
	sum := sha256.Sum256([]byte(kind + "\x00" + key))
	return fsm.RequestID(sum[:16])
}
