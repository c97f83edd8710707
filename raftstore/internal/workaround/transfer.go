package workaround

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// AwaitSuccessor waits until the voter with this id has the whole log. If id is empty, any voter will do.
// raft v1.7.3 would wait without a limit and reject all commands meanwhile, or even forever if this node lost leadership first
// (https://github.com/hashicorp/raft/issues/696).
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

// Transfer hands leadership over, and returns raft's completed future. No append is held meanwhile, because raft waits for them.
func (t Transport) Transfer(to raft.Server) raft.Future {
	t.news.transfers.Add(1)
	defer t.news.transfers.Add(-1)
	t.Committed()
	f := t.node.Raft.LeadershipTransferToServer(to.ID, to.Address)
	_ = t.node.Wait(f) // the future keeps the error
	return f
}
