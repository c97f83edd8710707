package raftstore

import (
	"github.com/hashicorp/raft"
)

// SetHeartbeatHandler keeps heartbeats from changing raft's term or state. raft handles them on the
// connection's goroutine, so a leader that is about to write an entry could write it with its successor's
// term (https://github.com/hashicorp/raft/issues/695). Other messages go through raft's main goroutine, and a
// new leader sends one right away.
func (t transport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if q, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && !t.follows(q.Term) {
			rpc.Respond(nil, errNewLeader)
			return
		}
		handle(rpc)
	})
}

// follows reports whether a heartbeat of this term would leave raft's term and state as they are.
func (t transport) follows(term uint64) bool {
	now := t.node.raft.CurrentTerm()
	return term < now || term == now && t.node.raft.State() == raft.Follower
}
