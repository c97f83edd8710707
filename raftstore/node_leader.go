package raftstore

import (
	"cmp"
	"context"

	"github.com/hashicorp/raft"
)

// leads reports whether raft believes that this node is the leader.
func (n *raftNode) leads() bool { return n.raft != nil && n.raft.State() == raft.Leader }

// knownLeader returns the leader as far as this node knows. Its ID is empty if there is none.
func (n *raftNode) knownLeader() xPeer {
	addr, id := n.raft.LeaderWithID()
	// The address that a leader reports may be wrong. The one in the member list has been verified.
	return xPeer{string(id), cmp.Or(n.addrOf(string(id)), string(addr))}
}

// notLeader returns the error for a call that only the leader can serve.
func (n *raftNode) notLeader() error {
	leader := n.knownLeader()
	if leader.ID == "" || leader.ID == n.id {
		leader = xPeer{}
	}
	return n.redirectTo(leader)
}

func (n *raftNode) waitChange(ctx context.Context, changed <-chan struct{}) error {
	select {
	case <-changed:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-n.closing:
		return xErrClosed
	}
}

// waitConfirmed waits until this node's leadership is confirmed. It fails if this
// node doesn't lead.
func (n *raftNode) waitConfirmed(ctx context.Context) (*epoch, uint64, error) {
	for {
		ep, term, changed := n.leadership.watch()
		if !n.leads() {
			return nil, 0, n.notLeader()
		}
		if ep != nil && term == n.raft.CurrentTerm() {
			return ep, term, nil
		}
		if err := n.waitChange(ctx, changed); err != nil {
			return nil, 0, err
		}
	}
}

// deposed reports whether a node other than id is known to lead.
func (n *raftNode) deposed(id string) bool {
	_, leader := n.raft.LeaderWithID()
	return leader != "" && string(leader) != id
}

// untilDeposed returns a context that ends with ctx or as soon as a node other
// than id leads.
func (n *raftNode) untilDeposed(ctx context.Context, id string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	n.bg.Go(func() {
		for {
			_, _, changed := n.leadership.watch()
			if n.deposed(id) || n.waitChange(ctx, changed) != nil {
				cancel()
				return
			}
		}
	})
	return ctx, cancel
}
