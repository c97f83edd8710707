package outbox

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/inside"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/outcome"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// Sender delivers the messages of an outbox; see Register.
type Sender[S, M any] struct{ inner ResultSender[S, M, struct{}] }

// ResultSender is a Sender whose deliveries have results of type R; see RegisterWithResult.
type ResultSender[S, M, R any] struct {
	kind    *typed.Kind                        // the kind of command that removes a delivered message
	field   func(*S) *Outbox[M]                // locates the outbox in the state
	command func(receipt[R]) raftstore.Command // builds a command of that kind
}

// Delivered is a message and the result of its delivery.
type Delivered[M, R any] struct {
	raftstore.Timed
	raftstore.Dated
	ID, Key string
	Body    M
	Result  R
}

// receipt is the argument of the command that removes a delivered message. Number locates the message, and ID confirms
// that it is still the same one.
type receipt[R any] struct {
	raftstore.Timed
	raftstore.Dated
	Number uint64 `json:"number"`
	ID     string `json:"id"`
	Result R      `json:"result"`
}

// errNotPending is the error of a receipt that removes nothing; see stored.remove.
var errNotPending = errors.New("outbox: the message is no longer waiting for its delivery")

// Register declares the outbox that field returns. It adds a kind of command with this name, which removes a delivered message.
// The rules of raftstore.Register apply to the name.
func Register[S, M any](kinds *raftstore.Kinds[S], name string, field func(*S) *Outbox[M]) Sender[S, M] {
	return Sender[S, M]{RegisterWithResult(kinds, name, field, func(*S, Delivered[M, struct{}]) struct{} { return struct{}{} })}
}

// RegisterWithResult is like Register, but the command that removes a message also passes the result of its delivery to apply.
// That happens once for each message, however often it was delivered. apply follows the rules of raftstore.Replicate.
// It cannot refuse the result, because the effect has happened. What it returns is the command's result, which watchers see.
func RegisterWithResult[S, M, R, T any](
	kinds *raftstore.Kinds[S], name string, field func(*S) *Outbox[M], apply func(*S, Delivered[M, R]) T,
) ResultSender[S, M, R] {
	if field == nil || apply == nil {
		panic(fmt.Sprintf("outbox: a function for %q is nil", name))
	}
	kind := raftstore.Register(kinds, name, afterRemoval(field, apply))
	inside.Unwrap(kind).Outbox = &typed.Outbox{
		Name:        outcome.NameOf(name),
		ClearBodies: func(state any) { field(state.(*S)).clearBodies() },
		Locate:      func(state any) any { return field(state.(*S)) },
		AssignIDs: func(state any, origin typed.Origin, now time.Time) int {
			return field(state.(*S)).assignIDs(name, origin, now)
		},
		RemoveDelivered: func(state, args any) any {
			message, _ := field(state.(*S)).remove(args.(*receipt[R]).Number, args.(*receipt[R]).ID)
			return &message
		},
		Waiting: func(state any, after uint64, limit int) ([]typed.WaitingMessage, uint64, error) {
			return field(state.(*S)).waiting(name, after, limit)
		},
		Drop: func(state any, ids map[string]bool) int { return field(state.(*S)).dropAll(ids) },
		IDAt: func(state any, number uint64) string {
			r, _ := field(state.(*S)).StoredMessages.Get(number)
			return r.ID
		},
		DropNew: func(state any) bool { return field(state.(*S)).dropNew() },
	}
	return ResultSender[S, M, R]{kind: inside.Unwrap(kind), field: field, command: kind.Command}
}

// afterRemoval returns the function of an outbox's kind. It removes the delivered message, and then calls apply.
func afterRemoval[S, M, R, T any](field func(*S) *Outbox[M], apply func(*S, Delivered[M, R]) T) func(*S, receipt[R]) (T, error) {
	return func(s *S, r receipt[R]) (result T, err error) {
		m, ok := field(s).remove(r.Number, r.ID)
		if !ok {
			return result, errNotPending
		}
		return apply(s, Delivered[M, R]{Timed: r.Timed, Dated: r.Dated, ID: m.ID, Key: m.Key, Body: m.Body, Result: r.Result}), nil
	}
}

