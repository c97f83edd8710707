package raftstore

import (
	"context"
	"errors"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
)

// Retry calls try again for as long as it fails because the cluster has no leader or an
// outcome is unknown. It waits for a leader in between; log is usually a *Store. try may be
// Propose if the machine ignores repeated commands, or Linearize.
//
// Retry gives up when ctx ends. Its error wraps ErrOutcomeUnknown if the error of any attempt did;
// otherwise, nothing was executed.
func Retry(ctx context.Context, log interface{ WaitLeader(context.Context) error }, try func() error) error {
	unknown := false
	backoff := retry.Exponential{Min: time.Millisecond, Max: 50 * time.Millisecond}
	for {
		err := try()
		if err == nil {
			return nil
		}
		lost := errors.Is(err, ErrOutcomeUnknown)
		unknown = unknown || lost
		if lost || errors.Is(err, ErrNoLeader) || errors.Is(err, ErrNotLeader) {
			if log.WaitLeader(ctx) == nil && backoff.Wait(ctx) { // the leader may have just changed
				continue
			}
		}
		if unknown && !lost {
			err = errors.Join(ErrOutcomeUnknown, err)
		}
		return err
	}
}
