package workaround

import (
	"errors"
	"fmt"
	"net"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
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

// StartElection tells a successor to campaign at once. At worst, a repeated request costs another election.
func (t Transport) StartElection(p raftnode.Peer) error {
	q := &raft.TimeoutNowRequest{RPCHeader: t.node.Header()}
	err := pastDeadConnections(func() error {
		return t.TimeoutNow(raft.ServerID(p.ID), raft.ServerAddress(p.Addr), q, new(raft.TimeoutNowResponse))
	})
	if err != nil {
		return fmt.Errorf("failed to make TimeoutNow RPC to %s: %w", p.ID, err)
	}
	return nil
}
