package raftstore

import "strings"

// warning returns this node's Member.Warning. Every other member asks for it once a second, so it must not block.
func (s *Store) warning() string {
	var all []string
	return strings.Join(all, "; also, ")
}
