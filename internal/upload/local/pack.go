package local

import (
	"archive/tar"
	"archive/zip"
	"bufio"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"
)

// This file packs directories into reproducible archives. An archive depends only on names, contents and executable
// bits, so that an unchanged directory keeps its hash, even in another checkout, and is not uploaded again.

// packedAt is the modification time of every member of an archive.
var packedAt = time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC)

// skippedNames are the files and directories that archives leave out, because they change even when the code doesn't.
var skippedNames = []string{".git", "__pycache__"}

// member is a file, directory or symbolic link in an archive.
type member struct {
	name, source string // the path in the archive, and that of a regular file on disk
	mode         fs.FileMode
	size         int64
	link         string // the target of a symbolic link
}

// copyTo writes the contents of m to w. Only a regular file has any.
func (m member) copyTo(ctx context.Context, w io.Writer) error {
	if !m.mode.IsRegular() {
		return ctx.Err()
	}
	f, err := os.Open(m.source)
	if err != nil {
		return err
	}
	defer f.Close()
	return copyContext(ctx, w, f)
}

// walker visits the members of an archive in the order of their names.
type walker struct {
	// keepLinks keeps the links that can work on an agent: those within the directory, and absolute ones, such as
	// a virtual environment's link to Python. All other links are replaced by their targets.
	keepLinks bool
	visit     func(member) error
}

// walk visits the path source as the member name, and then everything in it. An empty name stands for the root of the
// archive, which gets no member of its own. parents has the directories above source, in order to detect loops of
// symbolic links.
func (w walker) walk(source, name string, parents []fs.FileInfo) error {
	if link, err := os.Readlink(source); err == nil && name != "" {
		if w.keepLinks && (filepath.IsAbs(link) || filepath.IsLocal(path.Join(path.Dir(name), link))) {
			return w.visit(member{name: name, mode: fs.ModeSymlink | 0o777, link: link})
		}
		if _, err := os.Stat(source); err != nil {
			return fmt.Errorf("%w; remove or repair this symbolic link to %s", err, link)
		}
		w.keepLinks = false // links within the target are relative to another place; w is a copy
	}
	info, err := os.Stat(source)
	switch {
	case err != nil:
		return err
	case info.Mode().IsRegular():
		m := member{name: name, source: source, mode: 0o644, size: info.Size()}
		if info.Mode()&0o100 != 0 {
			m.mode = 0o755
		}
		return w.visit(m)
	case !info.IsDir():
		return fmt.Errorf("%s: %w", source, errNotAFile)
	case slices.ContainsFunc(parents, func(p fs.FileInfo) bool { return os.SameFile(p, info) }):
		return fmt.Errorf("symbolic links form a loop at %s; remove one of them", source)
	case name != "":
		if err := w.visit(member{name: name + "/", mode: fs.ModeDir | 0o755}); err != nil {
			return err
		}
	}
	children, err := os.ReadDir(source)
	for _, child := range children {
		if err == nil && !slices.Contains(skippedNames, child.Name()) {
			err = w.walk(filepath.Join(source, child.Name()), path.Join(name, child.Name()), append(parents, info))
		}
	}
	return err
}

// packZip packs the contents of dir into a zip file, below the directory top unless that is empty. It follows all
// symbolic links.
func packZip(ctx context.Context, dir, top string) (*os.File, error) {
	return writeUnlinkedTemp(func(out io.Writer) error {
		archive := zip.NewWriter(out)
		err := walker{visit: func(m member) error {
			header := &zip.FileHeader{Name: m.name, Method: zip.Deflate, Modified: packedAt}
			header.SetMode(m.mode)
			w, err := archive.CreateHeader(header)
			if err != nil {
				return err
			}
			return m.copyTo(ctx, w)
		}}.walk(dir, top, nil)
		if err != nil {
			return err
		}
		return archive.Close()
	})
}

// packTar packs the contents of dir into a .tar.gz file. It keeps the symbolic links that can work on an agent.
func packTar(ctx context.Context, dir string) (*os.File, error) {
	return writeUnlinkedTemp(func(out io.Writer) error {
		compressed, _ := gzip.NewWriterLevel(out, gzip.BestSpeed) // the level is valid
		archive := tar.NewWriter(compressed)
		err := walker{keepLinks: true, visit: func(m member) error {
			header := &tar.Header{
				Typeflag: tar.TypeReg, Name: m.name, Linkname: m.link, Size: m.size, Mode: int64(m.mode.Perm()), ModTime: packedAt,
			}
			if m.mode.IsDir() {
				header.Typeflag = tar.TypeDir
			} else if m.link != "" {
				header.Typeflag = tar.TypeSymlink
			}
			if err := archive.WriteHeader(header); err != nil {
				return err
			}
			return m.copyTo(ctx, archive)
		}}.walk(dir, "", nil)
		if err != nil {
			return err
		}
		return errors.Join(archive.Close(), compressed.Close())
	})
}

// writeUnlinkedTemp returns an open temporary file with what fill has written. The file is unlinked first, so that it
// disappears however the process ends.
func writeUnlinkedTemp(fill func(io.Writer) error) (*os.File, error) {
	f, err := os.CreateTemp("", "ha-dispatcher-upload-")
	if err != nil {
		return nil, err
	}
	w := bufio.NewWriterSize(f, 256<<10)
	if err := errors.Join(os.Remove(f.Name()), fill(w), w.Flush()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
