package format

import (
	"crypto/rand"
	"encoding/binary"
	"slices"

	"github.com/hashicorp/raft"
)

// Users identify a state by its index, so no index may stand for two states, even after a restore or a recovery has
// started a new history. Each new history therefore continues far ahead, at a random distance. A running raft log
// cannot skip indexes, so the skip is kept in the metadata as an offset, and users see external indexes: raft's index
// plus that offset. See "Indexes" in raftstore/DESIGN.md.

// Offset is the difference between external indexes and raft's, from one entry on.
type Offset struct {
	From uint64 `json:"from"` // raft's index of the first entry to which it applies
	Add  uint64 `json:"add"`  // the total to add, including all earlier offsets
}

// Offset returns the latest offset, or the zero value if there is none. m may be nil.
func (m *Metadata) Offset() Offset {
	if m == nil || len(m.Offsets) == 0 {
		return Offset{}
	}
	return m.Offsets[len(m.Offsets)-1]
}

// ExternalIndex returns the index that users see for one of raft's indexes. m may be nil.
func (m *Metadata) ExternalIndex(index uint64) uint64 {
	if m != nil {
		for _, o := range slices.Backward(m.Offsets) {
			if index >= o.From {
				return index + o.Add
			}
		}
	}
	return index
}

// ToExternalIndexes replaces each index with its ExternalIndex.
func (m *Metadata) ToExternalIndexes(indexes ...*uint64) {
	for _, index := range indexes {
		*index = m.ExternalIndex(*index)
	}
}

// WithOffsetOf returns the metadata after the entry l: a copy with a new offset if l raises it, or else m itself. m may
// be nil. Even a restore that the machine rejects raises the offset, because the indexes of a stopped node must be
// known without its machine.
func (m *Metadata) WithOffsetOf(l *raft.Log) *Metadata {
	var add uint64
	switch EntryKind(l) {
	case EntryNoOp:
		add, _ = binary.Uvarint(l.Data)
	case EntryRestore:
		add = DecodeRestore(l.Data).Offset
	}
	if m == nil || add <= m.Offset().Add {
		return m
	}
	next := *m
	next.Offsets = append(slices.Clip(m.Offsets), Offset{From: l.Index, Add: add})
	return &next
}

// MinIndexGap is the minimum number of indexes that a new history skips. The old history would need three years to
// catch up, at 10,000 entries a second.
const MinIndexGap = 1_000_000_000_000

// RandomIndexGap returns how many indexes to skip, which is between MinIndexGap and twice as much. It is random, so
// that two continuations of the same data don't share their indexes. After 4,000 skips, an index is still below 2^53,
// and so exact in JavaScript.
func RandomIndexGap() uint64 {
	var b [8]byte
	rand.Read(b[:])
	return MinIndexGap + binary.BigEndian.Uint64(b[:])%MinIndexGap
}
