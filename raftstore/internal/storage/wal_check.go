package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
)

// When raft-wal finds an invalid write in the tail, it assumes that a crash has torn it, and drops it with all that
// follows. If the cause was damage instead, that would silently discard acknowledged entries. This file tells the two
// cases apart before raft-wal opens the log. It relies on two kinds of proof that a write was synced: the watermark,
// and a complete write after it. See "Damage" in DESIGN.md.

// walContents describes the files of a raft-wal log, as checkWAL has found them.
type walContents struct {
	list types.PersistentState // has no segments if the log has yet to be created

	// The remaining fields describe the tail, which is the last segment.
	watermark   walWatermark
	lastBatch   batch  // the last complete write
	nextIndex   uint64 // the index that follows the last complete entry
	dataEnd     int64  // the file has only zeros from this offset on
	tailMissing bool   // the tail is listed, but a crash has prevented the creation of its file

	lostSegment bool // the watermark belongs to a later segment, so the list is outdated
}

// tail returns the last segment. The list must not be empty.
func (c *walContents) tail() *types.SegmentInfo { return &c.list.Segments[len(c.list.Segments)-1] }

// checkWAL returns an error for any damage to which raft-wal would respond by dropping entries. It changes nothing, and
// does not read the sealed segments, whose damage shows when their entries are read.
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

// readSegmentList reads raft-wal's list of segments. The list is empty if its file does not exist.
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
	if err := durable.CheckBoltFile(path); err != nil {
		return list, err
	}
	var db metadb.BoltMetaDB
	defer db.Close()
	err = durable.RecoverBolt(func() (err error) {
		list, err = db.Load(dir)
		return err
	})
	return list, err
}

// checkSegmentList checks the list, which has no checksum, for consistency with itself and with the files. files maps
// the ID of each segment on disk to its first index.
//
// In a valid list, IDs increase, the segments' ranges are contiguous, only the first segment can be partly compacted,
// and all but the last are sealed. raft-wal lists a segment before it creates the file, so no file has a higher ID than
// the tail.
func checkSegmentList(list types.PersistentState, files map[uint64]uint64) error {
	var nextID uint64
	for i, s := range list.Segments {
		consistent := s.ID >= nextID && s.BaseIndex > 0 && s.MinIndex >= s.BaseIndex
		if i > 0 {
			consistent = consistent && s.MinIndex == s.BaseIndex && s.BaseIndex == list.Segments[i-1].MaxIndex+1
		}
		if i < len(list.Segments)-1 {
			consistent = consistent && !s.SealTime.IsZero() && s.MinIndex <= s.MaxIndex
		} else {
			consistent = consistent && s.SealTime.IsZero() && s.MaxIndex == 0
		}
		if base, exists := files[s.ID]; !consistent || (exists && base != s.BaseIndex) {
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

// checkTail finds the end of the tail's complete writes, and returns an error unless at most one torn write follows. It
// fills in the fields that describe the tail.
func (c *walContents) checkTail(path string) error {
	tail := c.tail()
	watermark, hasWatermark := readRecord[walWatermark](filepath.Join(filepath.Dir(path), walWatermarkFile))
	c.lostSegment = hasWatermark && watermark.Segment > tail.ID
	hasWatermark = hasWatermark && watermark.Segment == tail.ID // another segment's watermark says nothing about the tail
	if !hasWatermark {
		watermark = walWatermark{Segment: tail.ID}
	}
	data, err := readFrames(path)
	// A watermark proves that the file once existed.
	c.tailMissing = errors.Is(err, fs.ErrNotExist) && !hasWatermark
	if err != nil && !c.tailMissing {
		return err
	}
	c.watermark = watermark
	c.dataEnd = int64(len(data))
	c.nextIndex = tail.BaseIndex
	for b, ok := data.batchAt(0); ok; b, ok = data.batchAt(b.end) {
		c.lastBatch = b
		c.nextIndex += b.entries
	}

	end := c.lastBatch.end
	if err := c.checkWatermark(path, data); err != nil {
		return err
	}
	// Each write is synced before the next begins. So a complete batch after the unreadable bytes proves that they were
	// synced, and have been damaged since.
	for at := max(end, watermark.AmbiguousUntil); at < c.dataEnd; at += frameHeaderLen {
		if !data[end:].mayStartBatch(at-end, c.nextIndex) {
			continue
		}
		if _, complete := data.batchAt(at); complete {
			return fmt.Errorf("it is unreadable from entry %d at offset %d, but continues at offset %d", c.nextIndex, end, at)
		}
	}
	// A compaction may have moved the start of the log into the tail. The entry at that start must then exist.
	if tail.MinIndex > tail.BaseIndex && tail.MinIndex >= c.nextIndex {
		return fmt.Errorf("it lacks entry %d, with which the log starts", tail.MinIndex)
	}
	return nil
}

// checkWatermark returns an error if the tail's complete writes end before the watermark, with two exceptions. The last
// write may look torn, or the file may be an intact earlier version of itself, as in a copy of a running node's
// directory. In both cases, the caller of checkWAL treats the log as having lost its tail.
func (c *walContents) checkWatermark(path string, data frames) error {
	end, watermark := c.lastBatch.end, c.watermark
	reachesWatermark := end > watermark.Start || end >= watermark.End
	if reachesWatermark || (end == watermark.Start && data.looksTorn(end, watermark.End)) {
		return nil
	}
	errTruncated := fmt.Errorf("it is unreadable from entry %d at offset %d, but was written up to offset %d", c.nextIndex, end, watermark.End)
	if c.dataEnd > end {
		return errTruncated
	}
	// Only zeros follow the last complete write. Damage leaves such a clean end only at the start of a sector, or by
	// cutting the file off. Anything else is an earlier version of the file.
	if info, err := os.Stat(path); err == nil && info.Size() >= watermark.End && end%sectorSize != 0 {
		return nil
	}
	return fmt.Errorf("%w; if this is a copy of a running node, and no other node has the data, delete the file %q beside it",
		errTruncated, walWatermarkFile)
}
