package workaround

import (
	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// ObserveCommit passes on a leader's word that it has committed an entry of its own term. raft gets the empty append that the
// leader is about to send, and compares it with its log as usual. ObserveCommit does not block.
func (in *Inbox) ObserveCommit(leader raftnode.Peer, at format.Position) {
	if at.Term != in.raft.CurrentTerm() || at.Index <= in.raft.CommitIndex() || at.Index > in.raft.LastIndex() {
		return
	}
	q := &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader.ID), Addr: []byte(leader.Addr)},
		Term:      at.Term, PrevLogTerm: at.Term, PrevLogEntry: at.Index, LeaderCommitIndex: at.Index,
	}
	select {
	case in.commits <- raft.RPC{Command: q, RespChan: make(chan raft.RPCResponse, 1)}:
	default:
	}
}

// commitFirst gives raft a message without its entries, before the whole one. raft would only read the commit index after its sync.
func (in *Inbox) commitFirst(q *raft.AppendEntriesRequest) {
	committed := min(q.LeaderCommitIndex, q.PrevLogEntry)
	if len(q.Entries) == 0 || committed <= in.raft.AppliedIndex() || q.PrevLogEntry > in.raft.LastIndex() {
		return
	}
	if in.log.disk.Syncs.Expected() < RaftCommitTimeout { // such a sync is over sooner than an announcement would have come
		return
	}
	empty := *q
	empty.Entries, empty.LeaderCommitIndex = nil, committed
	in.pass(raft.RPC{Command: &empty, RespChan: make(chan raft.RPCResponse, 1)})
}
