package simdisk

import (
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"testing/fstest"
)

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
