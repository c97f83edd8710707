package raftstore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// versions knows which command sets, data formats and features this node and the cluster have.
type versions struct{ *Store }

// dataFormat returns the format in which to send commands, 1 or 2. It may be ahead of what this node has applied.
func (v *versions) dataFormat() uint32 { return v.membership.DataFormat() }

// ownEmbeddedVersion returns the command set of this node's embedded machine, or 0 if it has none.
func (v *versions) ownEmbeddedVersion() (known uint32) {
	if v.applier.typed != nil {
		known, _ = v.applier.typed.EmbeddedVersions()
	}
	return known
}

// embeddedVersion implements embedded.Host.Version. Once a command set is in the log, a node without it stops there.
func (v *versions) embeddedVersion() uint32 {
	lowest, used := v.applier.typed.EmbeddedVersions()
	if lowest == used {
		return used
	}
	for _, srv := range v.node.Servers() {
		if id := string(srv.ID); id != v.cfg.NodeID {
			m, _ := v.liveness.Member(id)
			lowest = min(lowest, m.Hello.EmbeddedVersion)
		}
	}
	return max(lowest, used)
}

// firstFeatureVersion is the lowest Config.Version with timers and keys. A lower one has never been raised, so it
// would not keep out the nodes that lack them.
const firstFeatureVersion = 2

// checkFeature returns ErrTooOld unless all members of a Replicated have a feature.
func (v *versions) checkFeature(f typed.Feature) error {
	if v.applier.typed.InUse(f) {
		return nil
	}
	lowest := v.MinVersion()
	if lowest < firstFeatureVersion {
		return fmt.Errorf("%w: %s need a Config.Version of at least %d on all members", ErrTooOld, f, firstFeatureVersion)
	}
	for _, srv := range v.node.Servers() {
		m, _ := v.liveness.Member(string(srv.ID))
		switch heard := m.Hello.ID != ""; {
		case string(srv.ID) == v.cfg.NodeID:
		case !heard && lowest < v.cfg.Version:
			return fmt.Errorf("%w: %s does not respond, and may not support %s; start it with version %d", ErrTooOld, srv.ID, f, v.cfg.Version)
		case heard && !slices.Contains(m.Hello.Features, string(f)):
			return fmt.Errorf("%w: %s does not support %s; upgrade it, and raise Config.Version so that it cannot be rolled back", ErrTooOld, srv.ID, f)
		}
	}
	return nil
}

// settleTime is how long the members may take to find each other and to record a higher version.
const settleTime = 5 * time.Second

// awaitFeature waits briefly if all members may have just been upgraded, but MinVersion doesn't show it yet.
func (r *replicated) awaitFeature(ctx context.Context, f typed.Feature) {
	holdsBack := func(srv raft.Server) bool {
		m, _ := r.liveness.Member(string(srv.ID))
		return string(srv.ID) != r.cfg.NodeID && (m.Up && m.Hello.Version < r.cfg.Version || !m.Up && time.Since(r.opened) > settleTime)
	}
	const pause = 10 * time.Millisecond
	for range settleTime / pause {
		if r.machine.InUse(f) || r.MinVersion() >= r.cfg.Version || slices.ContainsFunc(r.node.Servers(), holdsBack) || !retry.Sleep(ctx, pause) {
			return
		}
	}
}

// This file has what applies only to the dispatcher, whose Config.Version is a command set.

// format3Since returns the version from which a machine's data directory has format 3, or 0 for never.
func format3Since(m Machine) uint32 {
	if _, ok := m.(commandset.Dispatcher); ok {
		return commandset.DirectoryFormatSince
	}
	return 0
}

// commandSetOf returns the command set that the cluster used when an entry was created, or 0 if the entry does not say.
func (v *versions) commandSetOf(l *raft.Log) uint32 {
	m, ok := v.applier.machine.(commandset.Dispatcher)
	if !ok || l.Type != raft.LogCommand {
		return 0
	}
	switch format.EntryKind(l) {
	case format.EntryCommand:
		return m.CommandSetOf(l.Data)
	case format.EntryProposalBatch: // all its commands have the same set
		if first, _, ok := proposal.CutList(l.Data); ok { // otherwise it is damaged, which its checksum will show
			return m.CommandSetOf(first)
		}
	case format.EntryRestore:
		return format.DecodeRestore(l.Data).Version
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

// holds reports whether this node reports an older command set than it supports.
func (v *versions) holds() bool { return v.cfg.Version < v.releaseVersion() }
