package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/boltcheck"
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
