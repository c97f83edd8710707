package storage

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// Retrier waits for a failing disk, for the writes whose failure raft or raft-wal cannot handle. It only waits
// while the node runs: before that, and in the tools for stopped nodes, the caller gets the error.
type Retrier struct {
	running atomic.Bool
	log     *slog.Logger
	closed  <-chan struct{}
	problem atomic.Pointer[string] // nil unless a write is being repeated
}

// Start makes Do wait for the disk, until closed is closed.
func (r *Retrier) Start(log *slog.Logger, closed <-chan struct{}) {
	r.log, r.closed = log, closed
	r.running.Store(true)
}

// Do repeats a write until it succeeds. The write must be safe to repeat, however far it got.
func (r *Retrier) Do(what string, write func() error) error {
	err := write()
	if err == nil || !r.running.Load() {
		return err
	}
	r.log.Error("raftstore: cannot "+what+"; waiting for the disk", "error", err)
	defer r.problem.Store(nil)
	backoff := retry.Exponential{Min: time.Millisecond, Max: 100 * time.Millisecond}
	for err != nil {
		r.problem.Store(new(errs.CannotWritePrefix + err.Error()))
		select {
		case <-r.closed:
			return err
		case <-time.After(backoff.Next()):
		}
		err = write()
	}
	r.log.Info("raftstore: the disk works again")
	return nil
}
