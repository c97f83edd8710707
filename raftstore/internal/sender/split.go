package sender

import (
	"context"
	"errors"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// split is for a batch that the leader does not accept as a whole. Each call gets its own attempts, and waits for no other.
func (b *batch) split(ctx context.Context) {
	var calls sync.WaitGroup
	b.calls = make(map[int]chan struct{})
	for next := 0; next < len(b.commands); { // the batch has stopped growing
		call, settled := span{start: next, count: 1}, make(chan struct{})
		for next++; next < len(b.commands) && b.commands[next].continues; next++ {
			call.count++
		}
		b.calls[call.start] = settled
		calls.Go(func() {
			defer close(settled)
			_ = b.sendPart(ctx, call) // its commands have the error
		})
	}
	close(b.done)
	calls.Wait()
}

// sendPart settles commands of one call, in order. It halves them until a command that the leader objects to is alone, and gets
// its own error. Like flight.run, it returns an error if later commands must not be sent.
func (b *batch) sendPart(ctx context.Context, part span) error {
	f := flight{batch: b, part: part}
	if f.Size().Commands == 0 { // the caller has left
		return nil
	}
	err := f.run(ctx)
	if !errors.Is(err, errs.ErrCannotBatch) || part.count == 1 {
		return err
	}
	half := part.count / 2
	if err := b.sendPart(ctx, span{part.start, half}); err != nil {
		return f.giveUp(err, nil)
	}
	return b.sendPart(ctx, span{part.start + half, part.count - half})
}
