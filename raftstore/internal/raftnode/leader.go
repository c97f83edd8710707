package raftnode

import (
	"cmp"
	"context"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// State returns raft's state, except that a leader that is suspended or has resigned is a follower.
func (n *Node) State() raft.RaftState {
	state := n.Raft.State()
	if state == raft.Leader && (n.suspended.Load() != nil || n.Resigned(n.Raft.CurrentTerm()) != nil) {
		return raft.Follower
	}
	return state
}

// LeaderWithID is raft's method, except that a leader that is suspended or has resigned knows only its successor.
func (n *Node) LeaderWithID() (raft.ServerAddress, raft.ServerID) {
	if next := n.suspended.Load(); next != nil {
		return next.addr, next.id
	}
	addr, id := n.Raft.LeaderWithID()
	if string(id) == n.ID && n.Resigned(n.Raft.CurrentTerm()) != nil {
		return "", ""
	}
	return addr, id
}

// Suspend ends this node's leadership while raft's main goroutine is held up, and so cannot step down. After resume,
// a new epoch begins, unless raft then learns of another leader.
func (n *Node) Suspend() (resume func()) {
	n.suspended.Store(&successor{term: n.Raft.CurrentTerm()})
	n.abandonFutures()
	n.RenewEpoch()
	return func() {
		n.suspended.Store(nil)
		n.RenewEpoch()
	}
}

// successor is the latest leader that a suspended one has heard from. At first, it has only the node's own term.
type successor struct {
	term uint64
	id   raft.ServerID
	addr raft.ServerAddress
}

// NoteHeartbeat tells a suspended leader where to forward its requests.
func (n *Node) NoteHeartbeat(q *raft.AppendEntriesRequest) {
	if known := n.suspended.Load(); known != nil && q.Term > known.term {
		n.suspended.CompareAndSwap(known, &successor{q.Term, raft.ServerID(q.ID), raft.ServerAddress(q.Addr)})
		n.Leadership.Wake()
	}
}

// RenewEpoch ends the current epoch, and asks for a new one if this node still leads.
func (n *Node) RenewEpoch() {
	n.Leadership.Stop()
	select {
	case n.Renewals <- struct{}{}:
	default:
	}
}

// IsLeader reports whether this node believes that it is the leader.
func (n *Node) IsLeader() bool { return n.Raft != nil && n.State() == raft.Leader }

// LeadsIn reports whether this node still believes that it is the leader of a term that it has won.
func (n *Node) LeadsIn(term uint64) bool { return n.IsLeader() && n.Raft.CurrentTerm() == term }

// Header returns the header for a message to another node's raft.
func (n *Node) Header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(n.ID), Addr: []byte(n.Addr)}
}

// Leader returns the leader as far as this node knows. Its ID is empty if there is none.
func (n *Node) Leader() Peer {
	addr, id := n.LeaderWithID()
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
	_, leader := n.LeaderWithID()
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
