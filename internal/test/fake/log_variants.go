package fake

import (
	"context"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// The types in this file wrap a Log or its feed, and each changes one aspect of its behavior.

// Follower is the log of a node that lags. Its State catches up with the leader's only for a linearizable read.
type Follower struct {
	*Log
	State *fsm.State
	// CutOff makes linearizable reads fail.
	CutOff bool
}

// Follow returns a follower that has applied nothing yet.
func (l *Log) Follow() *Follower { return &Follower{Log: l, State: fsm.New()} }

// Linearize brings f.State up to date with the leader's state, unless the follower is cut off.
func (f *Follower) Linearize(context.Context) (uint64, error) {
	if f.CutOff {
		return 0, raftstore.ErrNoLeader
	}
	copyState(f.State, f.Log.State)
	return f.Entries(), nil
}

// RunWhileLeader blocks until ctx ends, because a follower never leads.
func (*Follower) RunWhileLeader(ctx context.Context, _ func(context.Context, uint64) error) error {
	<-ctx.Done()
	return ctx.Err()
}

// Limited is a log that refuses commands of more than MaxBytes.
type Limited struct {
	*Log
	MaxBytes int
}

// Propose returns raftstore.ErrTooLarge for a command of more than MaxBytes, and applies any other.
func (l Limited) Propose(ctx context.Context, data []byte) ([]byte, error) {
	if len(data) > l.MaxBytes {
		return nil, raftstore.ErrTooLarge
	}
	return l.Log.Propose(ctx, data)
}

// ProposeLocal is the same as Propose.
func (l Limited) ProposeLocal(ctx context.Context, data []byte) ([]byte, error) {
	return l.Propose(ctx, data)
}

// Overrun is a feed whose reader has always fallen too far behind, as happens after a large batch of tasks.
type Overrun struct{ *fsm.Feed }

// Since reports all changes as lost.
func (f Overrun) Since(number uint64, limit int) ([]fsm.Change, bool, <-chan struct{}) {
	changes, _, wake := f.Feed.Since(number, limit)
	return nil, len(changes) > 0, wake
}
