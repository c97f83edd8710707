package raftstore

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
)

// The leader may have copied the metadata before a restore was applied.
func TestOutdatedMetadataKeepsTheOffset(t *testing.T) {
	a := newApplier(new(tape), Hooks{}, noEvents)
	metadata := (&format.Metadata{Cluster: "c", DataFormat: format.DataFormat2}).Entry()
	a.Apply(&metadata)
	a.Apply(new(entryOfKind(format.EntryNoOp, []byte{100})))
	metadata.Index = 3
	a.Apply(&metadata)
	if got := a.externalApplied.Load(); got != 103 {
		t.Errorf("got the index %d, want 103", got)
	}
}

func TestNoCommandPassesForANoticeOfTheOffset(t *testing.T) {
	e := offsetNotice(1, 100)
	e.Term = 1
	if offset, ok := parseOffsetNotice(e); ok {
		t.Errorf("got the offset %d", offset)
	}
}

func TestMembersWithTwoDifferentOffsetsGetOneBeyondBoth(t *testing.T) {
	asLeader(t, func(g *rig) {
		since := format.Position{Term: 99, Index: 1}
		withOffset := func(offset uint64) script {
			return reports(func(r *peerrpc.Reply) {
				r.Fitness = &peerrpc.Fitness{AppliedTerm: since.Term, Applied: since.Index, Offset: offset}
			})
		}
		g.n2.play(withOffset(7))
		g.n3.play(withOffset(5))
		g.CheckMembers(g.ctx())
		offset, differ := g.restorer.highestOffset(since)
		assert.Equal(g.t, "whether they differ", differ, true)
		assert.Equal(g.t, "whether the offset is far beyond both", offset >= 7+format.MinIndexGap, true)
	})
}

func TestAClusterThatHasSkippedIndexesSkipsAgain(t *testing.T) {
	withRig(t, func(g *rig) {
		g.openReplicated()
		g.want("the first skip", errOnly(g.node.Commit(g.ctx(), format.NoOp(format.MinIndexGap))), nil)
		offset := g.restorer.offsetForRestore(ArchiveMeta{Cluster: "another"})
		assert.Equal(g.t, "whether the offset is far beyond the first", offset >= 2*format.MinIndexGap, true)
	})
}
