package raftstore

import (
	"bytes"
	"context"
	"fmt"
	"strconv"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
)

// raft's log cannot skip indexes while it runs. So the store of a Replicated shows them with an offset, which a restore or
// a tick can raise. See "Indexes" in DESIGN.md.

// show returns the index that users see for one of raft's.
func (a *applier) show(index uint64) uint64 { return a.metadata.Load().ExternalIndex(index) }

// offsetForRestore returns the offset with which to continue from an archive, or 0 to keep the current one.
func (rs *restorer) offsetForRestore(ctx context.Context, archive ArchiveMeta) uint64 {
	if rs.applier.typed == nil || archive.Cluster == rs.applier.metadata.Load().Cluster {
		return 0
	}
	return rs.offsetBeyond(ctx, archive.Index)
}

// offsetForTick returns an offset for the first tick of several recovered nodes, or else 0.
func (rs *restorer) offsetForTick(ctx context.Context) uint64 {
	c := rs.applier.metadata.Load()
	if rs.applier.typed == nil || c == nil || c.RecoveredAt == 0 || c.RecoveredAt != rs.applier.applied.get() || len(rs.node.Servers()) == 1 {
		return 0
	}
	for i := c.RecoveredAt + 1; i <= rs.node.Raft.LastIndex(); i++ {
		var l raft.Log
		if rs.storage.Log.GetLog(i, &l) == nil && l.Type == raft.LogCommand { // an earlier tick has yet to be applied
			return 0
		}
	}
	return rs.offsetBeyond(ctx, 0)
}

// offsetBeyond returns an offset that leads far beyond both an index and this node's own. It returns 0 if watchers could then
// no longer change between the members.
func (rs *restorer) offsetBeyond(ctx context.Context, index uint64) uint64 {
	c := rs.applier.metadata.Load()
	if c.EffectiveDataFormat() == format.DataFormat1 && len(c.Offsets) == 0 {
		if id := rs.memberWithoutOffsets(ctx); id != "" {
			rs.log.Warn("raftstore: a member runs release 0.6.0 or earlier, so Watch cannot recognize the indexes of the old cluster; "+
				"make all watchers read the state again", "member", id)
			return 0
		}
	}
	return c.Offset().Add + index - min(index, rs.AppliedIndex()) + format.RandomIndexGap()
}

// memberWithoutOffsets returns a member that is known to ignore offsets, or "".
func (rs *restorer) memberWithoutOffsets(ctx context.Context) string {
	var unknown []raft.Server
	for _, srv := range rs.node.Servers() {
		if m, _ := rs.liveness.Member(string(srv.ID)); m.Hello.ID == "" {
			unknown = append(unknown, srv)
		} else if m.Hello.Formats.MaxSupported == 0 {
			return m.Hello.ID
		}
	}
	ctx, cancel := context.WithTimeout(ctx, rs.election.Timeout())
	defer cancel()
	for id, h := range rs.liveness.ProbeAll(ctx, unknown) { // a vote can arrive before the hello
		if h.Formats.MaxSupported == 0 {
			return id
		}
	}
	return ""
}

// alignOffsets repeats the highest offset whenever this node leads and a member has another. A node loses its offset
// with a snapshot that release 0.6.0 has written.
func (rs *restorer) alignOffsets() {
	_ = rs.RunWhileLeader(rs.node.Gate.Ctx, func(ctx context.Context, term uint64) error { // only fails when the node stops
		since := rs.applier.applied.get() // a restore ends ctx, so only this loop changes the offset from here on
		for retry.Sleep(ctx, liveness.EchoInterval) {
			offset, differ := rs.highestOffset(format.Position{Term: term, Index: since})
			if differ && rs.leader.restoring.Acquire(ctx) == nil { // a tick would drop the parts of a restore
				_, _ = rs.node.Commit(ctx, format.NoOp(offset)) // the next round checks the result
				rs.leader.restoring.Unlock()
				since = rs.applier.applied.get()
			}
		}
		return nil
	})
}

// highestOffset compares the offsets of the members that have applied an entry.
func (rs *restorer) highestOffset(since format.Position) (highest uint64, differ bool) {
	highest = rs.applier.metadata.Load().Offset().Add
	for _, srv := range rs.node.Servers() {
		m, _ := rs.liveness.Member(string(srv.ID))
		if f := m.Eligibility; f != nil && f.AppliedTerm == since.Term && f.Applied >= since.Index && f.Offset != highest {
			if highest > 0 && f.Offset > 0 { // the higher one may be from before a recovery by 0.6.0
				return max(highest, f.Offset) + format.RandomIndexGap(), true
			}
			highest, differ = max(highest, f.Offset), true
		}
	}
	return highest, differ
}

const offsetPrefix = `{"indexOffset":`

// offsetNotice tells the machine of a Replicated its offset. It goes through Apply, because an offline command may have
// wrapped the machine. It has no term, so no entry of the log can pass for it.
func offsetNotice(index, offset uint64) Entry {
	return Entry{Index: index + offset, Data: fmt.Appendf(nil, "%s%d}", offsetPrefix, offset)}
}

func parseOffsetNotice(e Entry) (offset uint64, ok bool) {
	if e.Term != 0 || !bytes.HasPrefix(e.Data, []byte(offsetPrefix)) {
		return 0, false
	}
	offset, err := strconv.ParseUint(string(bytes.TrimSuffix(e.Data[len(offsetPrefix):], []byte("}"))), 10, 64)
	return offset, err == nil
}
