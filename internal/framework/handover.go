package framework

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

const (
	// transferTimeout limits the search for a node that can reach Mesos, including the transfer to it.
	transferTimeout = 20 * time.Second
	// probeTimeout is the timeout for this node's own attempt to reach Mesos before that search. Without it, dropped
	// packets would use up all the time.
	probeTimeout = 5 * time.Second
)

// Handover moves leadership away from a node that cannot use Mesos. Raft alone would keep such a leader, which is
// alive but launches nothing. Dispatcher nodes and backends both use it. The exported fields must be set before the
// first call, after which it is safe for concurrent use.
type Handover struct {
	// Check returns nil if this node could subscribe; see Eligibility.Check.
	Check func(context.Context) error
	// Transfer hands leadership to an eligible node, or returns raftstore.ErrNoneAble if there is none.
	Transfer func(context.Context) error
	// StatusSince returns the engine's Status.Since, which tells one outage from the next.
	StatusSince func() time.Time
	// NoSuccessorMessage is logged if no node is eligible: as a warning once per outage, and then at debug level.
	NoSuccessorMessage string
	Logger             *slog.Logger

	running atomic.Bool // a call to Try is in progress

	mu          sync.Mutex // guards the fields below
	outageSince time.Time  // the StatusSince of the latest outage in which no node was eligible
	blockedErr  error      // the error of Transfer in that outage
}

// Try hands over if this node cannot use Mesos and another one can, and reports whether it did. reason is only logged.
// Try blocks for seconds, so Config.OnUnreachable must call it on a new goroutine. Eligibility.Watch is its other
// trigger. While one call is running, others return false at once.
func (h *Handover) Try(ctx context.Context, reason error) bool {
	if !h.running.CompareAndSwap(false, true) {
		return false
	}
	defer h.running.Store(false)
	outageSince := h.StatusSince()
	probeCtx, cancelProbe := context.WithTimeout(ctx, probeTimeout)
	defer cancelProbe()
	// Another leader would not help if this node can subscribe after all, or if Mesos would refuse every node.
	err := syncutil.RunWatched(probeCtx, "the check whether it can use Mesos", h.Check)
	if err == nil || errors.Is(err, errAllNodesRefused) || ctx.Err() != nil {
		return false
	}
	transferCtx, cancelTransfer := context.WithTimeout(ctx, transferTimeout)
	defer cancelTransfer()
	err = h.Transfer(transferCtx)
	switch {
	case err == nil:
		h.Logger.Warn("handed leadership to a node that can reach mesos", "error", reason)
	case errors.Is(err, raftstore.ErrNoneAble) && ctx.Err() == nil:
		h.recordNoSuccessor(ctx, outageSince, err)
	}
	return err == nil
}

// recordNoSuccessor records and logs that no node could take over during the outage that began at this time.
func (h *Handover) recordNoSuccessor(ctx context.Context, outage time.Time, reason error) {
	level := slog.LevelWarn
	h.mu.Lock()
	if outage.Equal(h.outageSince) {
		level = slog.LevelDebug
	}
	h.outageSince, h.blockedErr = outage, reason
	h.mu.Unlock()
	h.Logger.Log(ctx, level, h.NoSuccessorMessage, "error", reason)
}

// BlockedReason returns why no other node can take over during the current outage, or nil.
func (h *Handover) BlockedReason() error {
	outage := h.StatusSince()
	h.mu.Lock()
	defer h.mu.Unlock()
	if !outage.Equal(h.outageSince) {
		return nil
	}
	return h.blockedErr
}
