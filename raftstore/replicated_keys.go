package raftstore

import (
	"context"
	"fmt"
	"unicode/utf8"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// maxKeyBytes is the maximum length of an idempotency key.
const maxKeyBytes = 256

// DoWithKey is like Do, but executes at most one command for each idempotency key, so that a client can repeat a
// request through any node. A repetition returns the first result or *CommandError. A key is 1 to 256 bytes of UTF-8.
// All callers share the keys, so prefix them with the user if they come from several.
//
// A different command with the same key returns ErrInvalidKey. To tell that after an upgrade has changed the command's type,
// the nodes keep the latest 32 MiB of commands with their keys. For an older one, the call then returns ErrOutcomeUnknown.
// Release 0.5.0 of this package kept none, so for its keys, a command of another type counts as a repetition.
//
// A key is forgotten after Config.KeyRetention. If there are more than Config.MaxKeys, the oldest is dropped earlier,
// and the node logs a warning. If the keys' results exceed 64 MiB, a repetition of the oldest ones returns ErrResultLost.
//
// The release that starts to use keys must raise Config.Version, to at least 2.
//
// Errors: ErrInvalidKey; ErrTooOld until all members support keys; and those of Do.
func (r *Replicated[S, C, R]) DoWithKey(ctx context.Context, key string, command C) (result R, err error) {
	if err := r.inner.checkKey(ctx, key); err != nil {
		return result, err
	}
	c := &oneCommand[C, R]{command: command}
	r.inner.execute(ctx, c, 1, key)
	return c.Result, c.Err
}

func (r *replicated) checkKey(ctx context.Context, key string) error {
	if key == "" || len(key) > maxKeyBytes || !utf8.ValidString(key) {
		return fmt.Errorf("%w: it must be 1 to %d bytes of UTF-8", ErrInvalidKey, maxKeyBytes)
	}
	return r.awaitKeys(ctx)
}

// awaitKeys returns an error unless all members support keys.
func (r *replicated) awaitKeys(ctx context.Context) error {
	if !r.machine.InUse(typed.FeatureKeys) {
		if err := r.linearize(ctx); err != nil { // this node may lag
			return err
		}
		r.awaitFeature(ctx, typed.FeatureKeys)
		if err := r.versions.checkFeature(typed.FeatureKeys); err != nil {
			return err
		}
	}
	return nil
}
