package local

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"time"
)

// File is a file to upload, or the archive of a directory. It stays open from hashing to uploading, so that the
// contents still match the hash if a build replaces the file in the meantime.
type File struct {
	Path   string
	SHA256 string
	Size   int64

	data     *os.File
	modified time.Time // the modification time before hashing; see Changed
}

// Reader returns a new reader for the contents. Readers are independent of each other.
func (f *File) Reader() io.Reader { return io.NewSectionReader(f.data, 0, f.Size) }

// Changed reports whether the file has been modified in place since it was opened, going by its size and its
// modification time.
func (f *File) Changed() bool {
	info, err := f.data.Stat()
	return err == nil && (info.Size() != f.Size || !info.ModTime().Equal(f.modified))
}

// computeHash sets f.Size and then, unless accept rejects the file, f.SHA256. accept may be nil.
func (f *File) computeHash(ctx context.Context, accept func(*File) error) error {
	info, err := f.data.Stat()
	if err != nil {
		return err
	}
	f.Size, f.modified = info.Size(), info.ModTime()
	if accept != nil {
		if err := accept(f); err != nil {
			return err
		}
	}
	hash := sha256.New()
	err = copyContext(ctx, hash, f.Reader())
	f.SHA256 = hex.EncodeToString(hash.Sum(nil))
	return err
}

// copyContext is like io.Copy, but checks after every 4 MiB whether ctx is done.
func copyContext(ctx context.Context, w io.Writer, r io.Reader) error {
	for ctx.Err() == nil {
		if _, err := io.CopyN(w, r, 4<<20); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
	return ctx.Err()
}
