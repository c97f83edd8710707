package sim

import (
	"context"
	"regexp"
	"time"
)

// moments are patterns for the events at which a fault is most likely to do harm. An event is a log message of a node,
// "starts", "write" and the kind of a raftstore.DiskOp, or "sync" and a path.
var moments = []string{
	"starts",
	"entering candidate state",
	"election won",
	"raftstore: leading",
	"clearing log suffix",
	"updating configuration",
	"founded a cluster|admitted to the cluster",
	"starting snapshot|compacting logs",
	"Installed remote snapshot",
	"write to the raft log failed|the disk works again",
	`sync .*votes\.db`,
	`sync .*node\.json`,
	`sync .*snapshots`,
	`sync .*(wal-meta\.db|wal)$`,
	`sync .*(\.wal|log\.db)$`,
	`sync .*data$`,
}

// trap waits for an event.
type trap struct {
	pattern *regexp.Regexp
	host    *Host // nil for any
	sprung  chan *Host
}

// AwaitEvent waits for an event that matches a pattern, on one host or on any if that is nil. It returns at the same virtual
// instant, with the host of the event. If ctx ends first, it returns nil.
func (w *World) AwaitEvent(ctx context.Context, pattern string, on *Host) *Host {
	t := &trap{pattern: regexp.MustCompile(pattern), host: on, sprung: make(chan *Host, 1)}
	w.mu.Lock()
	w.traps[t] = true
	w.mu.Unlock()
	select {
	case h := <-t.sprung:
		return h
	case <-ctx.Done():
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.traps, t)
		return nil
	}
}

// AwaitEventOn is Await with a time limit. It reports whether the event has happened.
func (w *World) AwaitEventOn(h *Host, pattern string, limit time.Duration) bool {
	ctx, cancel := w.WithTimeout(limit)
	defer cancel()
	return w.AwaitEvent(ctx, pattern, h) != nil
}

// Emit announces an event to the callers of Await.
func (w *World) Emit(h *Host, event string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for t := range w.traps {
		if (t.host == nil || t.host == h) && t.pattern.MatchString(event) {
			t.sprung <- h
			delete(w.traps, t)
		}
	}
}
