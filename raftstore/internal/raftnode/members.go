package raftnode

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// Peer is a node's id and address.
type Peer struct{ ID, Addr string }

// PeerOf returns the id and address of a member.
func PeerOf(srv raft.Server) Peer { return Peer{ID: string(srv.ID), Addr: string(srv.Address)} }

// Servers returns the members in raft's latest configuration, which may not be committed yet.
func (n *Node) Servers() []raft.Server {
	return n.Raft.GetConfiguration().Configuration().Servers
}

// Server returns the member with this id from Servers, if there is one.
func (n *Node) Server(id string) (raft.Server, bool) {
	for _, srv := range n.Servers() {
		if string(srv.ID) == id {
			return srv, true
		}
	}
	return raft.Server{}, false
}

// Voters returns the members that have a vote.
func (n *Node) Voters() (voters []raft.Server) {
	for _, srv := range n.Servers() {
		if srv.Suffrage == raft.Voter {
			voters = append(voters, srv)
		}
	}
	return voters
}

// Quorum returns how many voters make a majority.
func (n *Node) Quorum() int { return len(n.Voters())/2 + 1 }

// IsVoter reports whether id is a member with a vote.
func (n *Node) IsVoter(id string) bool {
	srv, ok := n.Server(id)
	return ok && srv.Suffrage == raft.Voter
}

// AddrOf returns a member's address, or "" if there is no such member.
func (n *Node) AddrOf(id string) string {
	srv, _ := n.Server(id)
	return string(srv.Address)
}

// MemberAt returns the id of the member that should be listening at addr, or "" if there is none. It is used to verify who
// responds there.
func (n *Node) MemberAt(addr string) string {
	if addr == n.Addr {
		return n.ID
	}
	for _, srv := range n.Servers() {
		if string(srv.Address) == addr {
			return string(srv.ID)
		}
	}
	return ""
}

// AddNonvoter adds a member without a vote, or changes the address of an existing member, which keeps its vote. Like
// Promote, Demote and Remove, it takes the context of the leader's epoch, and waits until the change is committed.
func (n *Node) AddNonvoter(ctx context.Context, p Peer) error {
	return n.changeMembers(ctx, func() raft.Future {
		return n.Raft.AddNonvoter(raft.ServerID(p.ID), raft.ServerAddress(p.Addr), 0, enqueueTimeout)
	})
}

// Promote gives a member a vote.
func (n *Node) Promote(ctx context.Context, srv raft.Server) error {
	return n.changeMembers(ctx, func() raft.Future { return n.Raft.AddVoter(srv.ID, srv.Address, 0, enqueueTimeout) })
}

// Demote takes a member's vote away.
func (n *Node) Demote(ctx context.Context, srv raft.Server) error {
	return n.changeMembers(ctx, func() raft.Future { return n.Raft.DemoteVoter(srv.ID, 0, enqueueTimeout) })
}

// Remove removes a member from the cluster.
func (n *Node) Remove(ctx context.Context, id string) error {
	return n.changeMembers(ctx, func() raft.Future { return n.Raft.RemoveServer(raft.ServerID(id), 0, enqueueTimeout) })
}

// changeMembers submits a change of members to raft, and waits until it is committed. epochCtx is the context of the epoch in
// which the leader decided on the change, so a decision from an epoch that has ended is not submitted.
func (n *Node) changeMembers(epochCtx context.Context, request func() raft.Future) error {
	if epochCtx.Err() != nil {
		return n.NotLeaderError()
	}
	if n.Leadership.View().State == Transferring {
		return fmt.Errorf("raftstore: %w", raft.ErrLeadershipTransferInProgress)
	}
	// Submit on this goroutine. In the background, the request could reach raft after a later decision.
	future := request()
	err := n.AwaitRequest(epochCtx, func() error { return n.WaitFuture(future) })
	if errors.Is(err, context.Canceled) { // the epoch has ended, not the context of the user's call
		return errs.OutcomeUnknown(raft.ErrLeadershipLost)
	}
	return err
}
