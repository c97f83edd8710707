package raftstore

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/membership"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/workaround"
)

// A function that Kind.Since has replaced is needed for as long as a node may replay a command from before the change. This
// file makes that end soon: once the change is in force, each node takes a snapshot. It also tells operators when all
// members have done so, and keeps a release without the old function away from data that needs it.

// replayStart tracks the version from which a node replays its log.
type replayStart struct {
	cfg        *Config
	node       *raftnode.Node
	storage    *storage.Storage
	raftLog    *workaround.Log
	liveness   *liveness.Monitor
	membership *membership.Manager
	applier    *applier
	compactor  *compactor

	// version is at most the version in force at any command that this node could replay, or send to an empty node. It is 0
	// until advance has run.
	version atomic.Uint32
}

// firstVersion returns the version in force at the first command of a log that still has its first entry. If that entry is
// gone, or there is no command or metadata yet, it returns 0.
func firstVersion(log raft.LogStore) uint32 {
	for index := uint64(1); ; index++ {
		var entry raft.Log
		if err := log.GetLog(index, &entry); err != nil {
			return 0
		}
		switch kind := format.EntryKind(&entry); {
		case entry.Type != raft.LogCommand, kind == format.EntryNoOp:
		case kind == format.EntryMetadata, kind == format.EntryMetadata2:
			md, _ := format.DecodeMetadata(entry.Data) // the applier reports an error
			return md.EffectiveVersion()
		default: // a cluster from before metadata
			return 1
		}
	}
}

// check returns an error if the node has no snapshot, and its log begins before Config.ReplaysFrom. The applier checks
// snapshots as it loads them. The errors come from Open, so the node never announces its version.
func (rs *replayStart) check() error {
	if rs.cfg.ReplaysFrom == 0 || rs.storage.Snapshots.LatestIndex() > 0 {
		return nil
	}
	return rs.applier.machine.checkReplayable(firstVersion(rs.storage.Log))
}

// advance makes sure that neither this node nor a new member replays commands from before the latest change of logic that is
// in force. The converter calls it after each change of the metadata.
//
// Even without such a change, a node that has started from a snapshot must not send its whole log to an empty node. Its
// release has not compared the outcomes of the entries before the snapshot, and may handle them differently.
func (rs *replayStart) advance(ctx context.Context) error {
	if !rs.applier.traits.switchesBuilds {
		return nil
	}
	inForce := rs.applier.metadata.Load().EffectiveVersion()
	wanted := max(rs.applier.machine.latestChange(inForce), 1)
	start := cmp.Or(rs.applier.restoredVersion.Load(), firstVersion(rs.storage.Log), 1)
	if rs.version.Load() >= max(start, wanted) {
		return nil
	}
	if rs.storage.Snapshots.LatestIndex() > 0 {
		rs.raftLog.HideFirstEntry()
	}
	if start < wanted {
		if err := rs.awaitOwnBuild(ctx); err != nil {
			return err
		}
		if err := rs.compactor.takeSnapshotUnlessClosing(ctx); err != nil {
			return err
		}
		rs.raftLog.HideFirstEntry()
		start = inForce
	}
	rs.version.Store(start)
	return nil
}

// awaitOwnBuild waits until this node has replayed its log, runs the build in force, and has an exact state. A snapshot of a foreign
// state would keep the previous executable from getting an exact one from this node's files.
func (rs *replayStart) awaitOwnBuild(ctx context.Context) error {
	for a := rs.applier; ; {
		applied := a.applied.get()
		if !rs.compactor.logic.isReplaying() && (a.isAuthority() || a.builds().Since == 0) {
			return nil
		}
		if err := a.applied.wait(ctx, applied+1, rs.node.Closing); err != nil {
			return err
		}
	}
}

// status returns Status.ReplaysFrom and Status.OldLogic.
func (rs *replayStart) status() (replaysFrom uint32, oldLogic string) {
	latest := rs.applier.machine.latestChange(math.MaxUint32)
	replaysFrom = rs.version.Load()
	var waitingFor []string
	for _, srv := range rs.node.Servers() {
		id, version := string(srv.ID), rs.version.Load()
		if id != rs.node.ID {
			version = 0
			if m, _ := rs.liveness.Member(id); m.Eligibility != nil {
				version = m.Eligibility.ReplaysFrom
			}
		}
		replaysFrom = min(replaysFrom, version)
		if version < latest {
			waitingFor = append(waitingFor, id)
		}
	}
	switch kept := fmt.Sprintf("the functions for commands from before version %d", latest); {
	case latest == 0:
		return replaysFrom, ""
	case rs.membership.MinVersion() < latest:
		return replaysFrom, kept + " are in use until all members have that version"
	case replaysFrom < latest:
		return replaysFrom, kept + " may still be needed by " + cmp.Or(strings.Join(waitingFor, ", "), rs.node.ID)
	default:
		return replaysFrom, fmt.Sprintf("%s can be deleted; set Config.ReplaysFrom to %d in the release that does so", kept, latest)
	}
}
