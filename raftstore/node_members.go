package raftstore

import (
	"github.com/hashicorp/raft"
)

// xPeer is a node's id and address.
type xPeer struct{ ID, Addr string }

// peerOf returns the id and address of a member.
func peerOf(srv raft.Server) xPeer { return xPeer{ID: string(srv.ID), Addr: string(srv.Address)} }

// servers returns the members in raft's latest configuration, which may not be committed yet.
func (n *raftNode) servers() []raft.Server {
	return n.raft.GetConfiguration().Configuration().Servers
}

func (n *raftNode) server(id string) (raft.Server, bool) {
	for _, srv := range n.servers() {
		if string(srv.ID) == id {
			return srv, true
		}
	}
	return raft.Server{}, false
}

func (n *raftNode) voters() (out []raft.Server) {
	for _, srv := range n.servers() {
		if srv.Suffrage == raft.Voter {
			out = append(out, srv)
		}
	}
	return out
}

func (n *raftNode) isVoter(id string) bool {
	srv, ok := n.server(id)
	return ok && srv.Suffrage == raft.Voter
}

func (n *raftNode) addrOf(id string) string {
	srv, _ := n.server(id)
	return string(srv.Address)
}

// memberAt returns the id of the member that should be at an address, to verify
// who answers there.
func (n *raftNode) memberAt(addr string) string {
	if addr == n.addr {
		return n.id
	}
	for _, srv := range n.servers() {
		if string(srv.Address) == addr {
			return string(srv.ID)
		}
	}
	return ""
}
