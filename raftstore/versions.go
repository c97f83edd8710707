package raftstore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/membership"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// During a rolling upgrade, a node must write only what every member can apply. This file determines what the cluster supports
// so far: the command set of an embedded machine, and the timers of a Replicated. Config.Version itself
// is tracked by package membership. The end of the file has the functions for the dispatcher's command sets.

// versions knows which command sets and features this node and the cluster have.
type versions struct {
	cfg        *Config
	node       *raftnode.Node
	liveness   *liveness.Monitor
	membership *membership.Manager
	applier    *applier
}

// ownEmbeddedVersion returns the command set of this node's embedded machine, or 0 if it has none.
func (v *versions) ownEmbeddedVersion() (known uint32) {
	if v.applier.typed != nil {
		known, _ = v.applier.typed.EmbeddedVersions()
	}
	return known
}

// embeddedVersion implements embedded.Host.Version. It returns the lowest command set among the members' embedded machines,
// but never less than the highest in the log: a node without that one stops there anyway. It is 0 until all members are known to have such
// a machine. Otherwise, that of a backend is at least commandset.Oldest, unless a leader of release 0.9.0 stamps the entries.
func (v *versions) embeddedVersion() uint32 {
	lowest, highestInLog := v.applier.typed.EmbeddedVersions()
	if lowest == highestInLog {
		return highestInLog
	}
	for _, srv := range v.node.Servers() {
		if id := string(srv.ID); id != v.node.ID {
			m, _ := v.liveness.Member(id)
			lowest = min(lowest, m.Hello.EmbeddedVersion)
		}
	}
	version := max(lowest, highestInLog)
	m, hasFloor := v.applier.typed.program.Embedded.(commandset.Machine)
	if leader, _ := v.liveness.Member(v.node.Leader().ID); hasFloor && version > 0 && (v.node.IsLeader() || leader.Hello.Release > 0) {
		return max(version, m.OldestCommandSet())
	}
	return version
}

// allHaveTimers reports whether all members of a Replicated have Timers in their states. Once the log shows that these are in use,
// the members are not checked again, so timers keep working during later upgrades. A member that has not been heard from counts
// if it has this node's version, because the release that adds timers must raise that.
func (v *versions) allHaveTimers() bool {
	if v.applier.typed.InUse(typed.FeatureTimers) {
		return true
	}
	for _, srv := range v.node.Servers() {
		m, _ := v.liveness.Member(string(srv.ID))
		switch heard := m.Hello.ID != ""; {
		case string(srv.ID) == v.node.ID:
		case !heard && v.membership.MinVersion() < v.cfg.Version, heard && !slices.Contains(m.Hello.Features, string(typed.FeatureTimers)):
			return false
		}
	}
	return true
}

// allFixZones reports whether no member is known to run release 0.9.0, which ignores the stamp that keeps time.Local out of commands.
func (v *versions) allFixZones() bool {
	return !slices.ContainsFunc(v.node.Servers(), func(srv raft.Server) bool {
		m, _ := v.liveness.Member(string(srv.ID))
		return m.Hello.ID != "" && m.Hello.Release == 0
	})
}

// checkAllPause returns ErrCannotPause if the program has effects that a pause holds back, and a member may ignore the pause.
func (v *versions) checkAllPause(ctx context.Context) error {
	if _, ok := v.applier.machine.(commandset.Dispatcher); ok && v.membership.MinVersion() < commandset.ClusterPauseSince {
		return fmt.Errorf("%w: a member runs release 0.9.0 or has a hold, so jobs may run again at once; finish the upgrade", ErrCannotPause)
	}
	if !v.hasOutboxes() {
		return nil
	}
	if reason := v.findOldMember(ctx); reason != "" {
		return fmt.Errorf("%w: release 0.9.0 delivers messages whenever it leads, and %s", ErrCannotPause, reason)
	}
	return nil
}

// hasOutboxes reports whether this node is a Replicated with an outbox.
func (v *versions) hasOutboxes() bool {
	return v.applier.typed != nil && len(v.applier.typed.program.Outboxes) > 0
}

// findOldMember names a member that may run release 0.9.0, and the remedy, or returns "". It includes non-voters, which can be
// promoted, and members that this node has never reached.
func (v *versions) findOldMember(ctx context.Context) string {
	for _, srv := range v.node.Servers() {
		m, _ := v.liveness.Member(string(srv.ID))
		if string(srv.ID) == v.node.ID || (m.Up && m.Hello.Release > 0) {
			continue
		}
		if hello, err := v.liveness.Probe(ctx, raftnode.PeerOf(srv)); err == nil {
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
func (v *versions) allHeardFrom() bool {
	return !slices.ContainsFunc(v.node.Servers(), func(srv raft.Server) bool {
		m, _ := v.liveness.Member(string(srv.ID))
		return m.Hello.ID == "" && string(srv.ID) != v.node.ID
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

// The rest of this file applies only to the dispatcher, whose Config.Version is a command set; see package commandset.

// commandSetOf returns the command set that the cluster used when an entry was created, or 0 if the entry does not say. The
// storage calls it before each append, so that an earlier release refuses the directory before it could meet the entry.
func (a *applier) commandSetOf(entry *raft.Log) uint32 {
	m, ok := a.machine.(commandset.Dispatcher)
	if !ok || entry.Type != raft.LogCommand {
		return 0
	}
	switch format.EntryKind(entry) {
	case format.EntryCommand:
		return m.CommandSetOf(entry.Data)
	case format.EntryProposalBatch: // all its commands have the same set
		if first, _, ok := proposal.CutList(entry.Data); ok { // otherwise it is damaged, which its checksum will show
			return m.CommandSetOf(first)
		}
	case format.EntryRestore:
		return format.DecodeRestore(entry.Data).Version
	}
	return 0
}

// releaseVersion returns Config.Version as it would be without a hold.
func (v *versions) releaseVersion() uint32 {
	if m, ok := v.applier.machine.(commandset.Dispatcher); ok {
		return m.NewestCommandSet()
	}
	return v.cfg.Version
}

// isHeld reports whether this node has a hold, and so reports an older command set than it supports.
func (v *versions) isHeld() bool { return v.cfg.Version < v.releaseVersion() }
