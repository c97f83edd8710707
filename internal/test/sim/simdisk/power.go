package simdisk

import (
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

// powerLoss copies what survives a power failure.
type powerLoss struct {
	disk  *Disk
	total bool // everything that was not synced is lost, instead of half of it
}

func (p powerLoss) lost() bool { return p.total || p.disk.dice.IntN(2) == 0 }

// copyDir copies a directory. path is where it is now, or "" if it has been renamed or removed.
func (p powerLoss) copyDir(dir *inode, path, to string) (err error) {
	current := dir.names
	if path != "" {
		if current, err = p.disk.list(path); err != nil {
			return err
		}
	}
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	for _, name := range allNames(current, dir.names) {
		node, from := current[name], ""
		if node != dir.names[name] && p.lost() {
			node = dir.names[name]
		} else if path != "" {
			from = filepath.Join(path, name)
		}
		switch {
		case node == nil:
		case node.isDir:
			err = errors.Join(err, p.copyDir(node, from, filepath.Join(to, name)))
		default:
			err = errors.Join(err, p.copyFile(node, filepath.Join(to, name)))
		}
	}
	return err
}

// allNames returns the names in either version of a directory, in order.
func allNames(current, synced map[string]*inode) []string {
	names := slices.AppendSeq(slices.Collect(maps.Keys(current)), maps.Keys(synced))
	slices.Sort(names)
	return slices.Compact(names)
}

func (p powerLoss) copyFile(node *inode, to string) error {
	size, err := node.file.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	if size > node.size && p.lost() {
		size = node.size + p.disk.dice.Int64N(size-node.size)
	}
	out, err := os.Create(to)
	if err != nil {
		return err
	}
	defer out.Close()
	buffer := make([]byte, 128*sectorSize)
	for offset := int64(0); offset < size; offset += int64(len(buffer)) {
		block := buffer[:min(int64(len(buffer)), size-offset)]
		if _, err := node.file.ReadAt(block, offset); err != nil {
			return err
		}
		p.loseSectors(node, block, offset)
		if isZero(block) { // as most of a preallocated file is
			continue
		}
		if _, err := out.WriteAt(block, offset); err != nil {
			return err
		}
	}
	fresh, err := p.disk.inodeAt(to)
	if err != nil {
		return err
	}
	fresh.lastWrite = node.lastSynced
	return out.Truncate(size)
}

func (p powerLoss) loseSectors(node *inode, block []byte, offset int64) {
	for data := range slices.Chunk(block, sectorSize) {
		s, dirty := node.sectors[offset]
		switch {
		case dirty && (s.dropped || p.lost()):
			copy(data, s.stored)
		case offset >= node.size && p.lost():
			clear(data)
		}
		offset += sectorSize
	}
}
