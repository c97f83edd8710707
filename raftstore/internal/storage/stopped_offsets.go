package storage

import (
	"cmp"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// Offsets returns metadata that has the offsets of the snapshot and the whole log. It passes over damage, because its
// callers may not need the damaged part.
func (s *OfflineStorage) Offsets() *format.Metadata {
	c, next := new(format.Metadata), uint64(1)
	if list, _ := s.Snapshots.List(); len(list) > 0 {
		next = list[0].Index + 1
		if _, state, err := s.Snapshots.open(list[0].ID); err == nil {
			h, _ := format.ReadSnapshotHeader(state) // open has checked it
			c = cmp.Or(h.Metadata, c)
			state.Close()
		}
	}
	if s.LogIsSuperseded() {
		return c
	}
	for last, _ := s.Files.Log.LastIndex(); next <= last; next++ {
		var l raft.Log
		if s.Files.Log.GetLog(next, &l) == nil && l.Type == raft.LogCommand {
			c = c.WithOffsetOf(&l)
		}
	}
	return c
}
