package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/inside"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// worker is a call of Run.
type worker struct {
	Options
	store *raftstore.Store
	node  *inside.Node
	kind  *typed.Kind

	// These stand for the methods of the node, which has type parameters.
	wait func(ctx context.Context, done func(view) bool) error
	peek func(ctx context.Context, read func(view)) error
	do   func(context.Context, raftstore.Command) (any, error)
	now  func() time.Time

	metrics  *metrics
	warnings *rate.Limiter // a receiver that is down fails every key
}

func (w *worker) run(ctx context.Context) error {
	if err := w.setDefaults(); err != nil {
		return w.refuse(err)
	}
	if !slices.Contains(w.node.Kinds, w.kind) {
		return w.refuse(errors.New("the outbox was not registered with this node's Kinds before the node started"))
	}
	if _, running := w.node.Outboxes.LoadOrStore(w.kind, true); running {
		return w.refuse(fmt.Errorf("it is already running for %q on this node; for more deliveries, raise Concurrency", w.kind.Name))
	}
	defer w.node.Outboxes.Delete(w.kind)
	w.metrics, w.warnings = newMetrics(w), rate.NewLimiter(1, 20)
	if registry := w.node.Registerer; registry != nil {
		if err := registry.Register(w.metrics); err != nil {
			return w.refuse(err)
		}
		defer registry.Unregister(w.metrics)
	}
	return w.store.RunWhileLeader(ctx, w.lead)
}

// refuse also logs the error, which a go statement would discard.
func (w *worker) refuse(err error) error {
	w.node.Logger.Error("outbox: Run cannot start", "error", err)
	return fmt.Errorf("outbox: Run cannot start: %w", err)
}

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

// pause returns how long to wait after this many failures.
func (o *Options) pause(failures int) time.Duration {
	longest := o.MaxBackoff
	if o.MinBackoff <= o.MaxBackoff>>(failures-1) {
		longest = o.MinBackoff << (failures - 1)
	}
	return longest - rand.N(longest/2+1)
}

// send delivers a message, and commits that. Only then may the next one of its key follow, or else a new leader could repeat
// this one after it.
func (w *worker) send(ctx context.Context, p parcel, attempt int) error {
	receipt, err := w.deliver(ctx, p, attempt)
	if err != nil {
		return err
	}
	return w.commit(ctx, receipt)
}

func (w *worker) deliver(ctx context.Context, p parcel, attempt int) (receipt raftstore.Command, err error) {
	defer func() {
		if cause := recover(); cause != nil { // it would end one leader after another
			err = fmt.Errorf("panic: %v\n%s", cause, debug.Stack())
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, w.Timeout)
	defer cancel()
	return p.deliver(ctx, attempt)
}

// commit keeps the result until the cluster accepts it, which it doesn't while a member lacks the outbox's kind.
func (w *worker) commit(ctx context.Context, receipt raftstore.Command) error {
	for {
		_, err := w.do(ctx, receipt)
		switch {
		case err == nil, errors.As(err, new(*raftstore.CommandError)), errors.Is(err, raftstore.ErrResultLost):
			return nil
		case errors.Is(err, raftstore.ErrDataLoss), errors.Is(err, raftstore.ErrTooLarge):
			return fmt.Errorf("its result cannot be committed: %w", err)
		case !retry.Sleep(ctx, time.Second):
			return err
		}
		w.warn("outbox: a delivery cannot be committed yet", "error", err)
	}
}

func (w *worker) warn(message string, args ...any) {
	if w.warnings.Allow() {
		w.node.Logger.With("outbox", w.kind.Name).Warn(message, args...)
	}
}

// view is an outbox without its type parameters. It is only valid while the state is being read.
type view interface {
	// end returns the position of the latest message.
	end() position
	// after yields the messages with higher numbers.
	after(number uint64) iter.Seq[label]
	// first returns the next message of a key.
	first(key string) (parcel, bool)
	// backlog returns how many messages there are, and when the oldest was added.
	backlog() (count int, oldest time.Time)
}

// position is a number, and the series that it belongs to.
type position struct {
	series string
	number uint64
}

// label is a message without its body.
type label struct {
	number uint64
	key    string
	added  time.Time
}

// parcel is a copy of a message, ready to be delivered.
type parcel struct {
	id      string
	deliver func(ctx context.Context, attempt int) (receipt raftstore.Command, err error)
}

type typedView[M, R any] struct {
	*stored[M]
	deliver func(context.Context, Message[M]) (R, error)
	command func(receipt[R]) raftstore.Command
}

func (v typedView[M, R]) end() position { return position{v.StoredFirst, v.StoredLast} }

func (v typedView[M, R]) after(number uint64) iter.Seq[label] {
	return func(yield func(label) bool) {
		for number, r := range v.StoredMessages.Range().Above(number).All() {
			if !yield(label{number, r.Key, time.UnixMilli(r.AddedMs)}) {
				return
			}
		}
	}
}

func (v typedView[M, R]) first(key string) (parcel, bool) {
	queue := v.StoredQueues[key]
	if len(queue) == 0 {
		return parcel{}, false
	}
	number := queue[0]
	r, _ := v.StoredMessages.Get(number)
	body := copyOf(r.Body)
	return parcel{r.ID, func(ctx context.Context, attempt int) (raftstore.Command, error) {
		m := r.message()
		m.Body, m.Attempt = body, attempt
		result, err := v.deliver(ctx, m)
		if err != nil {
			return raftstore.Command{}, err
		}
		return v.command(receipt[R]{Number: number, ID: r.ID, Result: result}), nil
	}}, true
}

func (v typedView[M, R]) backlog() (int, time.Time) {
	_, oldest, _ := v.StoredMessages.Range().First()
	return v.StoredMessages.Len(), time.UnixMilli(oldest.AddedMs)
}
