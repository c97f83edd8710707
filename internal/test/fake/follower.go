package fake

import (
	"bytes"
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
	var snapshot bytes.Buffer
	if _, err := f.Log.State.View().WriteTo(&snapshot); err != nil {
		return 0, err
	}
	return f.Entries(), f.State.Restore(&snapshot)
}
