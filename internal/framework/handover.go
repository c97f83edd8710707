package framework

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

const (
	// transferTimeout limits the search for a node that can reach Mesos.
	transferTimeout = 20 * time.Second
	// probeTimeout is the timeout for this node's own attempt to reach Mesos before that search. Without it, dropped
	// packets would use up all the time. The other nodes' attempts have the same timeout.
	probeTimeout = 5 * time.Second
)

// Handover moves leadership away from a node that cannot use Mesos. Dispatcher nodes and backends both use it.
type Handover struct {
	// Check returns nil if this node could subscribe; see Fitness.
	Check func(context.Context) error
	// Transfer hands leadership to a suitable node, or returns raftstore.ErrNoneAble.
	Transfer func(context.Context) error
	// StatusSince returns the engine's Status.Since, which tells one outage from the next.
	StatusSince func() time.Time
	// NoSuccessorMessage is logged if there is no suitable node: as a warning once per outage.
	NoSuccessorMessage string
	Logger             *slog.Logger

	running atomic.Bool

	mu     sync.Mutex
	outage time.Time // when the latest outage without a suitable node began
	why    error     // why there was none
}

// Try hands over if this node cannot use Mesos and another one can, and reports whether it did. In any other case,
// another leader would not help. Call it on a new goroutine from Config.Unreachable and Fitness.Watch. While one call is
// running, others do nothing.
func (h *Handover) Try(ctx context.Context, why error) bool {
	if !h.running.CompareAndSwap(false, true) {
		return false
	}
	defer h.running.Store(false)
	outage := h.StatusSince()
	probe, endProbe := context.WithTimeout(ctx, probeTimeout)
	defer endProbe()
	if err := h.Check(probe); err == nil || errors.Is(err, errRefusesAll) || ctx.Err() != nil {
		return false
	}
	search, endSearch := context.WithTimeout(ctx, transferTimeout)
	defer endSearch()
	err := h.Transfer(search)
	switch {
	case err == nil:
		h.Logger.Warn("handed leadership to a node that can reach mesos", "error", why)
	case errors.Is(err, raftstore.ErrNoneAble) && ctx.Err() == nil:
		h.stay(ctx, outage, err)
	}
	return err == nil
}

func (h *Handover) stay(ctx context.Context, outage time.Time, why error) {
	level := slog.LevelWarn
	h.mu.Lock()
	if outage.Equal(h.outage) {
		level = slog.LevelDebug
	}
	h.outage, h.why = outage, why
	h.mu.Unlock()
	h.Logger.Log(ctx, level, h.NoSuccessorMessage, "error", why)
}

// BlockedReason returns why no other node can take over during the current outage, or nil.
func (h *Handover) BlockedReason() error {
	outage := h.StatusSince()
	h.mu.Lock()
	defer h.mu.Unlock()
	if !outage.Equal(h.outage) {
		return nil
	}
	return h.why
}
