package storage

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// This file has the building blocks for durable writes: retrying on a failing disk, making data durable after a failed
// sync, and replacing a file atomically.

// Retrier retries the writes whose failure raft or raft-wal cannot handle, until the disk works again. It only does so
// after Start. During startup and in offline tools, the caller gets the first error. The zero value is ready to use.
type Retrier struct {
	running atomic.Bool // set by Start, after log and closed
	log     *slog.Logger
	closed  <-chan struct{}
	problem atomic.Pointer[string] // for Storage.Problem; nil unless a write is being retried
}

// Start enables retries. Closing the channel closed makes Do give up.
func (r *Retrier) Start(log *slog.Logger, closed <-chan struct{}) {
	r.log, r.closed = log, closed
	r.running.Store(true)
}

// Do calls write until it succeeds, and returns its latest error if the node stops first. write must be safe to retry,
// however far the failed attempt got. what completes the log message "cannot ...".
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

// resync makes a file's name, and its first size bytes as they read now, durable. Syncing again would not be enough:
// after a failed sync, Linux keeps the data in its cache, but never writes it, not even for the next process. So resync
// writes the data again first.
func resync(path string, size int64) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	data := make([]byte, size)
	n, err := f.ReadAt(data, 0)
	if err == nil || errors.Is(err, io.EOF) {
		_, err = durable.WriteAt(f, bytes.TrimRight(data[:n], "\x00"), 0) // filling a hole would fail on a full disk
	}
	return errors.Join(err, durable.Sync(f), f.Close(), durable.SyncDir(filepath.Dir(path)))
}

// writeFileDurably replaces a file atomically: after a power failure it has
// either the old or the new content. The new content is durable when it returns.
func writeFileDurably(name string, b []byte) error {
	tmp := name + tmpSuffix
	if err := writeSynced(tmp, b); err != nil {
		return err
	}
	if err := os.Rename(tmp, name); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(name))
}

// writeSynced creates or truncates a file, and makes its content durable. The caller must sync the directory to make
// the name durable.
func writeSynced(name string, b []byte) error {
	f, err := os.OpenFile(name, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	return errors.Join(err, durable.Sync(f), f.Close())
}
