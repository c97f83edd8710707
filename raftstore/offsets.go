package raftstore

import (
	"bytes"
	"context"
	"fmt"
	"strconv"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
)

// A watcher keeps only an index, so no index may stand for two different states. When a cluster continues from another
// one's data, its indexes must therefore skip far ahead. Raft's log cannot do that while it runs, so with traits.skipsIndexes, a node
// adds an offset to raft's indexes wherever users see them. The final entry of a restore can raise that offset, and so can a
// no-op entry. See "Indexes" in DESIGN.md.

// externalIndex converts one of raft's indexes into the index that users see.
func (a *applier) externalIndex(index uint64) uint64 { return a.metadata.Load().ExternalIndex(index) }

// offsetForRestore returns the offset with which to continue from an archive, or 0 to keep the current one. Only the
// archive of another cluster needs a new offset, because this cluster's own indexes keep growing.
func (rs *restorer) offsetForRestore(archive ArchiveMeta) uint64 {
	if !rs.applier.traits.skipsIndexes || archive.Cluster == rs.applier.metadata.Load().Cluster {
		return 0
	}
	return rs.offsetBeyond(archive.Index)
}

// offsetForNoOp returns a new offset if the next no-op entry is the first after a recovery of several nodes, or else 0.
// Those nodes could not skip indexes while they were stopped; see newRecovery.
func (rs *restorer) offsetForNoOp() uint64 {
	metadata := rs.applier.metadata.Load()
	justRecovered := metadata != nil && metadata.RecoveredAt != 0 && metadata.RecoveredAt == rs.applier.applied.get()
	if !rs.applier.traits.skipsIndexes || !justRecovered || len(rs.node.Servers()) == 1 {
		return 0
	}
	for i := metadata.RecoveredAt + 1; i <= rs.node.Raft.LastIndex(); i++ {
		var entry raft.Log
		if rs.storage.Log.GetLog(i, &entry) == nil && entry.Type == raft.LogCommand { // an earlier no-op entry has yet to be applied
			return 0
		}
	}
	return rs.offsetBeyond(0)
}

// offsetBeyond returns an offset that puts the external indexes far beyond both index and this node's own.
func (rs *restorer) offsetBeyond(index uint64) uint64 {
	return rs.applier.metadata.Load().Offset().Add + index - min(index, rs.applier.externalApplied.Load()) + format.RandomIndexGap()
}

// alignOffsets is a leader task. Whenever the members have different offsets, it commits a
// no-op entry with one for all. A snapshot that release 0.6.0 has written lacks the offset.
func (rs *restorer) alignOffsets(ctx context.Context, term uint64) error {
	since := rs.applier.applied.get() // a restore ends ctx, so only this loop changes the offset from here on
	for retry.Tick(ctx, liveness.EchoInterval) {
		offset, differ := rs.highestOffset(format.Position{Term: term, Index: since})
		if differ && rs.leader.restoreLock.Acquire(ctx) == nil { // a no-op entry would discard the chunks of a restore
			_, _ = rs.node.Commit(ctx, format.NoOp(offset)) // the next iteration checks the result
			rs.leader.restoreLock.Unlock()
			since = rs.applier.applied.get()
		}
	}
	return nil
}

// highestOffset compares this node's offset with those of the members that have applied the position since. If they differ,
// it returns the offset for all to take. That is normally the highest. If two members have different nonzero offsets, it is
// a new offset far beyond both.
func (rs *restorer) highestOffset(since format.Position) (highest uint64, differ bool) {
	highest = rs.applier.metadata.Load().Offset().Add
	for _, srv := range rs.node.Servers() {
		m, _ := rs.liveness.Member(string(srv.ID))
		report := m.Eligibility
		if report != nil && report.AppliedTerm == since.Term && report.Applied >= since.Index && report.Offset != highest {
			if highest > 0 && report.Offset > 0 { // the higher one may be from before a recovery by 0.6.0
				return max(highest, report.Offset) + format.RandomIndexGap(), true
			}
			highest, differ = max(highest, report.Offset), true
		}
	}
	return highest, differ
}

// offsetPrefix begins the data of an offsetNotice.
const offsetPrefix = `{"indexOffset":`

// offsetNotice returns a made-up Entry that tells the machine its offset. It goes through Apply, because an
// offline command may have wrapped the machine. Its term is 0, so no entry of the log can pass for it.
func offsetNotice(index, offset uint64) Entry {
	return Entry{Index: index + offset, Data: fmt.Appendf(nil, "%s%d}", offsetPrefix, offset)}
}

// parseOffsetNotice returns the offset in an offsetNotice. ok is false for any other Entry.
func parseOffsetNotice(e Entry) (offset uint64, ok bool) {
	if e.Term != 0 || !bytes.HasPrefix(e.Data, []byte(offsetPrefix)) {
		return 0, false
	}
	offset, err := strconv.ParseUint(string(bytes.TrimSuffix(e.Data[len(offsetPrefix):], []byte("}"))), 10, 64)
	return offset, err == nil
}
