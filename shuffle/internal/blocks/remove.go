package blocks

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"
)

// maxErrors is how many errors Remove and removeEntries collect.
const maxErrors = 10

// Remove deletes an executor's named files. It returns how many it deleted, and the first ten errors, joined. It
// rejects names that are not plain block names.
func Remove(loc *Location, names []string) (removed int, err error) {
	var errs []error
	for _, name := range names {
		if err := removeBlock(loc, name); err != nil {
			if len(errs) < maxErrors {
				errs = append(errs, fmt.Errorf("Failed to delete block: %.200q: %w", name, err))
			}
			continue
		}
		removed++
	}
	return removed, errors.Join(errs...)
}

// removeBlock deletes the executor's file with the given name, provided that the name is a block's and the file is a
// regular one.
func removeBlock(loc *Location, name string) error {
	if !removableName.MatchString(name) {
		return ErrBadName
	}
	i, rel := loc.find(name)
	root, err := loc.open(i)
	if err != nil {
		return err
	}
	defer root.Close()
	if st, err := root.Lstat(rel); err != nil {
		return err
	} else if !st.Mode().IsRegular() {
		return fmt.Errorf("%w: not a regular file", ErrBadName)
	}
	return root.Remove(rel)
}

// The names that Spark's block manager creates. Its files are at blockmgr-*/<two to four hex digits>/<block file>.
var (
	subDirName       = regexp.MustCompile(`^[0-9a-f]{2,4}$`)
	blockFileName    = regexp.MustCompile(`^(shuffle|rdd|broadcast|taskresult|input|temp_shuffle|temp_local|test)[A-Za-z]*[_-]`)
	managerDirPrefix = "blockmgr-"
)

// RemoveDir deletes a block manager's directory, but only if it is still the registered one. If it is not named
// blockmgr-*, RemoveDir looks only in subdirectories of two to four hex digits, and deletes only files that are
// named like blocks. Anything else is kept, along with the directories that contain it. Symbolic links are
// removed, never followed. It returns nil if the directory no longer exists. For allowed, see NewLocation.
func RemoveDir(dir string, id DirID, allowed []string) error {
	// The emptied directory is removed through its parent's descriptor, so that its path is not resolved unchecked.
	parent, err := openDir(filepath.Dir(dir), allowed)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer closeDir(parent)
	root, err := openRoot(dir, id, allowed)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer root.Close()
	if strings.HasPrefix(filepath.Base(dir), managerDirPrefix) {
		err = removeEntries(root, ".", func(e fs.DirEntry) error { return root.RemoveAll(e.Name()) })
	} else {
		err = removeBlocks(root)
	}
	if err != nil {
		return err
	}
	return removeIfEmpty(parent, dir)
}

// removeIfEmpty removes dir through parent, the descriptor of its parent directory. It is not an error if dir is not
// empty, is gone, or is no longer a directory.
func removeIfEmpty(parent int, dir string) error {
	err := unix.Unlinkat(parent, filepath.Base(dir), unix.AT_REMOVEDIR)
	if err != nil && !errors.Is(err, unix.ENOTEMPTY) && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENOTDIR) {
		return fmt.Errorf("removing the empty %s: %w", dir, err)
	}
	return nil
}

// removeBlocks deletes the files in root that a block manager would have created, and the subdirectories that are empty
// afterwards. It leaves everything else alone.
func removeBlocks(root *os.Root) error {
	return removeEntries(root, ".", func(e fs.DirEntry) error {
		if !e.IsDir() || !subDirName.MatchString(e.Name()) {
			return nil
		}
		sub := e.Name()
		err := removeEntries(root, sub, func(f fs.DirEntry) error {
			if f.IsDir() || !blockFileName.MatchString(f.Name()) {
				return nil
			}
			return root.Remove(filepath.Join(sub, f.Name()))
		})
		if err != nil {
			return err
		}
		_ = root.Remove(sub) // fails if there are other files, which are kept
		return nil
	})
}

// removeEntries calls remove for each entry of the directory dir in root. It reads the directory in batches, because
// there may be millions of files. It carries on after an error from remove, and returns the first ten, joined. An entry
// that is already gone is not an error.
func removeEntries(root *os.Root, dir string, remove func(fs.DirEntry) error) error {
	d, err := root.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	var errs []error
	for {
		entries, err := d.ReadDir(1024)
		for _, e := range entries {
			if err := remove(e); err != nil && !errors.Is(err, fs.ErrNotExist) && len(errs) < maxErrors {
				errs = append(errs, err)
			}
		}
		if err == io.EOF {
			return errors.Join(errs...)
		}
		if err != nil {
			return err
		}
	}
}

// removableName matches the names that Remove accepts: those of Spark's blocks, without any character that could form a
// path.
var removableName = regexp.MustCompile(`^(shuffle|rdd|broadcast|taskresult|input|temp|test)[A-Za-z]*[_-][A-Za-z0-9_.\-]{1,200}$`)
