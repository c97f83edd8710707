package storage

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"

	"github.com/hashicorp/raft-wal/segment"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// A segment of raft-wal has a header, and then one batch of frames for each write. A batch has entries, an index if it
// seals the segment, and a commit. A frame starts at a multiple of 8, with 4 bytes for its type and 4 for its length.
// In place of a length, a commit has the checksum of all bytes since the previous one.
const (
	segmentHeader = 32
	frameHeader   = 8
	minEntry      = 20 // five numbers, of which the first is the index, and a time

	entryFrame  = uint32(segment.FrameEntry)
	indexFrame  = uint32(segment.FrameIndex)
	commitFrame = uint32(segment.FrameCommit)
)

// frames is a part of a segment that starts at a multiple of 8.
type frames []byte

// header returns zeros beyond the end.
func (f frames) header(at int64) (kind, value uint32) {
	if at+frameHeader > int64(len(f)) {
		return 0, 0
	}
	return binary.LittleEndian.Uint32(f[at:]), binary.LittleEndian.Uint32(f[at+4:])
}

func padded(n int64) int64 { return (n + frameHeader - 1) &^ (frameHeader - 1) }

// batch describes a complete write.
type batch struct {
	start, end int64
	entries    uint64
	indexStart int64 // 0 unless it seals the segment
}

// batchAt returns false unless a batch with the right checksum starts at this offset of a whole segment.
func (f frames) batchAt(start int64) (batch, bool) {
	b := batch{start: start}
	for at := max(start, segmentHeader); ; {
		kind, value := f.header(at)
		switch kind {
		case entryFrame:
			b.entries++
		case indexFrame:
			b.indexStart = at + frameHeader
		case commitFrame:
			b.end = at + frameHeader
			return b, at > start && value == crc32.Checksum(f[start:at], format.Castagnoli)
		default:
			return b, false
		}
		at += frameHeader + padded(int64(value))
	}
}

// mayStartBatch reports whether a later batch could start at an offset. f starts with the batch of entry first.
func (f frames) mayStartBatch(at int64, first uint64) bool {
	switch kind, length := f.header(at); kind {
	case entryFrame:
		index, _ := binary.Uvarint(f[at+frameHeader:])
		return length >= minEntry && index > first && index-first <= uint64(at)/(frameHeader+minEntry)
	case indexFrame:
		firstOffset, _ := f.header(at + frameHeader)
		return firstOffset == segmentHeader
	}
	return false
}

// hasLookalike reports whether the entries of a batch contain bytes that could pass for the start of a later batch.
// offset is the batch's place in its segment.
func (f frames) hasLookalike(offset int64) bool {
	frame := max(segmentHeader-offset, 0)
	if kind, _ := f.header(frame); kind != entryFrame {
		return false
	}
	first, _ := binary.Uvarint(f[frame+frameHeader:])
	for at := frame; at < int64(len(f)); at += frameHeader {
		if at == frame {
			_, length := f.header(at)
			frame += frameHeader + padded(int64(length))
		} else if f[at] <= segment.FrameIndex && f.mayStartBatch(at, first) {
			return true
		}
	}
	return false
}

// sectorSize is how many bytes a disk writes atomically.
const sectorSize = 512

// looksTorn reports whether a write lacks its end or one of its sectors.
func (f frames) looksTorn(start, end int64) bool {
	if _, sum := f.header(end - frameHeader); sum == 0 {
		return true
	}
	for start < end {
		next := min(end, (start/sectorSize+1)*sectorSize)
		if bytes.Equal(f[start:next], zeros[:next-start]) {
			return true
		}
		start = next
	}
	return false
}
