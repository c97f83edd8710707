package workaround

import (
	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// SetHeartbeatHandler keeps heartbeats from changing raft's term or state. raft handles them on the
// connection's goroutine, so a leader that is about to write an entry could write it with its successor's
// term (https://github.com/hashicorp/raft/issues/695). Other messages go through raft's main goroutine, and a
// new leader sends one right away.
func (t Transport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if q, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && !t.follows(q.Term) {
			t.node.ObserveHeartbeat(q)
			rpc.Respond(nil, errs.ErrNotYetFollowing)
			return
		}
		handle(rpc)
	})
}

// follows reports whether a heartbeat of this term would leave raft's term and state as they are.
func (t Transport) follows(term uint64) bool {
	now := t.node.Raft.CurrentTerm()
	return term < now || term == now && t.node.Raft.State() == raft.Follower
}
