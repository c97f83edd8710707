package raftstore

import (
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/telemetry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/workaround"
)

// warning returns this node's Member.Warning. Every other member asks for it once a second, so it must not block.
func (rp *reporter) warning() string {
	var all []string
	if warn := rp.sidecarWarning.Load(); warn != nil {
		if text := (*warn)(); text != "" {
			all = append(all, text)
		}
	}
	if text := rp.setAside.Load(); text != nil {
		all = append(all, *text)
	}
	if w := rp.membership.Warning(); w != "" {
		all = append(all, w)
	}
	if w := rp.converter.formatWarning(); w != "" {
		all = append(all, w)
	}
	all = append(all, rp.raftWarnings()...)
	return strings.Join(all, "; also, ")
}

// raftWarnings says what does not work with the version of hashicorp/raft that the program has chosen, or with its metrics.
func (rp *reporter) raftWarnings() (warnings []string) {
	for _, loss := range rp.raftLacks {
		warnings = append(warnings, "with this version of hashicorp/raft, "+loss+"; build the program with v1.7.3")
	}
	if lost := telemetry.LostRaftMetrics(); lost != "" && rp.cfg.Registerer != nil {
		warnings = append(warnings, lost)
	}
	return warnings
}

// checkRaft must be called once raft has started.
func (rp *reporter) checkRaft() {
	rp.raftLacks = workaround.CheckRaftInternals(rp.node.Raft)
	for _, warning := range rp.raftWarnings() {
		rp.log.Warn("raftstore: " + warning)
	}
}
