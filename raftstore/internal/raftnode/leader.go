package raftnode

import (
	"cmp"
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// Observe follows raft's state. It must be called for each of raft's observations, on the goroutine that makes it.
func (n *Node) Observe(observation any) {
	switch observation {
	case raft.Leader:
		n.Leadership.fire(elected, n.Raft.CurrentTerm(), nil)
	case raft.Follower, raft.Candidate:
		n.Leadership.fire(deposed, n.Raft.CurrentTerm(), nil)
	}
}

// StepDown gives up the leadership of a term, and returns false if that has ended already. The proposals that are under
// way fail with cause, and an unknown outcome.
func (n *Node) StepDown(term uint64, cause error) bool {
	if !n.Leadership.fire(stepDown, term, cause) {
		return false
	}
	// Raft cannot be told to step down, but does so when the log refuses this entry. If it does not get that far, its lease runs out.
	n.Raft.Barrier(time.Millisecond)
	return true
}

// BeginTransfer makes the leader of a term refuse proposals until abort is called. ok is false unless the state was Leading.
func (n *Node) BeginTransfer(term uint64) (abort func(), ok bool) {
	return func() { n.Leadership.fire(abortTransfer, term, nil) }, n.Leadership.fire(beginTransfer, term, nil)
}

// ObserveHeartbeat tells a node that is stepping down where to forward its requests.
func (n *Node) ObserveHeartbeat(q *raft.AppendEntriesRequest) {
	l := &n.Leadership
	l.mu.Lock()
	defer l.mu.Unlock()
	if view := *l.View(); view.State == SteppingDown && q.Term > max(view.Term, view.successorTerm) {
		view.successor, view.successorTerm = Peer{string(q.ID), string(q.Addr)}, q.Term
		l.view.Store(&view)
		l.wakeLocked()
	}
}

// IsLeader reports whether this node believes that it is the leader.
func (n *Node) IsLeader() bool { return n.Leadership.View().State.Leads() }

// IsLeaderInTerm reports whether this node still believes that it is the leader of a term that it has won.
func (n *Node) IsLeaderInTerm(term uint64) bool {
	view := n.Leadership.View()
	return view.State.Leads() && view.Term == term
}

// ReportedLeader returns the leader as far as this node knows, with the address that the leader has given. It is zero if there is none.
func (n *Node) ReportedLeader() Peer {
	addr, id := n.Raft.LeaderWithID()
	switch view := n.Leadership.View(); {
	case view.State.Leads():
		return Peer{n.ID, n.Addr}
	case string(id) == n.ID:
		return view.successor
	}
	return Peer{string(id), string(addr)}
}

// Header returns the header for a message to another node's raft.
func (n *Node) Header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(n.ID), Addr: []byte(n.Addr)}
}

// Leader returns the leader as far as this node knows. Its ID is empty if there is none.
func (n *Node) Leader() Peer {
	leader := n.ReportedLeader()
	// The address that a leader reports may be wrong. The one in the member list has been verified.
	return Peer{leader.ID, cmp.Or(n.AddrOf(leader.ID), leader.Addr)}
}

// NotLeaderError returns the error for a call that only the leader can serve.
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

// WaitConfirmed waits until this node's leadership is confirmed. It fails if this
// node doesn't lead.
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
