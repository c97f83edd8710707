package simdisk

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing/fstest"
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

// CrashStates returns what the disk could hold if the power failed now, and leaves the disk as it is. The first outcome has
// only what was synced. Each of the others has one unsynced change to a directory as well. OnSync may call it.
func (d *Disk) CrashStates() (all []fstest.MapFS, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	root, err := d.inodeAt(d.mount.dir)
	if err != nil {
		return nil, err
	}
	for changes := 0; len(all) <= changes; {
		o := outcome{disk: d, files: make(fstest.MapFS), kept: len(all)}
		if err := o.addDir(root, ".", true); err != nil {
			return nil, err
		}
		if o.kept == 0 {
			changes = o.changes
		}
		all = append(all, o.files)
	}
	return all, nil
}

// outcome collects the files that survive one power failure.
type outcome struct {
	disk    *Disk
	files   fstest.MapFS
	changes int // unsynced changes to directories, so far
	kept    int // the number of the one that survives, or 0
}

// addDir adds the contents of a directory. inPlace is false if it has been renamed or removed.
func (o *outcome) addDir(dir *inode, path string, inPlace bool) (err error) {
	current := dir.names
	if inPlace {
		if current, err = o.disk.list(filepath.Join(o.disk.mount.dir, path)); err != nil {
			return err
		}
	}
	for _, name := range allNames(current, dir.names) {
		node := dir.names[name]
		if node != current[name] {
			o.changes++
			if o.changes == o.kept {
				node = current[name]
			}
		}
		switch child := filepath.Join(path, name); {
		case node == nil:
		case node.isDir:
			o.files[child] = &fstest.MapFile{Mode: fs.ModeDir}
			err = errors.Join(err, o.addDir(node, child, inPlace && node == current[name]))
		default:
			err = errors.Join(err, o.addFile(node, child))
		}
	}
	return err
}

func (o *outcome) addFile(node *inode, path string) error {
	data := make([]byte, node.size)
	if _, err := node.file.ReadAt(data, 0); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	for offset, s := range node.sectors {
		copy(data[min(offset, node.size):], s.stored)
	}
	o.files[path] = &fstest.MapFile{Data: data}
	return nil
}
