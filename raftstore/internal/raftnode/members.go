package raftnode

import (
	"github.com/hashicorp/raft"
)

// Peer is a node's id and address.
type Peer struct{ ID, Addr string }

// PeerOf returns the id and address of a member.
func PeerOf(srv raft.Server) Peer { return Peer{ID: string(srv.ID), Addr: string(srv.Address)} }

// Servers returns the members in raft's latest configuration, which may not be committed yet.
func (n *Node) Servers() []raft.Server {
	return n.Raft.GetConfiguration().Configuration().Servers
}

// Server looks a member up in Servers.
func (n *Node) Server(id string) (raft.Server, bool) {
	for _, srv := range n.Servers() {
		if string(srv.ID) == id {
			return srv, true
		}
	}
	return raft.Server{}, false
}

// Voters returns the members that have a vote.
func (n *Node) Voters() (out []raft.Server) {
	for _, srv := range n.Servers() {
		if srv.Suffrage == raft.Voter {
			out = append(out, srv)
		}
	}
	return out
}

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

// MemberAt returns the id of the member that should be at an address, to verify
// who answers there.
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
