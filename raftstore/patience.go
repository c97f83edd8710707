package raftstore

import (
	"log/slog"
	"time"
)

// patience waits for a failing disk, for the writes whose failure raft cannot handle.
type patience struct {
	log    *slog.Logger
	closed <-chan struct{}
}

// insist repeats a write until it succeeds. It only fails once the store is closed.
func (p patience) insist(what string, write func() error) error {
	for wait := time.Millisecond; ; wait = min(2*wait, 100*time.Millisecond) {
		err := write()
		if err == nil {
			return nil
		}
		p.log.Error("raftstore: cannot "+what+"; waiting for the disk", "error", err)
		select {
		case <-p.closed:
			return err
		case <-time.After(wait):
		}
	}
}
