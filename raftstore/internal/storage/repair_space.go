package storage

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

func isFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// releaseUnusedSpace frees what the log has preallocated, so that the node can start a new one on a full disk.
// No file's contents change. The repair does not depend on it, so errors are ignored.
func (d *Dir) releaseUnusedSpace() {
	dir := filepath.Join(d.Path, logPaths[WAL])
	entries, _ := os.ReadDir(dir)
	for _, e := range slices.Backward(entries) {
		if filepath.Ext(e.Name()) == ".wal" {
			_ = releaseTrailingZeros(filepath.Join(dir, e.Name()))
			return
		}
	}
}

func releaseTrailingZeros(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	data, err := io.ReadAll(f)
	if err != nil {
		return err
	}
	used := len(bytes.TrimRight(data, "\x00"))
	return punchHole(f, int64(used), int64(len(data)-used))
}
