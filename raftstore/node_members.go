package raftstore

import (
	"github.com/hashicorp/raft"
)

func (s *Store) servers() []raft.Server {
	return s.raft.GetConfiguration().Configuration().Servers
}

func (s *Store) server(id string) (raft.Server, bool) {
	for _, srv := range s.servers() {
		if string(srv.ID) == id {
			return srv, true
		}
	}
	return raft.Server{}, false
}

func (s *Store) voters() (out []raft.Server) {
	for _, srv := range s.servers() {
		if srv.Suffrage == raft.Voter {
			out = append(out, srv)
		}
	}
	return out
}

func (s *Store) isVoter(id string) bool {
	srv, ok := s.server(id)
	return ok && srv.Suffrage == raft.Voter
}

func (s *Store) addrOf(id string) string {
	srv, _ := s.server(id)
	return string(srv.Address)
}

// memberAt returns the id of the member that should be at an address, to verify
// who answers there.
func (s *Store) memberAt(addr string) string {
	if addr == s.cfg.AdvertiseAddr {
		return s.cfg.NodeID
	}
	for _, srv := range s.servers() {
		if string(srv.Address) == addr {
			return string(srv.ID)
		}
	}
	return ""
}
