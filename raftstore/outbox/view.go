package outbox

import (
	"context"
	"iter"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// view is an outbox without its type parameters. It is only valid while the state is being read.
type view interface {
	// last returns the number of the latest message, and whether there are others that no command has numbered yet.
	last() (number uint64, unsealed bool)
	// keysAfter yields the number and the key of each later message.
	keysAfter(number uint64) iter.Seq2[uint64, string]
	// first returns the next message of a key.
	first(key string) (parcel, bool)
	// backlog returns how many messages there are, and when the oldest was added.
	backlog() (count int, oldest time.Time)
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

func (v typedView[M, R]) last() (uint64, bool) { return v.StoredLast, len(v.StoredNew) > 0 }

func (v typedView[M, R]) keysAfter(number uint64) iter.Seq2[uint64, string] {
	return func(yield func(uint64, string) bool) {
		for number, r := range v.StoredMessages.Range().Above(number).All() {
			if !yield(number, r.Key) {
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
	body, loss := copyOf(r.Body)
	return parcel{r.ID, func(ctx context.Context, attempt int) (raftstore.Command, error) {
		if loss != nil {
			return raftstore.Command{}, loss
		}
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
