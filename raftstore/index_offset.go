package raftstore

import (
	"context"
	"crypto/rand"
	"encoding/binary"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// raft's log cannot skip indexes while it runs. So a Replicated shows them with an offset, which a restore or a tick can
// raise. That needs data format 2, because 0.6.0 would drop the offset. See "Indexes" in DESIGN.md.

// AppliedIndex is Store.AppliedIndex, as an index for Watch.
func (r *Replicated[S, C, R]) AppliedIndex() uint64 { return r.applier.shown.Load() }

// Linearize is Store.Linearize, and returns an index for Watch.
func (r *Replicated[S, C, R]) Linearize(ctx context.Context) (uint64, error) {
	index, err := r.Store.Linearize(ctx)
	return r.applier.metadata.Load().Shown(index), err
}

// Status is Store.Status, with indexes that can be compared with those of Watch and ReadStale.
func (r *Replicated[S, C, R]) Status() Status {
	st, c := r.Store.Status(), r.applier.metadata.Load()
	for _, index := range []*uint64{&st.Commit, &st.Applied, &st.LastIndex, &st.SnapshotAt} {
		*index = c.Shown(*index)
	}
	return st
}

// offsetForRestore returns the encoded offset with which to continue from an archive, or nil to keep the current one.
func (s *Store) offsetForRestore(archive ArchiveMeta) []byte {
	c := s.applier.metadata.Load()
	if c.Format() < format.Data2 || archive.Cluster == c.Cluster {
		return nil
	}
	ahead := archive.Index - min(archive.Index, s.applier.shown.Load())
	return binary.AppendUvarint(nil, c.Offset()+ahead+format.Skip(rand.Text()))
}

// offsetForTick returns an encoded offset for the first tick of several recovered nodes, or else nil. They have skipped
// as far as any other recovery of their cluster with the same peers, because they could not agree on a random number.
func (s *Store) offsetForTick() []byte {
	c := s.applier.metadata.Load()
	if c.Format() < format.Data2 || c.RecoveredAt != s.AppliedIndex() || len(s.node.Servers()) == 1 {
		return nil
	}
	for i := c.RecoveredAt + 1; i <= s.node.Raft.LastIndex(); i++ {
		var l raft.Log
		if s.storage.Log.GetLog(i, &l) == nil && l.Type == raft.LogCommand { // an earlier tick has yet to be applied
			return nil
		}
	}
	return binary.AppendUvarint(nil, c.Offset()+format.Skip(rand.Text()))
}

// raiseOffset applies the encoded offset of an entry, which may be empty.
func (a *applier) raiseOffset(data []byte) {
	offset, _ := binary.Uvarint(data)
	if c := a.metadata.Load(); c != nil && offset > c.IndexOffset {
		next := *c
		next.IndexOffset = offset
		a.metadata.Store(&next)
	}
}
