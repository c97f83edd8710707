package raftstore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// During a rolling upgrade, a node must write only what every member can apply. This file determines what the members of a
// Replicated support so far: the command set of an embedded machine, timers, and what release 0.9.0 lacks.

// embeddedVersion implements statemachine.Host.Version. It returns the lowest command set among the members' embedded machines,
// but never less than the highest in the log: a node without that one stops there anyway. It is 0 until all members are known to have such
// a machine. Otherwise, that of a backend is at least commandset.Oldest, unless a leader of release 0.9.0 stamps the entries.
func (h *machineHost) embeddedVersion() uint32 {
	lowest, highestInLog := h.machine.EmbeddedVersions()
	if lowest == highestInLog {
		return highestInLog
	}
	for _, srv := range h.node.Servers() {
		if id := string(srv.ID); id != h.node.ID {
			m, _ := h.liveness.Member(id)
			lowest = min(lowest, m.Hello.EmbeddedVersion)
		}
	}
	version := max(lowest, highestInLog)
	if leader, _ := h.liveness.Member(h.node.Leader().ID); version > 0 && (h.node.IsLeader() || leader.Hello.Release > 0) {
		return max(version, h.machine.program.Embedded.OldestVersion())
	}
	return version
}

// allHaveTimers reports whether all members of a Replicated have Timers in their states. Once the log shows that these are in use,
// the members are not checked again, so timers keep working during later upgrades. A member that has not been heard from counts
// if it has this node's version, because the release that adds timers must raise that.
func (h *machineHost) allHaveTimers() bool {
	if h.machine.InUse(typed.FeatureTimers) {
		return true
	}
	for _, srv := range h.node.Servers() {
		m, _ := h.liveness.Member(string(srv.ID))
		switch heard := m.Hello.ID != ""; {
		case string(srv.ID) == h.node.ID:
		case !heard && h.membership.MinVersion() < h.cfg.Version, heard && !slices.Contains(m.Hello.Features, string(typed.FeatureTimers)):
			return false
		}
	}
	return true
}

// allFixZones reports whether no member is known to run release 0.9.0, which ignores the stamp that keeps time.Local out of commands.
func (h *machineHost) allFixZones() bool {
	return !slices.ContainsFunc(h.node.Servers(), func(srv raft.Server) bool {
		m, _ := h.liveness.Member(string(srv.ID))
		return m.Hello.ID != "" && m.Hello.Release == 0
	})
}

// findOldMember names a member that may run release 0.9.0, and the remedy, or returns "". It includes non-voters, which can be
// promoted, and members that this node has never reached.
func (h *machineHost) findOldMember(ctx context.Context) string {
	for _, srv := range h.node.Servers() {
		m, _ := h.liveness.Member(string(srv.ID))
		if string(srv.ID) == h.node.ID || (m.Up && m.Hello.Release > 0) {
			continue
		}
		if hello, err := h.liveness.Probe(ctx, raftnode.PeerOf(srv)); err == nil {
			m.Hello = hello
		}
		switch {
		case m.Hello.ID == "":
			return fmt.Sprintf("%s does not respond, and may run 0.9.0; start or remove it", srv.ID)
		case m.Hello.Release == 0:
			return fmt.Sprintf("%s runs 0.9.0; upgrade it", srv.ID)
		}
	}
	return ""
}

// allHeardFrom reports whether this node knows the release of each other member.
func (h *machineHost) allHeardFrom() bool {
	return !slices.ContainsFunc(h.node.Servers(), func(srv raft.Server) bool {
		m, _ := h.liveness.Member(string(srv.ID))
		return m.Hello.ID == "" && string(srv.ID) != h.node.ID
	})
}

// upgradeSettleTimeout is how long the members may take to find each other and to record a higher version.
const upgradeSettleTimeout = 5 * time.Second

// awaitTimers waits up to upgradeSettleTimeout if all members may just have been upgraded, but MinVersion does not show it
// yet. It returns at once if a member is known to hold the version back.
func (r *replicated) awaitTimers(ctx context.Context) {
	holdsBack := func(srv raft.Server) bool {
		m, _ := r.liveness.Member(string(srv.ID))
		older := m.Up && m.Hello.ConfiguredVersion() < r.cfg.Version
		missing := !m.Up && time.Since(r.openedAt) > upgradeSettleTimeout
		return string(srv.ID) != r.cfg.NodeID && (older || missing)
	}
	const pollInterval = 10 * time.Millisecond
	for range upgradeSettleTimeout / pollInterval {
		ready := r.machine.InUse(typed.FeatureTimers) || r.MinVersion() >= r.cfg.Version
		if ready || slices.ContainsFunc(r.node.Servers(), holdsBack) || !retry.Sleep(ctx, pollInterval) {
			return
		}
	}
}
