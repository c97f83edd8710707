package fake

import (
	"context"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Follower is the log of a node that lags. Its State catches up with the leader's only for a linearizable read.
type Follower struct {
	*Log
	State *fsm.State
	// CutOff makes such reads fail.
	CutOff bool
}

// Follow returns a follower that has applied nothing yet.
func (l *Log) Follow() *Follower { return &Follower{Log: l, State: fsm.New()} }

func (f *Follower) Linearize(context.Context) (uint64, error) {
	if f.CutOff {
		return 0, raftstore.ErrNoLeader
	}
	copyState(f.State, f.Log.State)
	return f.Entries(), nil
}

func (*Follower) RunWhileLeader(ctx context.Context, _ func(context.Context, uint64) error) error {
	<-ctx.Done()
	return ctx.Err()
}
