package backendtest_test

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// unreadLog is a logger whose lines wait until the test ends, once it is blocked.
type unreadLog struct {
	blocked *atomic.Bool
	ended   <-chan struct{}
}

func (unreadLog) Enabled(context.Context, slog.Level) bool { return true }
func (h unreadLog) WithAttrs([]slog.Attr) slog.Handler     { return h }
func (h unreadLog) WithGroup(string) slog.Handler          { return h }

func (h unreadLog) Handle(context.Context, slog.Record) error {
	if h.blocked.Load() {
		<-h.ended
	}
	return nil
}

func TestTasksRunAlthoughNobodyReadsTheLog(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		log := unreadLog{new(atomic.Bool), t.Context().Done()}
		_, c := startLedger(t, ledgerConfig(), storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.Logger = slog.New(log) }})
		old := c.Leader()
		log.blocked.Store(true)
		began := time.Now()
		old.Crash() // a new leader has much to log
		enter(t, c, entry{Add: []string{"1", "2", "3"}})
		wantResults(t, c, "1", "2", "3")
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("the tasks took %v, want no wait for a stall to be found", took)
		}
	})
}
