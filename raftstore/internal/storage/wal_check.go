package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/boltcheck"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// walContents is what checkWAL has found.
type walContents struct {
	list types.PersistentState // has no segments if the log has yet to be created

	// The rest describes the tail, which is the last segment.
	mark    tailMark
	last    batch  // its last complete write
	next    uint64 // the index that follows its entries
	used    int64  // it has only zeros from this offset on
	missing bool   // a crash has prevented its creation

	superseded bool // the mark belongs to a later segment
}

func (c *walContents) tail() *types.SegmentInfo { return &c.list.Segments[len(c.list.Segments)-1] }

// checkWAL finds the damage to which raft-wal would respond by dropping entries. It changes nothing. Damage to the
// sealed segments shows when their entries are read.
func checkWAL(dir string) (c walContents, err error) {
	files, err := segment.NewFiler(dir, walfs.New()).List()
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	if err != nil {
		return c, damage(dir, "the log", err)
	}
	if c.list, err = readSegmentList(dir); err == nil {
		err = checkSegmentList(c.list, files)
	}
	if err != nil {
		return c, damage(filepath.Join(dir, metadb.FileName), "the list of the log's files", err)
	}
	if len(c.list.Segments) == 0 {
		return c, nil
	}
	path := filepath.Join(dir, segment.FileName(*c.tail()))
	if err := c.checkTail(path); err != nil {
		return c, damage(path, "the log", err)
	}
	return c, nil
}

func readSegmentList(dir string) (list types.PersistentState, err error) {
	path := filepath.Join(dir, metadb.FileName)
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return list, nil
	case err != nil:
		return list, err
	case info.Size() == 0:
		return list, errors.New("the file is empty")
	}
	if err := boltcheck.File(path); err != nil {
		return list, err
	}
	var db metadb.BoltMetaDB
	defer db.Close()
	err = boltcheck.Recover(func() (err error) {
		list, err = db.Load(dir)
		return err
	})
	return list, err
}

// checkSegmentList compares the list, which has no checksum, with itself and with the files. files has their first
// indexes by id. raft-wal lists a segment before it creates the file, and the tail always has the latest id.
func checkSegmentList(list types.PersistentState, files map[uint64]uint64) error {
	var nextID uint64
	for i, s := range list.Segments {
		valid := s.ID >= nextID && s.BaseIndex > 0 && s.MinIndex >= s.BaseIndex
		if i > 0 {
			valid = valid && s.MinIndex == s.BaseIndex && s.BaseIndex == list.Segments[i-1].MaxIndex+1
		}
		if i < len(list.Segments)-1 {
			valid = valid && !s.SealTime.IsZero() && s.MinIndex <= s.MaxIndex
		} else {
			valid = valid && s.SealTime.IsZero() && s.MaxIndex == 0
		}
		if base, exists := files[s.ID]; !valid || (exists && base != s.BaseIndex) {
			return fmt.Errorf("its record of %s is wrong", segment.FileName(s))
		}
		nextID = s.ID + 1
	}
	if list.NextSegmentID != nextID {
		return errors.New("it does not end with the latest file")
	}
	for id, base := range files {
		if id >= nextID {
			return fmt.Errorf("it lacks %s", segment.FileName(types.SegmentInfo{ID: id, BaseIndex: base}))
		}
	}
	return nil
}

// checkTail finds the end of the complete writes, and makes sure that at most a torn one follows.
func (c *walContents) checkTail(path string) error {
	tail := c.tail()
	mark, marked := readMark[tailMark](filepath.Join(filepath.Dir(path), walMarkFile))
	c.superseded = marked && mark.Segment > tail.ID
	if marked = marked && mark.Segment == tail.ID; !marked {
		mark = tailMark{Segment: tail.ID}
	}
	data, err := readFrames(path)
	c.missing = errors.Is(err, fs.ErrNotExist) && !marked
	if err != nil && !c.missing {
		return err
	}
	c.mark = mark
	c.used = int64(len(data))
	c.next = tail.BaseIndex
	for b, ok := data.batchAt(0); ok; b, ok = data.batchAt(b.end) {
		c.last = b
		c.next += b.entries
	}

	end := c.last.end
	if err := c.checkMark(path, data); err != nil {
		return err
	}
	for at := max(end, mark.AmbiguousUntil); at < c.used; at += frameHeader {
		if !data[end:].mayStartBatch(at-end, c.next) {
			continue
		}
		if _, complete := data.batchAt(at); complete {
			return fmt.Errorf("it is unreadable from entry %d at offset %d, but continues at offset %d", c.next, end, at)
		}
	}
	if tail.MinIndex > tail.BaseIndex && tail.MinIndex >= c.next {
		return fmt.Errorf("it lacks entry %d, with which the log starts", tail.MinIndex)
	}
	return nil
}

// checkMark makes sure that a tail which ends before its mark has a torn write, or is an earlier version of itself. A copy
// of a running node's directory can have such a version.
func (c *walContents) checkMark(path string, data frames) error {
	end, mark := c.last.end, c.mark
	if end > mark.Start || end >= mark.End || (end == mark.Start && data.looksTorn(end, mark.End)) {
		return nil
	}
	short := fmt.Errorf("it is unreadable from entry %d at offset %d, but was written up to offset %d", c.next, end, mark.End)
	if c.used > end {
		return short
	}
	// Damage leaves such a clean end only at the start of a sector, or by cutting the file off.
	if info, err := os.Stat(path); err == nil && info.Size() >= mark.End && end%sectorSize != 0 {
		return nil
	}
	return fmt.Errorf("%w; if this is a copy of a running node, and no other node has the data, delete the file %q beside it",
		short, walMarkFile)
}

// readFrames reads a segment without the zeros at its end.
func readFrames(path string) (frames, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	used, err := endOfData(f)
	if err != nil {
		return nil, err
	}
	data := make(frames, padded(used))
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
