package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"os"

	"github.com/hashicorp/raft-wal/segment"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// This file parses the segments of raft-wal, for the checks in wal_check.go and for the watermark.

// The layout of a raft-wal segment. After its header, a segment has one batch of frames for each write. A batch
// consists of entry frames, an index frame if it seals the segment, and a commit frame.
//
// Each frame starts at a multiple of 8, with 4 bytes for its type and 4 for the length of its payload. In place of a
// length, a commit frame has the checksum of all bytes since the previous commit.
const (
	segmentHeaderLen = 32
	frameHeaderLen   = 8
	minEntryLen      = 20 // an encoded entry has five varints, of which the first is its index, and a time

	entryFrame  = uint32(segment.FrameEntry)
	indexFrame  = uint32(segment.FrameIndex)
	commitFrame = uint32(segment.FrameCommit)
)

// frames is the content of a segment, or a part of one that starts at a multiple of 8.
type frames []byte

// readFrames reads a segment, without the zeros that follow its last frame.
func readFrames(path string) (frames, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	dataEnd, err := endOfData(f)
	if err != nil {
		return nil, err
	}
	data := make(frames, padded(dataEnd))
	n, err := f.ReadAt(data, 0)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return data[:n], err
}

// endOfData returns the offset from which a file has only zeros.
func endOfData(f io.ReaderAt) (end int64, err error) {
	buf := make([]byte, 32<<10)
	for offset := int64(0); ; offset += int64(len(buf)) {
		n, err := f.ReadAt(buf, offset)
		if !bytes.Equal(buf[:n], zeros[:n]) {
			end = offset + int64(len(bytes.TrimRight(buf[:n], "\x00")))
		}
		if errors.Is(err, io.EOF) {
			return end, nil
		}
		if err != nil {
			return 0, err
		}
	}
}

// padded rounds n up to a multiple of 8, the alignment of frames.
func padded(n int64) int64 { return (n + frameHeaderLen - 1) &^ (frameHeaderLen - 1) }

// batch describes one complete write to a segment.
type batch struct {
	start, end int64  // offsets in the segment; end is exclusive
	entries    uint64 // the number of entry frames
	indexStart int64  // the offset of the index frame's payload; 0 unless the batch seals the segment
}

// sectorSize is how many bytes a disk writes atomically.
const sectorSize = 512

// header decodes the frame header at an offset. value is the frame's length or checksum. Beyond the end of f, both
// results are 0.
func (f frames) header(at int64) (kind, value uint32) {
	if at+frameHeaderLen > int64(len(f)) {
		return 0, 0
	}
	return binary.LittleEndian.Uint32(f[at:]), binary.LittleEndian.Uint32(f[at+4:])
}

// batchAt parses the batch at offset start, and reports whether it is complete and has the right checksum. f must be a
// whole segment. The batch at offset 0 includes the segment's header.
func (f frames) batchAt(start int64) (batch, bool) {
	b := batch{start: start}
	for at := max(start, segmentHeaderLen); ; {
		kind, value := f.header(at)
		switch kind {
		case entryFrame:
			b.entries++
		case indexFrame:
			b.indexStart = at + frameHeaderLen
		case commitFrame:
			b.end = at + frameHeaderLen
			return b, at > start && value == crc32.Checksum(f[start:at], format.Castagnoli)
		default:
			return b, false
		}
		at += frameHeaderLen + padded(int64(value))
	}
}

// mayStartBatch reports whether the bytes at an offset look like the start of a later batch. f must start with the
// batch whose first entry has the index first. The test is cheap, and does not verify a checksum.
func (f frames) mayStartBatch(at int64, first uint64) bool {
	switch kind, length := f.header(at); kind {
	case entryFrame:
		// The index must be later than first, but by no more entries than fit into the bytes before it.
		index, _ := binary.Uvarint(f[at+frameHeaderLen:])
		return length >= minEntryLen && index > first && index-first <= uint64(at)/(frameHeaderLen+minEntryLen)
	case indexFrame:
		// An index frame lists the offsets of the segment's entries, and the first entry follows the segment's header.
		firstOffset, _ := f.header(at + frameHeaderLen)
		return firstOffset == segmentHeaderLen
	}
	return false
}

// hasFalseBatchStart reports whether the entries in the batch f contain bytes that could pass for the start of a later
// batch. If such a batch were torn, checkTail could mistake it for damage. offset is the position of f in its segment.
func (f frames) hasFalseBatchStart(offset int64) bool {
	frame := max(segmentHeaderLen-offset, 0) // the offset in f of the next real frame
	if kind, _ := f.header(frame); kind != entryFrame {
		return false
	}
	first, _ := binary.Uvarint(f[frame+frameHeaderLen:])
	for at := frame; at < int64(len(f)); at += frameHeaderLen {
		if at == frame {
			_, length := f.header(at)
			frame += frameHeaderLen + padded(int64(length))
		} else if f[at] <= segment.FrameIndex && f.mayStartBatch(at, first) {
			return true
		}
	}
	return false
}

// looksTorn reports whether the write from start to end lacks its final checksum or one of its sectors, which then
// reads as zeros.
func (f frames) looksTorn(start, end int64) bool {
	if _, sum := f.header(end - frameHeaderLen); sum == 0 {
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
