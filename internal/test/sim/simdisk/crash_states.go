package simdisk

import (
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"testing/fstest"
)

// CrashStates returns states in which a power failure could leave the disk now, without changing the disk. The first
// state has only what was synced. Each of the others also has one of the unsynced changes to directories. Unsynced data
// in files is lost in all of them. Options.OnSync may call it.
func (d *Disk) CrashStates() (all []fstest.MapFS, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	root, err := d.inodeAt(d.mount.dir)
	if err != nil {
		return nil, err
	}
	// The first pass keeps no change, and counts how many there are.
	for changes := 0; len(all) <= changes; {
		s := crashState{disk: d, files: make(fstest.MapFS), keptChange: len(all)}
		if err := s.addDir(root, ".", true /* inPlace */); err != nil {
			return nil, err
		}
		if s.keptChange == 0 {
			changes = s.changes
		}
		all = append(all, s.files)
	}
	return all, nil
}

// crashState collects the files of one state for CrashStates.
type crashState struct {
	disk       *Disk
	files      fstest.MapFS
	changes    int // how many unsynced changes to directories have been visited so far
	keptChange int // the number of the change that survives, counting from 1; 0 for none
}

// addDir adds the surviving contents of dir under path. inPlace is false if dir has been renamed or removed.
func (s *crashState) addDir(dir *inode, path string, inPlace bool) (err error) {
	current := dir.names
	if inPlace {
		if current, err = s.disk.list(filepath.Join(s.disk.mount.dir, path)); err != nil {
			return err
		}
	}
	for _, name := range allNames(current, dir.names) {
		node := dir.names[name]
		if node != current[name] {
			s.changes++
			if s.changes == s.keptChange {
				node = current[name]
			}
		}
		switch child := filepath.Join(path, name); {
		case node == nil:
		case node.isDir:
			s.files[child] = &fstest.MapFile{Mode: fs.ModeDir}
			err = errors.Join(err, s.addDir(node, child, inPlace && node == current[name]))
		default:
			err = errors.Join(err, s.addFile(node, child))
		}
	}
	return err
}

// addFile adds the synced contents of a file under path.
func (s *crashState) addFile(node *inode, path string) error {
	data := make([]byte, node.size)
	if _, err := node.file.ReadAt(data, 0); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	for offset, dirty := range node.sectors {
		copy(data[min(offset, node.size):], dirty.stored)
	}
	s.files[path] = &fstest.MapFile{Data: data}
	return nil
}
