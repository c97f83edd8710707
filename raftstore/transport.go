package raftstore

import (
	"errors"
	"sync"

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

var errNewLeader = errors.New("this node does not follow the leader yet; the next log message makes it")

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

// AppendEntries sends the entries in as many messages as they need. If a message
// after the first one fails, raft is told about the entries that arrived, and
// runs into the failure with its next call.
func (t transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	all, sent := q.Entries, 0
	for {
		part, answer := *q, raft.AppendEntriesResponse{}
		if part.Entries = all[sent:]; sent > 0 {
			part.PrevLogEntry, part.PrevLogTerm = all[sent-1].Index, all[sent-1].Term
		}
		bound(&part)
		err := t.NetworkTransport.AppendEntries(id, target, &part, &answer)
		if sent > 0 && (err != nil || !answer.Success) {
			q.Entries = all[:sent]
			return nil
		}
		if *r = answer; err != nil {
			return err
		}
		t.memory.acknowledged(id, &part, r)
		if sent += len(part.Entries); sent == len(all) || !r.Success {
			return nil
		}
	}
}

// appendBytes is the maximum size of a log message. raft limits only the number
// of entries, so a follower that is far behind on large ones would time out again
// and again.
const appendBytes = 4 << 20

// bound truncates the entries to what fits in one message. It also caps the commit index at the last entry
// that the message confirms. Otherwise, raft v1.7.3 commits whatever the follower has after that entry, or
// panics if a disk failure has left a gap there.
func bound(q *raft.AppendEntriesRequest) {
	defer func() { q.LeaderCommitIndex = min(q.LeaderCommitIndex, q.PrevLogEntry+uint64(len(q.Entries))) }()
	size := 0
	for i, l := range q.Entries {
		if size += len(l.Data); size > appendBytes && i > 0 {
			q.Entries = q.Entries[:i]
			return
		}
	}
}

func (m *memory) acknowledged(id raft.ServerID, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) {
	if n := len(q.Entries); n > 0 && r.Success {
		m.note(string(id), logPosition{q.Entries[n-1].Term, q.Entries[n-1].Index})
	}
}

func (t transport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	inner, err := t.NetworkTransport.AppendEntriesPipeline(id, target)
	if err != nil {
		return nil, err
	}
	p := &pipeline{AppendPipeline: inner, memory: t.memory, id: id, answers: make(chan raft.AppendFuture, 256), closed: make(chan struct{})}
	go p.pump()
	return p, nil
}

type pipeline struct {
	raft.AppendPipeline
	memory  *memory
	id      raft.ServerID
	answers chan raft.AppendFuture
	closed  chan struct{}
	once    sync.Once
}

func (p *pipeline) AppendEntries(q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	bound(q) // raft looks at q afterwards and sends the rest next
	return p.AppendPipeline.AppendEntries(q, r)
}

func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.answers }

func (p *pipeline) pump() {
	for {
		select {
		case f := <-p.AppendPipeline.Consumer():
			p.memory.acknowledged(p.id, f.Request(), f.Response())
			select {
			case p.answers <- f:
			case <-p.closed:
				return
			}
		case <-p.closed:
			return
		}
	}
}

func (p *pipeline) Close() error {
	p.once.Do(func() { close(p.closed) })
	return p.AppendPipeline.Close()
}
