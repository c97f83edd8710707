package backup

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

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/units"
)

// write saves one backup, which gets its name only once it has been read back.
func (s *Saver) write(ctx context.Context, path string) error {
	err := durable.Write(path, 0o600, func(f *os.File) error {
		if err := s.stream(ctx, sparingWriter{f, s.cfg}); err != nil {
			return err
		}
		if err := durable.Sync(f); err != nil {
			return err
		}
		if err := s.source.Verify(f.Name()); err != nil {
			return fmt.Errorf("the new backup cannot be read back: %w", err)
		}
		return s.source.Ready(ctx) // that may have changed meanwhile
	})
	if e, ok := errors.AsType[*fs.PathError](err); ok && strings.Contains(e.Path, filepath.Base(path)) {
		return fmt.Errorf("%s: %w", e.Op, e.Err) // the temporary file is gone, and has another name each time
	}
	return err
}

// stream copies a backup to w. The pipe releases the source when ctx ends, even if w hangs.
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

// sparingWriter writes to a file, but fails rather than take the space that the log needs.
type sparingWriter struct {
	file *os.File
	cfg  Config
}

func (w sparingWriter) Write(p []byte) (int, error) {
	var disk, logDisk syscall.Statfs_t
	if err := errors.Join(syscall.Statfs(w.cfg.Dir, &disk), syscall.Statfs(w.cfg.DataDir, &logDisk)); err != nil {
		return 0, fmt.Errorf("check the free space: %w", err)
	}
	// Device numbers would miss subvolumes and overlays, which share their space.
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

// checkMounted returns an error if the directory's file system has been unmounted since an earlier call.
// Backups would otherwise go to the disk beneath it, and be hidden by the next mount.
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