// Since is raftstore.Kind.Since for the function of RegisterWithResult, and returns the sender:
//
//	var charges = outbox.Since(outbox.RegisterWithResult(&kinds, "charged", field, (*shop).oldCharged), 3, (*shop).newCharged)
//
// The version in force when a result is committed decides, so apply also gets the results of messages that were added earlier.
// Since panics unless apply returns the same type as the previous function.
func Since[S, M, R, T any](sender ResultSender[S, M, R], version uint32, apply func(*S, Delivered[M, R]) T) ResultSender[S, M, R] {
	if apply == nil || reflect.TypeFor[T]() != sender.kind.Result {
		panic(fmt.Sprintf("outbox: %q needs a function that returns %v since version %d too", sender.kind.Name, sender.kind.Result, version))
	}
	typed.ChangeLogic(sender.kind, version, afterRemoval(sender.field, apply))
	return sender
}

// Options tunes the deliveries. The zero value has the defaults.
type Options struct {
	// Concurrency is the maximum number of calls of deliver at a time. Retries take up at most half of them. The default is 16.
	// Up to eight times as many messages may await the commit of their results, and are delivered again after a crash.
	Concurrency int
	// Timeout ends the context of a delivery. The default is 30 seconds.
	Timeout time.Duration
	// The pause after a failure starts at MinBackoff, and doubles up to MaxBackoff. Each is shortened by up to half, at random.
	// The defaults are 200 milliseconds and a minute.
	MinBackoff, MaxBackoff time.Duration
}

// Run calls deliver for each message whenever this node leads. Call it once on every node.
//
// If deliver returns an error or panics, it is called again after a pause, and later messages with that key wait. To give up on a
// message, return nil. A message may also be repeated after a change of leader. deliver must return soon after its context ends.
//
// Run returns the ctx error or raftstore.ErrClosed, after all deliveries have returned. If it cannot start, it also logs why.
func (s Sender[S, M]) Run(
	ctx context.Context, node *raftstore.Node[S], deliver func(context.Context, Message[M]) error, opts Options,
) error {
	if deliver == nil {
		return s.inner.Run(ctx, node, nil, opts)
	}
	return s.inner.Run(ctx, node, func(ctx context.Context, m Message[M]) (struct{}, error) { return struct{}{}, deliver(ctx, m) }, opts)
}

// Run is like Sender.Run, and commits the result of each delivery that succeeds. So a refusal that is final, such as a declined
// payment, belongs in the result, not in the error. If a result doesn't fit into a command, its message is held.
func (s ResultSender[S, M, R]) Run(
	ctx context.Context, node *raftstore.Node[S], deliver func(context.Context, Message[M]) (R, error), opts Options,
) error {
	w := worker{Options: opts, store: node.Store, node: inside.Unwrap(node), kind: s.kind}
	if deliver == nil {
		return w.startError(errors.New("it needs a function that delivers the messages"))
	}
	// The worker has no type parameters, so it reaches the node and the state through these closures.
	viewOf := func(state *S) view { return typedView[M, R]{&s.field(state).stored, deliver, s.command} }
	w.wait = func(ctx context.Context, done func(view) bool) error {
		return node.Wait(ctx, func(state *S) bool { return done(viewOf(state)) })
	}
	w.readStale = func(ctx context.Context, read func(view)) error {
		_, err := node.ReadStale(ctx, func(state *S) { read(viewOf(state)) })
		return err
	}
	w.do, w.now = node.Do, node.Now
	return w.run(ctx)
}

// Worker returns a function that calls Run, for operator.Service.Workers.
func (s Sender[S, M]) Worker(
	deliver func(context.Context, Message[M]) error, opts Options,
) func(context.Context, *raftstore.Node[S]) error {
	return func(ctx context.Context, node *raftstore.Node[S]) error { return s.Run(ctx, node, deliver, opts) }
}

// Worker is like Sender.Worker.
func (s ResultSender[S, M, R]) Worker(
	deliver func(context.Context, Message[M]) (R, error), opts Options,
) func(context.Context, *raftstore.Node[S]) error {
	return func(ctx context.Context, node *raftstore.Node[S]) error { return s.Run(ctx, node, deliver, opts) }
}
