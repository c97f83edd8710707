package framework_test

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
)

func TestLeadershipMovesOnceAndOnlyIfMesosIsOutOfReach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var transfers atomic.Int32
		h := framework.Handover{
			Check: func(context.Context) error { return nil },
			Transfer: func(ctx context.Context) error {
				transfers.Add(1)
				return ctx.Err()
			},
			StatusSince: time.Now, Logger: slog.New(slog.DiscardHandler),
		}
		if h.Try(t.Context(), errGone) {
			t.Error("it handed over although Mesos responds")
		}
		h.Check = func(ctx context.Context) error { // its packets are dropped
			<-ctx.Done()
			return ctx.Err()
		}
		time.AfterFunc(time.Second, func() { h.Try(t.Context(), errGone) })
		moved := h.Try(t.Context(), errGone)
		pass(time.Minute)
		if !moved || transfers.Load() != 1 {
			t.Errorf("handed over: %t, in %d attempts, want one that succeeds", moved, transfers.Load())
		}
	})
}
