package sim

import (
	"context"
	"regexp"
	"time"
)

// Many bugs need a fault within a window of a few milliseconds, which random timing would rarely hit. So the nodes emit
// events, and a fault can wait for one. An event is a log message of a node, "starts", "write" followed by the kind of
// a raftstore.DiskOp, or "sync" followed by a path. A Program may emit others.

// criticalEvents are patterns for the events at which a fault is most likely to do harm.
var criticalEvents = []string{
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

// eventWaiter is a pending call of AwaitEvent. It is registered in World.waiters until the first matching event.
type eventWaiter struct {
	pattern *regexp.Regexp
	host    *Host      // nil matches any host
	matched chan *Host // gets the host of the event; buffered, so that Emit never blocks
}

// AwaitEvent waits for an event that matches the regular expression pattern, on the host on, or on any host if on is
// nil. It returns the host of the event before any more virtual time passes. If ctx ends first, it returns nil.
func (w *World) AwaitEvent(ctx context.Context, pattern string, on *Host) *Host {
	waiter := &eventWaiter{pattern: regexp.MustCompile(pattern), host: on, matched: make(chan *Host, 1)}
	w.mu.Lock()
	w.waiters[waiter] = true
	w.mu.Unlock()
	select {
	case h := <-waiter.matched:
		return h
	case <-ctx.Done():
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.waiters, waiter)
		return nil
	}
}

// AwaitEventOn is like AwaitEvent with a timeout. It reports whether the event has happened.
func (w *World) AwaitEventOn(h *Host, pattern string, timeout time.Duration) bool {
	ctx, cancel := w.WithTimeout(timeout)
	defer cancel()
	return w.AwaitEvent(ctx, pattern, h) != nil
}

// Emit announces an event on h, and wakes all callers of AwaitEvent that match it.
func (w *World) Emit(h *Host, event string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for waiter := range w.waiters {
		if (waiter.host == nil || waiter.host == h) && waiter.pattern.MatchString(event) {
			waiter.matched <- h
			delete(w.waiters, waiter)
		}
	}
}
