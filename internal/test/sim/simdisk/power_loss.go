package simdisk

import (
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

// powerLoss builds the disk's contents after a power failure, by copying what survives into a new directory. It decides
// independently for each unsynced directory entry, file size and sector whether that is lost. Disk.mu must be held
// while it is used.
type powerLoss struct {
	disk  *Disk
	total bool // all unsynced changes are lost, instead of each with a probability of one half
}

// drawLoss decides whether one unsynced change is lost.
func (p powerLoss) drawLoss() bool { return p.total || p.disk.rng.IntN(2) == 0 }

// copyDir copies what survives of dir to the new directory to. path is where dir is now, or "" if it has been renamed
// or removed, in which case only its synced entries count.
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
		if node != dir.names[name] && p.drawLoss() {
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

// allNames returns the names in either version of a directory. It sorts them, so that a seed always loses the same
// entries.
func allNames(current, synced map[string]*inode) []string {
	names := slices.AppendSeq(slices.Collect(maps.Keys(current)), maps.Keys(synced))
	slices.Sort(names)
	return slices.Compact(names)
}

// copyFile copies what survives of a file to the path to. A file that has grown since its latest sync may be cut off
// anywhere in the new part.
func (p powerLoss) copyFile(node *inode, to string) error {
	size, err := node.file.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	if size > node.size && p.drawLoss() {
		size = node.size + p.disk.rng.Int64N(size-node.size)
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
		if isZero(block) { // most of a preallocated file is zero, and can stay a hole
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

// loseSectors reverts the lost sectors in block, which was read from node at offset. A dirty sector gets its durable
// contents back, and one beyond the synced size becomes zero.
func (p powerLoss) loseSectors(node *inode, block []byte, offset int64) {
	for data := range slices.Chunk(block, sectorSize) {
		s, dirty := node.sectors[offset]
		switch {
		case dirty && (s.dropped || p.drawLoss()):
			copy(data, s.stored)
		case offset >= node.size && p.drawLoss():
			clear(data)
		}
		offset += sectorSize
	}
}
