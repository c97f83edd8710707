package nodeadmin

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/units"
)

// This file writes one backup, and guards against the ways in which that could do harm: filling the log's disk, and
// writing beneath a mount point.

// write saves one backup. The file gets its final name only after it has been synced and read back.
func (s *Saver) write(ctx context.Context, path string) error {
	err := durable.Write(path, 0o600, func(f *os.File) error {
		if err := s.stream(ctx, reservingWriter{f, s.cfg}); err != nil {
			return err
		}
		if err := durable.Sync(f); err != nil {
			return err
		}
		if err := s.source.Verify(f.Name()); err != nil {
			return fmt.Errorf("the new backup cannot be read back: %w", err)
		}
		return s.source.Ready(ctx) // the node may have become unready during the backup
	})
	// Leave the temporary file out of the error. It is gone, and its name would make each failure look like a new
	// problem.
	if e, ok := errors.AsType[*fs.PathError](err); ok && strings.Contains(e.Path, filepath.Base(path)) {
		return fmt.Errorf("%s: %w", e.Op, e.Err)
	}
	return err
}

// stream copies a backup from the source to w. It goes through a pipe, so that the source is released when ctx ends,
// even if w hangs.
func (s *Saver) stream(ctx context.Context, w io.Writer) error {
	in, out := io.Pipe()
	defer in.Close()
	defer context.AfterFunc(ctx, func() { in.CloseWithError(ctx.Err()) })()
	go func() { out.CloseWithError(s.source.Write(ctx, out)) }()
	buffered := bufio.NewWriterSize(w, 1<<20)
	if _, err := io.Copy(buffered, in); err != nil {
		return err
	}
	return buffered.Flush()
}

// reservingWriter writes to a file, but fails rather than use the disk space that is reserved for the log.
type reservingWriter struct {
	file *os.File
	cfg  SaverConfig
}

func (w reservingWriter) Write(p []byte) (int, error) {
	var disk, logDisk syscall.Statfs_t
	if err := errors.Join(syscall.Statfs(w.cfg.Dir, &disk), syscall.Statfs(w.cfg.DataDir, &logDisk)); err != nil {
		return 0, fmt.Errorf("check the free space: %w", err)
	}
	// Take file systems of equal size for the same disk. Comparing device numbers would miss subvolumes and overlays,
	// which share their space.
	if disk.Blocks == logDisk.Blocks {
		block := uint64(disk.Bsize)
		reserve := min(w.cfg.MinFree, int64(disk.Blocks*block/4))
		if int64(disk.Bavail*block)-int64(len(p)) < reserve {
			return 0, fmt.Errorf("a backup would leave less than %s for the log; free up space, or move --backup-dir to another disk",
				units.FormatSize(reserve))
		}
	}
	return w.file.Write(p)
}

// checkMounted returns an error if the directory's file system has been unmounted since an earlier call. Backups would
// otherwise go to the disk beneath the mount point, and be hidden by the next mount.
func (s *Saver) checkMounted() error {
	if s.mountPoint != "" && !isMountPoint(s.mountPoint) {
		return fmt.Errorf("%s is no longer mounted; mount it again, or restart the node to use the disk beneath it", s.mountPoint)
	}
	for dir := s.cfg.Dir; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if isMountPoint(dir) {
			s.mountPoint = dir
			break
		}
	}
	return nil
}

// isMountPoint reports whether dir is on another file system than its parent. It follows symbolic links.
func isMountPoint(dir string) bool {
	var self, parent syscall.Stat_t
	return syscall.Stat(dir, &self) == nil && syscall.Stat(filepath.Dir(dir), &parent) == nil && self.Dev != parent.Dev
}
