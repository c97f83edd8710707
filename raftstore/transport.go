package raftstore

import (
	"github.com/hashicorp/raft"
)

// transport is hashicorp/raft's network transport with a workaround. When a
// follower rejects an append, raft v1.7.3 stops reading answers from its pipeline
// but may still send one more request. With the default limit of two requests in
// flight, that send then blocks forever, and the follower gets no entries until
// the leader changes. A brief disk failure or stall is enough to trigger this. So
// answers are moved from the pipeline into a buffer that raft can't fill before
// it notices.
//
// It also records what each follower has acknowledged; see admission.go.
type transport struct {
	*raft.NetworkTransport
	memory *memory
	// follows reports whether this node is a follower in the term.
	follows func(term uint64) bool
	inbox   chan raft.RPC // see inbox.go
}

func (t transport) Consumer() <-chan raft.RPC { return t.inbox }

func (m *memory) acknowledged(id raft.ServerID, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) {
	if n := len(q.Entries); n > 0 && r.Success {
		m.note(string(id), logPosition{q.Entries[n-1].Term, q.Entries[n-1].Index})
	}
}
