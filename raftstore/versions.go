package raftstore

import (
	"cmp"
	"context"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/membership"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
)

// During a rolling upgrade, a node must write only what every member can apply. Package membership tracks the members'
// Config.Version. This file has what follows from that version and the machine's traits.

// versions knows which versions this node and the cluster have.
type versions struct {
	cfg        *Config
	membership *membership.Manager
	applier    *applier
}

// checkAllPause returns ErrCannotPause if the program has effects that a pause holds back, and a member may ignore the pause.
func (v *versions) checkAllPause(ctx context.Context) error {
	if v.membership.MinVersion() < v.applier.traits.PausesSince {
		return fmt.Errorf("%w: a member runs release 0.9.0 or has a hold, so jobs may run again at once; finish the upgrade", ErrCannotPause)
	}
	return v.applier.machine.checkPause(ctx)
}

// versionOf returns the version that the cluster used when an entry was created, or 0 if the entry does not say. The
// storage calls it before each append, so that an earlier release refuses the directory before it could meet the entry.
func (a *applier) versionOf(entry *raft.Log) uint32 {
	if a.traits.VersionOf == nil || entry.Type != raft.LogCommand {
		return 0
	}
	switch format.EntryKind(entry) {
	case format.EntryCommand:
		return a.traits.VersionOf(entry.Data)
	case format.EntryProposalBatch: // all its commands have the same version
		if first, _, ok := proposal.CutList(entry.Data); ok { // otherwise it is damaged, which its checksum will show
			return a.traits.VersionOf(first)
		}
	case format.EntryRestore:
		return format.DecodeRestore(entry.Data).Version
	}
	return 0
}

// releaseVersion returns Config.Version as it would be without a hold.
func (v *versions) releaseVersion() uint32 {
	return cmp.Or(v.applier.traits.NewestVersion, v.cfg.Version)
}

// isHeld reports whether this node has a hold, and so reports an older command set than it supports.
func (v *versions) isHeld() bool { return v.cfg.Version < v.releaseVersion() }
