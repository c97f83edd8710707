package raftstore

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"
)

// raft v1.7.3 refuses entries unless the preceding one is in its log or is its very last, so a follower that
// has just installed a snapshot refuses any message that is sent twice. The leader then falls back on the
// snapshot, and raft installs every snapshot, even one that takes it backwards. So messages pass through
// deliver, which works around both. raftLog has the rest.

// deliver passes the other nodes' messages on to raft until the node stops.
func (s *Store) deliver() {
	for {
		select {
		case rpc := <-s.trans.NetworkTransport.Consumer():
			if q, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok {
				// After ErrClosed, raft may still be reading the connection, which a response would release.
				if r := s.install(q, rpc.Reader); !errors.Is(r.Error, ErrClosed) {
					rpc.Respond(r.Response, r.Error)
				}
			} else {
				s.pass(rpc)
			}
		case <-s.stopped:
			return
		}
	}
}

func (s *Store) pass(rpc raft.RPC) {
	if q, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
		skipApplied(q, s.raft.AppliedIndex())
	}
	select {
	case s.trans.inbox <- rpc:
	case <-s.stopped:
	}
}

// skipApplied removes from a message what this node has applied. That is committed, so every leader has the
// same, and raft need not look for the preceding entry. It also caps the commit index as bound does, because leaders
// before release 0.3.0 don't.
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

// install installs a snapshot, unless this node has the snapshot's last entry. raft finds that out when it gets
// an empty append that follows the entry.
func (s *Store) install(q *raft.InstallSnapshotRequest, data io.Reader) raft.RPCResponse {
	probe := s.callRaft(&raft.AppendEntriesRequest{
		RPCHeader: q.RPCHeader, Term: q.Term, PrevLogEntry: q.LastLogIndex, PrevLogTerm: q.LastLogTerm,
	}, nil)
	r, ok := probe.Response.(*raft.AppendEntriesResponse)
	if !ok || !r.Success {
		return s.callRaft(q, data)
	}
	_, err := io.Copy(io.Discard, data)
	return raft.RPCResponse{Response: &raft.InstallSnapshotResponse{RPCHeader: r.RPCHeader, Term: r.Term, Success: err == nil}, Error: err}
}

// callRaft passes a message on to raft and waits for the response.
func (s *Store) callRaft(command any, data io.Reader) raft.RPCResponse {
	response := make(chan raft.RPCResponse, 1)
	s.pass(raft.RPC{Command: command, Reader: data, RespChan: response})
	select {
	case r := <-response:
		return r
	case <-s.stopped:
		return raft.RPCResponse{Error: ErrClosed}
	}
}
