package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/inside"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// worker is one call of Run. It has what lasts across changes of leader, and starts a scheduler for each epoch in which
// this node leads.
type worker struct {
	Options
	store *raftstore.Store
	node  *inside.Node
	kind  *typed.Kind

	// These call Wait, ReadStale, Do and Now of the node, whose type has parameters that a worker lacks.
	wait      func(ctx context.Context, done func(view) bool) error
	readStale func(ctx context.Context, read func(view)) error
	do        func(context.Context, raftstore.Command) (any, error)
	now       func() time.Time

	busyKeys    sync.Map       // the keys with a delivery in progress, in any epoch
	epochs      sync.WaitGroup // ends with the deliveries of all epochs
	metrics     *metrics
	warnLimiter *rate.Limiter // limits the log, because a receiver that is down fails every key
}

// run checks that the outbox is registered with this node and has no other worker, and then delivers its messages
// whenever the node leads.
func (w *worker) run(ctx context.Context) error {
	if err := w.setDefaults(); err != nil {
		return w.startError(err)
	}
	if !slices.Contains(w.node.Machine.Program().Kinds, w.kind) {
		return w.startError(errors.New("the outbox was not registered with this node's Kinds before the node started"))
	}
	if _, running := w.node.Outboxes.LoadOrStore(w.kind, true); running {
		return w.startError(fmt.Errorf("it is already running for %q on this node; for more deliveries, raise Concurrency", w.kind.Name))
	}
	defer w.node.Outboxes.Delete(w.kind)
	w.metrics = newMetrics(w)
	w.warnLimiter = rate.NewLimiter(1, 20) // one warning per second, in bursts of 20
	if registry := w.node.Registerer; registry != nil {
		if err := registry.Register(w.metrics); err != nil {
			return w.startError(err)
		}
		defer registry.Unregister(w.metrics)
	}
	defer w.epochs.Wait()
	return w.store.RunWhileLeader(ctx, w.lead)
}

// startError returns the error for a Run that cannot start. It also logs it, because Run is often called in a go
// statement, which discards the result.
func (w *worker) startError(err error) error {
	w.node.Logger.Error("outbox: Run cannot start", "error", err)
	return fmt.Errorf("outbox: Run cannot start: %w", err)
}

// setDefaults fills in the unset options, and checks the result.
func (o *Options) setDefaults() error {
	o.Concurrency = cmp.Or(o.Concurrency, 16)
	o.Timeout = cmp.Or(o.Timeout, 30*time.Second)
	o.MaxBackoff = cmp.Or(o.MaxBackoff, max(o.MinBackoff, time.Minute))
	o.MinBackoff = cmp.Or(o.MinBackoff, min(o.MaxBackoff, 200*time.Millisecond))
	if o.Concurrency < 0 || o.Timeout < 0 || o.MinBackoff < 0 || o.MinBackoff > o.MaxBackoff {
		return errors.New("its options must not be negative, and MinBackoff must not exceed MaxBackoff")
	}
	return nil
}

// backoff returns how long to wait after this many failures, which must be at least one. It subtracts a random jitter
// of up to half.
func (o *Options) backoff(failures int) time.Duration {
	longest := o.MaxBackoff
	if o.MinBackoff <= o.MaxBackoff>>(failures-1) { // compared this way, because the left shift could overflow
		longest = o.MinBackoff << (failures - 1)
	}
	return longest - rand.N(longest/2+1)
}

// commit proposes a receipt, and retries until the cluster accepts it or ctx ends. That avoids delivering the message
// again while the cluster rejects receipts, as it does while a member lacks the outbox's kind.
func (w *worker) commit(ctx context.Context, receipt raftstore.Command) error {
	for {
		_, err := w.do(ctx, receipt)
		switch {
		case err == nil, errors.As(err, new(*raftstore.CommandError)), errors.Is(err, raftstore.ErrResultLost): // the receipt was applied
			return nil
		case errors.Is(err, raftstore.ErrDataLoss), errors.Is(err, raftstore.ErrTooLarge):
			return err
		case !retry.Sleep(ctx, time.Second):
			return err
		}
		w.warn("outbox: a delivery cannot be committed yet", "error", err)
	}
}

// log returns a logger for the lines about a message that must not be left out.
func (w *worker) log(d delivery) *slog.Logger {
	return w.node.Logger.With("outbox", w.kind.Name, "key", d.key, "id", d.id)
}

// warn logs a warning, unless there have been too many recently.
func (w *worker) warn(message string, args ...any) {
	if w.warnLimiter.Allow() {
		w.node.Logger.With("outbox", w.kind.Name).Warn(message, args...)
	}
}
