package workaround

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// AwaitSuccessor waits until the voter with this id has the whole log. If id is empty, any voter will do.
// The leader accepts commands meanwhile, so a successor that lags holds nothing up.
func (t Transport) AwaitSuccessor(
	ctx context.Context, id string, limit time.Duration, has func(id string, end format.Position) bool,
) (raft.Server, error) {
	n := t.node
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	end := n.Position()
	for n.IsLeader() {
		for _, v := range n.Voters() {
			_, failing := t.failing.Load(v.ID)
			if (id == "" || id == string(v.ID)) && has(string(v.ID), end) && !failing {
				return v, nil
			}
		}
		if !retry.Sleep(ctx, time.Millisecond) {
			return raft.Server{}, fmt.Errorf("%s does not respond or lacks log entries", cmp.Or(id, "every other voter"))
		}
	}
	return raft.Server{}, n.NotLeader()
}

// The text is raft's own.
var errTransferTimeout = errors.New("leadership transfer timeout")

// Transfer hands leadership over, as in section 3.10 of Ongaro's thesis, and returns raft's errors. Each of its two steps may
// take up to limit. It replaces raft's LeadershipTransfer, which goes on refusing commands after it has failed, until its
// last message has returned (https://github.com/hashicorp/raft/issues/696).
func (t Transport) Transfer(to raft.Server, limit time.Duration) error {
	n, began := t.node, time.Now()
	term := n.Leadership.View().Term
	abort, ok := n.BeginTransfer(term)
	if !ok && n.IsLeader() {
		return raft.ErrLeadershipTransferInProgress
	}
	if !ok {
		return raft.ErrNotLeader
	}
	defer abort()
	// Entries in flight may have yet to reach the log. They may also be waiting for a state machine that hangs, so that wait is shorter.
	for n.LeadsIn(term) {
		end := format.Position{Term: term, Index: n.Raft.LastIndex()}
		if (n.Idle() || time.Since(began) > limit/2) && !t.cfg.LogOf(string(to.ID)).Before(end) {
			return t.awaitElection(to, term, limit)
		}
		if time.Since(began) > limit {
			return errTransferTimeout
		}
		time.Sleep(transferPoll)
	}
	return raft.ErrNotLeader
}

const transferPoll = 200 * time.Microsecond

// awaitElection tells a voter to campaign, and waits until that has ended this node's leadership.
func (t Transport) awaitElection(to raft.Server, term uint64, limit time.Duration) error {
	n := t.node
	ctx, fail := context.WithCancelCause(context.Background())
	defer time.AfterFunc(limit, func() { fail(errTransferTimeout) }).Stop()
	n.Background.Go(func() {
		if err := t.StartElection(raftnode.PeerOf(to)); err != nil {
			fail(err)
		}
	})
	for {
		_, _, changed := n.Leadership.Watch()
		if !n.LeadsIn(term) && n.Leadership.View().State != raftnode.Closed {
			return nil
		}
		if n.WaitChange(ctx, changed) != nil {
			return cmp.Or(context.Cause(ctx), raft.ErrRaftShutdown)
		}
	}
}
