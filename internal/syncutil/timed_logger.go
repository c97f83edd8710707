package syncutil

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"
)

// This file keeps a program's logger from holding up the library's goroutines. Elections, health checks and
// handovers all log, and must go on when nobody reads the program's log.

const (
	// timeout is how long a caller waits for its line to be written.
	timeout = time.Second
	// maxLate limits the lines that are left to a handler that has not returned. Further ones are dropped.
	maxLate = 1000
)

// NewTimedLogger returns a logger that passes its lines to that of the program, and waits for each, unless one has taken longer than a
// second. Until the program's logger has caught up, no caller waits for it again. The wait also ends with the line's
// context, so a call that must return with its context passes that to the logger.
func NewTimedLogger(program *slog.Logger) *slog.Logger {
	if _, wrapped := program.Handler().(handler); wrapped {
		return program
	}
	return slog.New(handler{program.Handler(), new(atomic.Int32)})
}

// LoggerIsBlocked reports whether a logger from NewTimedLogger has lines that nobody waits for any more.
func LoggerIsBlocked(l *slog.Logger) bool {
	h, ok := l.Handler().(handler)
	return ok && h.late.Load() > 0
}

// handler calls the embedded Handler on another goroutine.
type handler struct {
	slog.Handler
	late *atomic.Int32 // the calls that go on without their callers; shared with the derived handlers
}

// Handle implements slog.Handler.
func (h handler) Handle(ctx context.Context, r slog.Record) error {
	late := h.late.Load()
	if late >= maxLate {
		return nil
	}
	r = r.Clone()
	written, abandoned := make(chan error), make(chan struct{})
	go func() {
		select {
		case written <- h.Handler.Handle(ctx, r):
		case <-abandoned:
			h.late.Add(-1)
		}
	}()
	if late == 0 {
		select {
		case err := <-written:
			return err
		case <-time.After(timeout):
		case <-ctx.Done():
		}
	}
	h.late.Add(1)
	close(abandoned)
	return nil
}

// WithAttrs implements slog.Handler.
func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs), h.late}
}

// WithGroup implements slog.Handler.
func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.late}
}
