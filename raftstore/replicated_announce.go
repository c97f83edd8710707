package raftstore

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// maxAnnouncing is how many attempts may carry the description of this node's types at once. Others wait for their outcome.
const maxAnnouncing = 8

// announcer sees to it that the log has the description of this node's types; see typed/FORMAT.md.
type announcer struct {
	switched atomic.Bool // an answer has shown that the cluster has format 2
	done     atomic.Bool
	turns    chan struct{} // holds a value for each attempt with the description
}

func (r *replicated) sendsBatches() bool {
	return r.announcer.switched.Load() || r.dataFormat() >= format.Data2
}

// proposeDescribed proposes a group of entries, with the description if the log may lack it.
func (r *replicated) proposeDescribed(ctx context.Context, group [][]byte) ([][]byte, error) {
	a := &r.announcer
	if a.done.Load() || !typed.IsBatch(group[0]) {
		return r.propose(ctx, group, true)
	}
	select {
	case a.turns <- struct{}{}:
	case <-ctx.Done():
		return nil, errNotAccepted
	}
	if a.done.Load() {
		<-a.turns
		return r.propose(ctx, group, true)
	}
	defer func() { <-a.turns }()
	answers, err := r.propose(ctx, append([][]byte{r.machine.Announcing(group[0])}, group[1:]...), true)
	if err == nil {
		a.done.Store(true)
	}
	return answers, err
}

// repeat is for an answer that asks for the description.
func (a *announcer) repeat(ctx context.Context) {
	a.switched.Store(true)
	a.done.Store(false)
	retry.Sleep(ctx, 5*time.Millisecond) // the leader may have yet to switch
}
