package simdisk

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// CorruptSector spoils one sector with data, in a file for which eligible returns true. It describes what it did, or returns ""
// if it found no such sector. It spares the last write to a log, whose damage looks like the result of a power failure.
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
	for _, i := range d.dice.Perm(len(files)) {
		if done, err := d.damageFile(files[i]); done != "" || err != nil {
			return done, err
		}
	}
	return "", nil
}

func (d *Disk) damageFile(path string) (string, error) {
	node, err := d.inodeAt(path)
	if err != nil {
		return "", err
	}
	size := node.size
	if filepath.Ext(path) == ".wal" {
		size = max(node.lastSynced/sectorSize-1, 0) * sectorSize
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return "", err
	}
	defer f.Close()
	for _, i := range d.dice.Perm(int(size+sectorSize-1) / sectorSize) {
		offset := int64(i) * sectorSize
		data := make([]byte, min(sectorSize, size-offset))
		if _, err := f.ReadAt(data, offset); err != nil {
			return "", err
		}
		if !isZero(data) {
			how := d.spoil(data)
			_, err := f.WriteAt(data, offset)
			return fmt.Sprintf("%s in the sector at %d of %s", how, offset, strings.TrimPrefix(path, d.mount.dir)), err
		}
	}
	return "", nil
}

func (d *Disk) spoil(data []byte) (how string) {
	switch d.dice.IntN(3) {
	case 0:
		clear(data)
		return "zeros"
	case 1:
		at := d.dice.IntN(len(data))
		data[at] ^= 1 << d.dice.IntN(8)
		return fmt.Sprintf("a flipped bit in byte %d", at)
	}
	for i := range data {
		data[i] = byte(d.dice.Uint32())
	}
	return "noise"
}
