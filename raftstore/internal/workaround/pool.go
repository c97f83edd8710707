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

// RetryStaleConnections repeats a call until it has had a new connection. raft's idle connections break unnoticed when
// the other node restarts, and it asks for a vote only once. A node gives the same answer to a repeated request.
func RetryStaleConnections(call func() error) (err error) {
	for range maxPool + 1 {
		err = call()
		if failure, ok := errors.AsType[net.Error](err); err == nil || ok && failure.Timeout() {
			break
		}
	}
	return err
}

// SendTimeoutNow tells a successor to campaign at once. At worst, a repeated request costs another election.
func (t Transport) SendTimeoutNow(p raftnode.Peer) error {
	q := &raft.TimeoutNowRequest{RPCHeader: t.node.Header()}
	err := RetryStaleConnections(func() error {
		return t.TimeoutNow(raft.ServerID(p.ID), raft.ServerAddress(p.Addr), q, new(raft.TimeoutNowResponse))
	})
	if err != nil {
		return fmt.Errorf("failed to make TimeoutNow RPC to %s: %w", p.ID, err)
	}
	return nil
}
