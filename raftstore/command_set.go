package raftstore

import (
	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
)

// versions knows which command sets, data formats and features this node and the cluster have.
type versions struct{ *Store }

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
