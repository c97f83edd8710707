package raftstore

import (
	"strings"
)

// warning returns this node's Member.Warning. Every other member asks for it once a second, so it must not block.
func (s *Store) warning() string {
	var all []string
	if warn := s.sidecarWarning.Load(); warn != nil {
		if text := (*warn)(); text != "" {
			all = append(all, text)
		}
	}
	if text := s.setAside.Load(); text != nil {
		all = append(all, *text)
	}
	if w := s.membership.Warning(); w != "" {
		all = append(all, w)
	}
	if w := s.formatWarning(); w != "" {
		all = append(all, w)
	}
	return strings.Join(all, "; also, ")
}
