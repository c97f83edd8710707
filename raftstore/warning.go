package raftstore

import (
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/telemetry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/workaround"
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
	all = append(all, s.raftWarnings()...)
	return strings.Join(all, "; also, ")
}

// raftWarnings says what does not work with the version of hashicorp/raft that the program has chosen, or with its metrics.
func (s *Store) raftWarnings() (warnings []string) {
	for _, loss := range s.raftLacks {
		warnings = append(warnings, "with this version of hashicorp/raft, "+loss+"; build the program with v1.7.3")
	}
	if lost := telemetry.LostRaftMetrics(); lost != "" && s.cfg.Registerer != nil {
		warnings = append(warnings, lost)
	}
	return warnings
}

// checkRaft must be called once raft has started.
func (s *Store) checkRaft() {
	s.raftLacks = workaround.Missing(s.node.Raft)
	for _, warning := range s.raftWarnings() {
		s.log.Warn("raftstore: " + warning)
	}
}
