package format

import (
	"crypto/rand"
	"encoding/binary"
	"slices"

	"github.com/hashicorp/raft"
)

// Offset is added to raft's indexes, from one entry on, before users see them. See "Indexes" in raftstore/DESIGN.md.
type Offset struct {
	From uint64 `json:"from"`
	Add  uint64 `json:"add"`
}

// Offset returns the latest offset. c may be nil.
func (c *Metadata) Offset() Offset {
	if c == nil || len(c.Offsets) == 0 {
		return Offset{}
	}
	return c.Offsets[len(c.Offsets)-1]
}

// ExternalIndex returns the index that users see for one of raft's. c may be nil.
func (c *Metadata) ExternalIndex(index uint64) uint64 {
	if c != nil {
		for _, o := range slices.Backward(c.Offsets) {
			if index >= o.From {
				return index + o.Add
			}
		}
	}
	return index
}

// ToExternalIndexes replaces each index with what Shown returns.
func (c *Metadata) ToExternalIndexes(indexes ...*uint64) {
	for _, index := range indexes {
		*index = c.ExternalIndex(*index)
	}
}

// WithOffsetOf returns the metadata after an entry, which may raise the offset. c may be nil.
// Even a restore that is refused does so, because the indexes of a stopped node must be known without its machine.
func (c *Metadata) WithOffsetOf(l *raft.Log) *Metadata {
	var add uint64
	switch EntryKind(l) {
	case EntryNoOp:
		add, _ = binary.Uvarint(l.Data)
	case EntryRestore:
		add = DecodeRestore(l.Data).Offset
	}
	if c == nil || add <= c.Offset().Add {
		return c
	}
	next := *c
	next.Offsets = append(slices.Clip(c.Offsets), Offset{From: l.Index, Add: add})
	return &next
}

// MinIndexGap is the least number of indexes that a recovery or a move skips. It lasts three years at 10,000 entries a second.
const MinIndexGap = 1_000_000_000_000

// RandomIndexGap returns how many indexes to skip. It is random, so that two continuations of the same data don't share their
// indexes. After 4,000 skips, an index is still below 2^53, and so exact in JavaScript.
func RandomIndexGap() uint64 {
	var b [8]byte
	rand.Read(b[:])
	return MinIndexGap + binary.BigEndian.Uint64(b[:])%MinIndexGap
}
