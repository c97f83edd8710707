package raftnode

import (
	"cmp"
	"context"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// IsLeader reports whether raft believes that this node is the leader.
func (n *Node) IsLeader() bool { return n.Raft != nil && n.Raft.State() == raft.Leader }

// Leader returns the leader as far as this node knows. Its ID is empty if there is none.
func (n *Node) Leader() Peer {
	addr, id := n.Raft.LeaderWithID()
	// The address that a leader reports may be wrong. The one in the member list has been verified.
	return Peer{string(id), cmp.Or(n.AddrOf(string(id)), string(addr))}
}

// NotLeader returns the error for a call that only the leader can serve.
func (n *Node) NotLeader() error {
	leader := n.Leader()
	if leader.ID == "" || leader.ID == n.ID {
		leader = Peer{}
	}
	return n.RedirectTo(leader)
}

// WaitChange waits for a channel from Leadership.Watch. It fails if ctx ends or the node closes first.
func (n *Node) WaitChange(ctx context.Context, changed <-chan struct{}) error {
	select {
	case <-changed:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-n.Closing:
		return errs.ErrClosed
	}
}

// WaitConfirmed waits until this node's leadership is confirmed. It fails if this
// node doesn't lead.
func (n *Node) WaitConfirmed(ctx context.Context) (*Epoch, uint64, error) {
	for {
		ep, term, changed := n.Leadership.Watch()
		if !n.IsLeader() {
			return nil, 0, n.NotLeader()
		}
		if ep != nil && term == n.Raft.CurrentTerm() {
			return ep, term, nil
		}
		if err := n.WaitChange(ctx, changed); err != nil {
			return nil, 0, err
		}
	}
}

// Deposed reports whether a node other than id is known to lead.
func (n *Node) Deposed(id string) bool {
	_, leader := n.Raft.LeaderWithID()
	return leader != "" && string(leader) != id
}

// UntilDeposed returns a context that ends with ctx or as soon as a node other
// than id leads.
func (n *Node) UntilDeposed(ctx context.Context, id string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	n.Background.Go(func() {
		for {
			_, _, changed := n.Leadership.Watch()
			if n.Deposed(id) || n.WaitChange(ctx, changed) != nil {
				cancel()
				return
			}
		}
	})
	return ctx, cancel
}
