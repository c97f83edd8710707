package workaround

import (
	"errors"
	"net"

	"github.com/hashicorp/raft"
)

// maxPool is how many idle connections raft keeps to each node.
const maxPool = 3

// pastDeadConnections repeats a call until it has had a new connection. raft's idle connections break unnoticed when
// the other node restarts, and it sends the following requests only once.
func pastDeadConnections(call func() error) (err error) {
	for range maxPool + 1 {
		err = call()
		if failure, ok := errors.AsType[net.Error](err); err == nil || ok && failure.Timeout() {
			break
		}
	}
	return err
}

// RequestVote asks for a vote. A node gives the same answer to a repeated request.
func (t Transport) RequestVote(
	id raft.ServerID, target raft.ServerAddress, q *raft.RequestVoteRequest, r *raft.RequestVoteResponse,
) error {
	return pastDeadConnections(func() error { return t.NetworkTransport.RequestVote(id, target, q, r) })
}

// RequestPreVote asks whether a node would grant its vote.
func (t Transport) RequestPreVote(
	id raft.ServerID, target raft.ServerAddress, q *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse,
) error {
	if t.node.PendingWrite() != nil { // it would win with its longer log, and then fail to write
		return errUnwritten
	}
	return pastDeadConnections(func() error { return t.NetworkTransport.RequestPreVote(id, target, q, r) })
}

// TimeoutNow tells a successor to stand. At worst, a repeated request costs another election.
func (t Transport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, q *raft.TimeoutNowRequest, r *raft.TimeoutNowResponse) error {
	return pastDeadConnections(func() error { return t.NetworkTransport.TimeoutNow(id, target, q, r) })
}
