package localmesos

import (
	"archive/tar"
	"archive/zip"
	"compress/bzip2"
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
	"strings"
	"unicode"
)

// This file unpacks the archives that fetcher.go has downloaded. Every write goes through an os.Root, so neither the
// name of an entry nor a link can lead out of the sandbox.

// extract unpacks the file name into the top of the sandbox, and reports whether its suffix is that of an archive. It
// leaves other files alone.
func extract(ctx context.Context, root *os.Root, name string) (bool, error) {
	f, err := root.Open(name)
	if err != nil {
		return false, err
	}
	defer f.Close()
	hasSuffix := func(suffixes ...string) bool {
		return slices.ContainsFunc(suffixes, func(s string) bool { return strings.HasSuffix(name, s) })
	}
	switch {
	case hasSuffix(".tar"):
		err = extractTar(ctx, root, f)
	case hasSuffix(".tgz", ".tar.gz"):
		var z *gzip.Reader
		if z, err = gzip.NewReader(f); err == nil {
			err = extractTar(ctx, root, z)
		}
	case hasSuffix(".tbz2", ".tar.bz2"):
		err = extractTar(ctx, root, bzip2.NewReader(f))
	case hasSuffix(".zip"):
		err = extractZip(ctx, root, f)
	case hasSuffix(".txz", ".tar.xz"):
		err = errors.New("xz archives are not supported by the embedded Mesos")
	case hasSuffix(".gz"):
		var z *gzip.Reader
		if z, err = gzip.NewReader(f); err == nil {
			err = writeFile(ctx, root, strings.TrimSuffix(path.Base(name), ".gz"), z, 0o644)
		}
	default:
		return false, nil
	}
	if err != nil {
		return true, fmt.Errorf("extracting: %w", err)
	}
	return true, nil
}

// extractTar unpacks a tar archive. It skips entries other than directories, regular files and links.
func extractTar(ctx context.Context, root *os.Root, r io.Reader) error {
	archive := tar.NewReader(r)
	for {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		name := path.Join(".", h.Name)
		if err := makeParent(root, name); err != nil {
			return err
		}
		switch mode := fs.FileMode(h.Mode).Perm(); h.Typeflag {
		case tar.TypeDir:
			err = root.MkdirAll(name, mode|0o700)
		case tar.TypeReg:
			// Chmod sets the bits that the umask has removed.
			if err = writeFile(ctx, root, name, archive, mode); err == nil {
				err = root.Chmod(name, mode)
			}
		case tar.TypeSymlink:
			err = root.Symlink(h.Linkname, name)
		case tar.TypeLink:
			err = root.Link(path.Join(".", h.Linkname), name)
		}
		if err != nil {
			return err
		}
	}
}

// extractZip unpacks a zip archive.
func extractZip(ctx context.Context, root *os.Root, f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	archive, err := zip.NewReader(f, info.Size())
	if err != nil {
		return err
	}
	for _, entry := range archive.File {
		if err := extractZipEntry(ctx, root, path.Join(".", entry.Name), entry); err != nil {
			return err
		}
	}
	return nil
}

// extractZipEntry unpacks one entry of a zip archive as name.
func extractZipEntry(ctx context.Context, root *os.Root, name string, entry *zip.File) error {
	if err := makeParent(root, name); err != nil {
		return err
	}
	if entry.FileInfo().IsDir() {
		return root.MkdirAll(name, 0o755)
	}
	r, err := entry.Open()
	if err != nil {
		return err
	}
	defer r.Close()
	mode := entry.Mode()
	if mode&fs.ModeSymlink != 0 {
		// The content of the entry is the link's target, which cannot be longer than a path.
		target, err := io.ReadAll(io.LimitReader(r, 4096))
		if err != nil {
			return err
		}
		return root.Symlink(string(target), name)
	}
	if err := writeFile(ctx, root, name, r, mode.Perm()); err != nil {
		return err
	}
	return root.Chmod(name, mode.Perm()|0o400)
}

// makeParent checks the name of an archive's entry and creates its directory. It rejects names that are not ASCII,
// which Mesos cannot unpack because its fetcher uses libarchive without a locale.
func makeParent(root *os.Root, name string) error {
	if strings.ContainsFunc(name, func(r rune) bool { return r > unicode.MaxASCII }) {
		return fmt.Errorf("Failed to read archive header: the name %q cannot be converted to the current locale", name)
	}
	if !filepath.IsLocal(name) {
		return fmt.Errorf("entry %q leads out of the sandbox", name)
	}
	return root.MkdirAll(path.Dir(name), 0o755)
}
