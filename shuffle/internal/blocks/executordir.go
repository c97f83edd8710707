package blocks

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// ExecutorDir returns the parent of the registered directory dir if that is a per-executor directory, and "" otherwise.
// The nodes give each executor that they launch such a directory, named spark-<application>-<random>. If allowed is not
// empty, the per-executor directory must also be strictly inside one of its entries.
func ExecutorDir(dir, app string, allowed []string) string {
	execDir := filepath.Dir(dir)
	within := func(a string) bool { return execDir != a && Within(execDir, a) }
	isAllowed := len(allowed) == 0 || slices.ContainsFunc(allowed, within)
	if !strings.HasPrefix(filepath.Base(execDir), "spark-"+app+"-") || !isAllowed {
		return ""
	}
	return execDir
}

// RemoveExecutorDir deletes execDir, a result of ExecutorDir, with everything that the executor left in it. dir is the
// registered directory within execDir, and is deleted as by RemoveDir. If dir no longer has the given ID, or has
// another owner than execDir, nothing is deleted, and the error wraps ErrNotOurs. If dir is gone, execDir is removed
// only if it is empty.
//
// If appEnded is true, RemoveExecutorDir also deletes the directories of the application's executors that exited before
// they could register.
func RemoveExecutorDir(execDir, dir string, id DirID, allowed []string, appEnded bool) error {
	parent, err := openDir(filepath.Dir(execDir), allowed)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer closeDir(parent)
	err = removeAllExcept(execDir, filepath.Base(dir), id, allowed)
	if err == nil && appEnded {
		err = removeUnregistered(parent, filepath.Base(execDir))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// dir goes last, because a retry needs it to verify execDir.
	if err := RemoveDir(dir, id, allowed); err != nil {
		return err
	}
	return removeIfEmpty(parent, execDir)
}

// removeAllExcept deletes everything in execDir except the subdirectory named registered. That subdirectory must have
// the given ID and the same owner as execDir, so that nobody can trick the service into deleting another user's files.
func removeAllExcept(execDir, registered string, id DirID, allowed []string) error {
	fd, err := openDir(execDir, allowed)
	if err != nil {
		return err
	}
	defer closeDir(fd)
	registeredFD, err := openSubdir(fd, registered)
	if err != nil {
		return err
	}
	defer closeDir(registeredFD)
	var outer, inner unix.Stat_t
	if err := errors.Join(unix.Fstat(fd, &outer), unix.Fstat(registeredFD, &inner)); err != nil {
		return err
	}
	if id == (DirID{}) || dirIDOf(registeredFD) != id || outer.Uid != inner.Uid {
		return fmt.Errorf("%w: %.100q", ErrNotOurs, filepath.Join(execDir, registered))
	}
	root, err := rootOf(fd)
	if err != nil {
		return err
	}
	defer root.Close()
	return removeEntries(root, ".", func(e fs.DirEntry) error {
		if e.Name() == registered {
			return nil
		}
		return root.RemoveAll(e.Name())
	})
}

// removeUnregistered deletes the other per-executor directories in parent that belong to the same application and user
// as execDirName. Their names differ from execDirName only in the random suffix.
func removeUnregistered(parent int, execDirName string) error {
	root, err := rootOf(parent)
	if err != nil {
		return err
	}
	defer root.Close()
	// ownerOf returns the user ID that owns the named directory, or -1 if there is no such directory.
	ownerOf := func(name string) int64 {
		info, err := root.Lstat(name)
		if err != nil || !info.IsDir() {
			return -1
		}
		return int64(info.Sys().(*syscall.Stat_t).Uid)
	}
	prefixLen := strings.LastIndexByte(execDirName, '-') + 1
	return removeEntries(root, ".", func(e fs.DirEntry) error {
		name := e.Name()
		samePrefix := len(name) == len(execDirName) && name[:prefixLen] == execDirName[:prefixLen]
		// A "-" in the suffix would mean another application, whose ID merely starts with this one's.
		sameApp := samePrefix && !strings.Contains(name[prefixLen:], "-")
		if name == execDirName || !sameApp || ownerOf(name) != ownerOf(execDirName) {
			return nil
		}
		return root.RemoveAll(name)
	})
}
