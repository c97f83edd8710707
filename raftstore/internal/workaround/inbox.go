package workaround

import (
	"errors"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// Inbox passes the other nodes' messages on to raft. raft v1.7.3 refuses entries unless the preceding one is in
// its log or is its very last, so a follower that has just installed a snapshot refuses any message that is sent
// twice. The leader then falls back on the snapshot, and raft installs every snapshot, even one that takes it
// backwards. So the inbox does the consistency check for the part of a message that this node has applied.
//
// That check only fails after RecoverPeers, which applies entries that may never have been committed. Such a node
// then takes the leader's snapshot, even if that is at a lower index.
type Inbox struct {
	raft    *raft.Raft
	log     *Log
	snaps   *storage.SnapshotStore
	trans   Transport
	stopped <-chan struct{}
	commits chan raft.RPC // see ObserveCommit

	// base is the position of the snapshot that the node last restored. What it has applied since is committed.
	base format.Position
	// conflict is the term of a leader whose log disagrees with base, or 0.
	conflict uint64

	steps atomic.Uint64 // grows before and after each message from another node
}

// NewInbox returns the inbox of a node whose raft has just started from the snapshot at base.
func NewInbox(t Transport, log *Log, snaps *storage.SnapshotStore, base format.Position) *Inbox {
	return &Inbox{
		raft: t.node.Raft, log: log, snaps: snaps, trans: t, stopped: t.node.Stopped, base: base,
		commits: make(chan raft.RPC, 1),
	}
}

// Run delivers messages until the node stops. It refuses one that belongs to an election if objection returns an error.
func (in *Inbox) Run(objection func(command any) error) {
	in.trans.node.Background.Go(in.shed)
	for {
		select {
		case rpc := <-in.trans.NetworkTransport.Consumer():
			in.receive(rpc, objection)
		case rpc := <-in.commits:
			in.receive(rpc, objection)
		case <-in.stopped:
			return
		}
	}
}

func (in *Inbox) receive(rpc raft.RPC, objection func(command any) error) {
	in.steps.Add(1)
	defer in.steps.Add(1)
	switch q := rpc.Command.(type) {
	case *raft.InstallSnapshotRequest:
		data := in.trans.watched(rpc.Reader, string(q.ID))
		r := in.Install(q, data)
		if errors.Is(r.Error, errUnwritten) {
			_, _ = io.Copy(io.Discard, data) // or it would be taken for the next message
		}
		// After errs.ErrClosed, raft may still be reading the connection, which a response would release.
		if !errors.Is(r.Error, errs.ErrClosed) {
			rpc.Respond(r.Response, r.Error)
		}
		return
	case *raft.RequestVoteRequest, *raft.RequestPreVoteRequest, *raft.TimeoutNowRequest:
		if err := objection(rpc.Command); err != nil {
			rpc.Respond(nil, err)
			return
		}
	}
	switch q := rpc.Command.(type) {
	case *raft.RequestVoteRequest:
		q.ID = in.voterID(q.ID, format.Position{Term: q.LastLogTerm, Index: q.LastLogIndex})
	case *raft.RequestPreVoteRequest:
		q.ID = in.voterID(q.ID, format.Position{Term: q.LastLogTerm, Index: q.LastLogIndex})
	}
	in.deliver(rpc)
}

func (in *Inbox) deliver(rpc raft.RPC) {
	if !in.admits(rpc) {
		return
	}
	if q, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
		in.concede(q)
		if in.conflicts(q) {
			in.refuse(q, rpc)
			return
		}
		in.commitFirst(q)
		skipApplied(q, in.raft.AppliedIndex())
	}
	in.pass(rpc)
}

// conflicts reports whether the sender is a current leader whose log does not lead up to base.
func (in *Inbox) conflicts(q *raft.AppendEntriesRequest) bool {
	differs := func(term, index uint64) bool {
		return index < in.base.Index && term > in.base.Term || index == in.base.Index && term != in.base.Term
	}
	found := q.Term == in.conflict || differs(q.PrevLogTerm, q.PrevLogEntry)
	for _, e := range q.Entries {
		found = found || differs(e.Term, e.Index)
	}
	// The term is checked again in refuse, where raft rejects the heartbeat of a former leader.
	return found && q.Term >= in.raft.CurrentTerm()
}

