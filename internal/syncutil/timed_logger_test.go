package syncutil

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// gatedHandler counts its lines, once its gate is open.
type gatedHandler struct {
	slog.Handler
	gate  chan struct{}
	lines *atomic.Int32
}

func (h gatedHandler) WithAttrs([]slog.Attr) slog.Handler { return h }

func (h gatedHandler) Handle(context.Context, slog.Record) error {
	<-h.gate
	h.lines.Add(1)
	return nil
}

func TestALineIsWrittenBeforeTheCallReturns(t *testing.T) {
	var out strings.Builder
	logger := NewTimedLogger(slog.New(slog.NewTextHandler(&out, nil)))
	logger.With("a", 1).WithGroup("g").Info("hello", "b", 2)
	logger.Debug("too low")
	assert.Contains(t, out.String(), "msg=hello a=1 g.b=2")
	assert.NotContains(t, out.String(), "too low")
	assert.Equal(t, "a logger that is wrapped twice", NewTimedLogger(logger), logger)
}

func TestABlockedLoggerCostsOneTimeoutAndBoundedMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		program := gatedHandler{slog.NewTextHandler(nil, nil), make(chan struct{}), new(atomic.Int32)}
		logger, began := NewTimedLogger(slog.New(program)), time.Now()
		for range 2 * maxLate {
			logger.With("derived", true).Info("hello")
		}
		assert.Equal(t, "the time of all calls", time.Since(began), timeout)
		assert.Equal(t, "whether the logger is blocked", LoggerIsBlocked(logger), true)

		close(program.gate)
		synctest.Wait()
		assert.Equal(t, "whether the logger is still blocked", LoggerIsBlocked(logger), false)
		logger.Info("hello")
		assert.Equal(t, "the lines that were written", program.lines.Load(), maxLate+1)
	})
}
