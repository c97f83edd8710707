package raftnode

import (
	"cmp"
	"context"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// This file tells the rest of the node who leads, and waits for that to change. The state machine is in leadership.go.

// IsLeader reports whether this node believes that it is the leader.
func (n *Node) IsLeader() bool { return n.Leadership.View().State.Leads() }

// IsLeaderInTerm reports whether this node still believes that it is the leader of a term that it has won.
func (n *Node) IsLeaderInTerm(term uint64) bool {
	view := n.Leadership.View()
	return view.State.Leads() && view.Term == term
}

// ReportedLeader returns the leader as far as this node knows, with the address that the leader itself has reported. The
// result is zero if no leader is known.
func (n *Node) ReportedLeader() Peer {
	addr, id := n.Raft.LeaderWithID()
	switch view := n.Leadership.View(); {
	case view.State.Leads():
		return Peer{n.ID, n.Addr}
	case string(id) == n.ID: // this node has stepped down, but raft has not noticed yet
		return view.successor
	}
	return Peer{string(id), string(addr)}
}

// Leader is like ReportedLeader, but returns the address to dial.
func (n *Node) Leader() Peer {
	leader := n.ReportedLeader()
	// The address that a leader reports may be wrong. The one in the member list has been verified.
	return Peer{leader.ID, cmp.Or(n.AddrOf(leader.ID), leader.Addr)}
}

// NotLeaderError returns the error for a call that only the leader can serve, with a hint if another node is known to lead.
func (n *Node) NotLeaderError() error {
	leader := n.Leader()
	if leader.ID == "" || leader.ID == n.ID {
		leader = Peer{}
	}
	return n.NewNotLeaderError(leader)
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

// WaitLeader waits until this node knows a leader. If that is this node, it also waits for a confirmed epoch.
func (n *Node) WaitLeader(ctx context.Context) error {
	for {
		ep, _, changed := n.Leadership.Watch()
		if id := n.Leader().ID; id != "" && (id != n.ID || ep != nil) {
			return nil
		}
		if err := n.WaitChange(ctx, changed); err != nil {
			return err
		}
	}
}

// WaitConfirmed waits until this node leads in a confirmed epoch, and returns that epoch and its term. By then, the node
// has applied everything that earlier leaders committed. It fails if this node does not lead, if it closes, or if ctx ends.
func (n *Node) WaitConfirmed(ctx context.Context) (*Epoch, uint64, error) {
	for {
		ep, term, changed := n.Leadership.Watch()
		if ep != nil {
			return ep, term, nil
		}
		if state := n.Leadership.View().State; !state.Leads() && state != Closed {
			return nil, 0, n.NotLeaderError()
		}
		if err := n.WaitChange(ctx, changed); err != nil {
			return nil, 0, err
		}
	}
}

// Deposed reports whether a node other than id is known to lead.
func (n *Node) Deposed(id string) bool {
	leader := n.ReportedLeader().ID
	return leader != "" && leader != id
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