// refuse tells the leader that this node has no entries at all, so that it sends its snapshot.
func (in *Inbox) refuse(q *raft.AppendEntriesRequest, rpc raft.RPC) {
	heartbeat := in.await(in.pass, &raft.AppendEntriesRequest{RPCHeader: q.RPCHeader, Term: q.Term}, nil)
	// conflicts has already ruled out earlier terms. A leader that was deposed since steps down at the term in the response.
	if r, ok := heartbeat.Response.(*raft.AppendEntriesResponse); ok && r.Success { // raft has accepted the term
		in.conflict = q.Term
		r.Success, r.LastLog = false, 0
	}
	rpc.Respond(heartbeat.Response, heartbeat.Error)
}

// skipApplied removes from a message what this node has applied, so that raft need not look for the preceding
// entry. It also caps the commit index as limitAppend does, because leaders before release 0.3.0 don't.
func skipApplied(q *raft.AppendEntriesRequest, applied uint64) {
	q.LeaderCommitIndex = min(q.LeaderCommitIndex, q.PrevLogEntry+uint64(len(q.Entries)))
	if q.PrevLogEntry > applied {
		return
	}
	for len(q.Entries) > 0 && q.Entries[0].Index <= applied {
		q.Entries = q.Entries[1:]
	}
	q.PrevLogEntry, q.PrevLogTerm = 0, 0
}

// Install installs a snapshot, unless this node has the snapshot's last entry. An empty append that follows the
// entry finds that out.
func (in *Inbox) Install(q *raft.InstallSnapshotRequest, data io.Reader) raft.RPCResponse {
	probe := in.Deliver(&raft.AppendEntriesRequest{
		RPCHeader: q.RPCHeader, Term: q.Term, PrevLogEntry: q.LastLogIndex, PrevLogTerm: q.LastLogTerm,
	}, nil)
	r, ok := probe.Response.(*raft.AppendEntriesResponse)
	if !ok {
		return probe
	}
	if r.Success || r.Term > q.Term {
		_, err := io.Copy(io.Discard, data)
		return raft.RPCResponse{Response: &raft.InstallSnapshotResponse{RPCHeader: r.RPCHeader, Term: r.Term, Success: r.Success && err == nil}, Error: err}
	}
	if in.conflict == q.Term || q.LastLogTerm < in.base.Term {
		in.trans.node.Logger.Warn("raftstore: this node was recovered with entries that the leader lacks; taking the leader's state",
			"index", in.base.Index)
		in.rewind(q.RPCHeader) // or a crash could leave this log behind that snapshot
		in.snaps.ReplaceAll.Store(true)
		defer in.snaps.ReplaceAll.Store(false)
	}
	response := in.Deliver(q, data)
	if r, ok := response.Response.(*raft.InstallSnapshotResponse); ok && r.Success {
		in.base, in.conflict = format.Position{Term: q.LastLogTerm, Index: q.LastLogIndex}, 0
		in.rewind(q.RPCHeader) // raft has emptied its log, but still believes in the old end
	}
	return response
}

// rewind makes raft's log end at base. Only an append can do that, so raft gets a marker to append in that place.
func (in *Inbox) rewind(from raft.RPCHeader) {
	marker := &raft.Log{Index: in.base.Index, Term: in.base.Term, Type: raft.LogNoop}
	in.log.marker.Store(marker)
	for {
		q := &raft.AppendEntriesRequest{RPCHeader: from, Term: in.raft.CurrentTerm(), Entries: []*raft.Log{marker}}
		r, ok := in.await(in.pass, q, nil).Response.(*raft.AppendEntriesResponse)
		if !ok {
			return // the node is stopping, and raft may yet append the marker
		}
		if r.Success {
			in.log.marker.Store(nil)
			return
		}
	}
}

// RaiseTerm makes raft adopt a term, unless it has a later one. Only a message can do that, so raft gets a heartbeat without a sender.
func (in *Inbox) RaiseTerm(term uint64) error {
	heartbeat := &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}, Term: term}
	return in.await(in.pass, heartbeat, nil).Error
}

// Deliver delivers a message and waits for the response.
func (in *Inbox) Deliver(command any, data io.Reader) raft.RPCResponse {
	return in.await(in.deliver, command, data)
}

func (in *Inbox) await(send func(raft.RPC), command any, data io.Reader) raft.RPCResponse {
	response := make(chan raft.RPCResponse, 1)
	send(raft.RPC{Command: command, Reader: data, RespChan: response})
	select {
	case r := <-response:
		return r
	case <-in.stopped:
		return raft.RPCResponse{Error: errs.ErrClosed}
	}
}

// pass hands a message to raft as it is.
func (in *Inbox) pass(rpc raft.RPC) {
	select {
	case in.trans.inbox <- rpc:
	case <-in.stopped:
	}
}
