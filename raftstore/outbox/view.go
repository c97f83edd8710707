package outbox

import (
	"context"
	"iter"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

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
