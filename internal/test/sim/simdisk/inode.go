package simdisk

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// sectorSize is how many bytes the disk writes atomically.
const sectorSize = 512

var zeroSector [sectorSize]byte

// inode tracks how a real file or directory, which plays the part of the page cache, differs from what the simulated
// disk has stored durably. Disk.mu guards it, and must be held for all functions in this file that take a Disk or an
// inode.
type inode struct {
	file  *os.File // keeps a deleted file readable, and its number from being reused
	isDir bool

	names   map[string]*inode // the entries of a directory at its latest sync
	size    int64             // the size of a file at its latest sync
	sectors map[int64]sector  // the dirty sectors of a file, by offset

	// lastWrite is the highest offset at which a successful write of nonzero data has begun, and lastSynced is its
	// value at the latest sync. CorruptSector needs them to spare the last write to a log.
	lastWrite, lastSynced int64
}

// sector is a dirty sector: one whose latest write has not reached the disk.
type sector struct {
	stored []byte // the durable contents, which a power failure can bring back
	// dropped means that a sync of the sector has failed. As on Linux, later syncs ignore it until it is written again.
	dropped bool
}

func inodeNumber(info fs.FileInfo) uint64 { return info.Sys().(*syscall.Stat_t).Ino }

// inodeOf returns the inode of an open file. Unlike inodeAt, it also finds a known file that has been renamed or
// removed since it was opened.
func (d *Disk) inodeOf(f *os.File) (*inode, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if known := d.inodes[inodeNumber(info)]; known != nil {
		return known, nil
	}
	return d.inodeAt(f.Name())
}

// inodeAt returns the inode at path. If the disk has not seen it yet, it starts tracking it as one of which nothing is
// durable.
func (d *Disk) inodeAt(path string) (*inode, error) {
	if info, err := os.Stat(path); err == nil && d.inodes[inodeNumber(info)] != nil { // much cheaper than opening it
		return d.inodes[inodeNumber(info)], nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	number := inodeNumber(info)
	if known := d.inodes[number]; known != nil {
		return known, f.Close()
	}
	d.inodes[number] = &inode{file: f, isDir: info.IsDir(), sectors: make(map[int64]sector)}
	return d.inodes[number], nil
}

// list returns the current entries of a directory, whether or not they are synced.
func (d *Disk) list(dir string) (map[string]*inode, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	names := make(map[string]*inode)
	for _, e := range entries {
		node, err := d.inodeAt(filepath.Join(dir, e.Name()))
		if errors.Is(err, fs.ErrNotExist) { // another goroutine has just renamed or removed it
			return d.list(dir)
		}
		if err != nil {
			return nil, err
		}
		names[e.Name()] = node
	}
	return names, nil
}

// persist makes the file or directory at path durable, as a successful sync does.
func (d *Disk) persist(path string) error {
	node, err := d.inodeAt(path)
	if err != nil {
		return err
	}
	return d.persistInode(node, path)
}

// persistInode is like persist for a known inode. path is only needed for a directory.
func (d *Disk) persistInode(node *inode, path string) (err error) {
	if node.isDir {
		node.names, err = d.list(path)
		return err
	}
	maps.DeleteFunc(node.sectors, func(_ int64, s sector) bool { return !s.dropped })
	node.lastSynced = node.lastWrite
	node.size, err = node.file.Seek(0, io.SeekEnd)
	return err
}

// dropDirty marks all dirty sectors as dropped, as a failed sync does.
func (n *inode) dropDirty() {
	for offset, s := range n.sectors {
		n.sectors[offset] = sector{stored: s.stored, dropped: true}
	}
	n.lastWrite = n.lastSynced
}

// beforeWrite saves the durable contents of the sectors that a write of p at offset is about to change.
func (n *inode) beforeWrite(p []byte, offset int64) error {
	start := offset / sectorSize * sectorSize
	end := (offset + int64(len(p)) + sectorSize - 1) / sectorSize * sectorSize
	old := make([]byte, end-start)
	if _, err := n.file.ReadAt(old, start); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	for stored := range slices.Chunk(old, sectorSize) {
		if earlier, dirty := n.sectors[start]; dirty {
			stored = earlier.stored
		}
		n.sectors[start] = sector{stored: stored}
		start += sectorSize
	}
	return nil
}

func isZero(data []byte) bool {
	for part := range slices.Chunk(data, sectorSize) {
		if !bytes.Equal(part, zeroSector[:len(part)]) {
			return false
		}
	}
	return true
}
