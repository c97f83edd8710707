package simdisk

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// A power failure only loses data that was not synced. This file simulates the other kind of damage: a sector that
// changes after it was stored, which a node must detect instead of using it.

// CorruptSector corrupts one random sector that holds data, in a file for which eligible returns true. It describes
// what it did, or returns "" if it found no such sector. It spares the last write to a log, because a node cannot tell
// damage there from a write that a power failure has torn.
func (d *Disk) CorruptSector(eligible func(path string) bool) (string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var files []string
	err := filepath.WalkDir(d.mount.dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() && eligible(path) {
			files = append(files, path)
		}
		return err
	})
	if err != nil {
		return "", err
	}
	// Try the files in random order, because some may have no sector to corrupt.
	for _, i := range d.rng.Perm(len(files)) {
		if description, err := d.corruptFile(files[i]); description != "" || err != nil {
			return description, err
		}
	}
	return "", nil
}

// corruptFile corrupts a random nonzero sector in the synced part of one file. It returns "" if there is none.
func (d *Disk) corruptFile(path string) (string, error) {
	node, err := d.inodeAt(path)
	if err != nil {
		return "", err
	}
	size := node.size
	if filepath.Ext(path) == ".wal" {
		size = max(node.lastSynced/sectorSize-1, 0) * sectorSize // stop a whole sector short of the last synced write
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return "", err
	}
	defer f.Close()
	for _, i := range d.rng.Perm(int(size+sectorSize-1) / sectorSize) {
		offset := int64(i) * sectorSize
		data := make([]byte, min(sectorSize, size-offset))
		if _, err := f.ReadAt(data, offset); err != nil {
			return "", err
		}
		if !isZero(data) {
			how := d.corrupt(data)
			_, err := f.WriteAt(data, offset)
			return fmt.Sprintf("%s in the sector at %d of %s", how, offset, strings.TrimPrefix(path, d.mount.dir)), err
		}
	}
	return "", nil
}

// corrupt zeroes data, flips one of its bits, or overwrites it with random bytes, and says which.
func (d *Disk) corrupt(data []byte) (how string) {
	switch d.rng.IntN(3) {
	case 0:
		clear(data)
		return "zeros"
	case 1:
		at := d.rng.IntN(len(data))
		data[at] ^= 1 << d.rng.IntN(8)
		return fmt.Sprintf("a flipped bit in byte %d", at)
	}
	for i := range data {
		data[i] = byte(d.rng.Uint32())
	}
	return "noise"
}
