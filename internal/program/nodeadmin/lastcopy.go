package nodeadmin

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// description is what can be told about a backup without verifying it.
type description struct {
	raftstore.ArchiveMeta
	size int64 // of the file; 0 if there is none
	// sealedWith is the id of the missing key, if ArchiveMeta is unknown without it.
	sealedWith string
}

// describe returns a UsageError if a file has content that does not start like a backup.
func (f Files) describe(path string) (d description, _ error) {
	st, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && st.Size() == 0) {
		return d, nil
	}
	if err != nil {
		return d, err
	}
	in, err := os.Open(path)
	if err != nil {
		return d, fmt.Errorf("cannot tell whether the existing file is a backup: %w; choose another name, or remove the file", err)
	}
	defer in.Close()
	watched := &watchedReader{from: in}
	d, err = f.describeArchive(watched, st.Size())
	if err != nil {
		err = Usagef("%s exists and is not a backup; choose another name, or remove the file", path)
	}
	return d, cmp.Or(watched.err, err)
}

func (f Files) describeArchive(in io.ReaderAt, size int64) (d description, err error) {
	d.size = size
	d.ArchiveMeta, err = raftstore.DescribeArchive(in, f.usableKeys())
	if missing, ok := errors.AsType[*raftstore.KeyError](err); ok {
		d.sealedWith = missing.Key
		return d, nil
	}
	if err == nil && !d.Contents.Counted && f.Contents != nil {
		if found, err := f.Contents(fromStart(in), f.usableKeys()); err == nil { // or it is damaged or encrypted
			d.Contents = found
		}
	}
	return d, err
}

// watchedReader remembers a failure of the disk, which says nothing about the file's content.
type watchedReader struct {
	from io.ReaderAt
	err  error
}

func (r *watchedReader) ReadAt(p []byte, offset int64) (int, error) {
	n, err := r.from.ReadAt(p, offset)
	if err != nil && !errors.Is(err, io.EOF) {
		r.err = err
	}
	return n, err
}

// whyKeep returns why a backup may have data that the next one lacks, or "" if that one continues its history.
func (d description) whyKeep(next description) string {
	switch {
	case d.sealedWith != next.sealedWith:
		return "it cannot be compared with the new one without --" + KeyFileFlag
	case d.sealedWith != "" && next.size < d.size/2: // nodes of 0.6.0 leave nothing else to go by
		return "the new one is much smaller"
	case d.Cluster != next.Cluster:
		return "it is from another cluster"
	case next.Index < d.Index:
		return fmt.Sprintf("it reaches log entry %d, and the new one only %d", d.Index, next.Index)
	case next.RestoredAt > d.Index:
		return "the cluster has restored a backup since"
	case d.Contents.Files > 0 && (next.Contents.Omitted > d.Contents.Omitted || next.Contents.OmittedBits&^d.Contents.OmittedBits != 0):
		return "it may have uploaded files that the new one lacks"
	}
	return ""
}

// WhyKeep returns why an automatic backup may have data that the later ones lack, or "". It compares it with the first
// of them that can be read. An error means that it cannot tell for now.
func (f Files) WhyKeep(path string, later []string) (string, error) {
	old, err := f.describe(path)
	if err != nil && !errors.As(err, new(UsageError)) {
		return "", err
	}
	if err != nil || old.Cluster == "" { // it is destroyed, or 0.6.0 has encrypted it with a key that is gone
		return "", nil
	}
	for _, nextPath := range later {
		if next, err := f.describe(nextPath); err == nil && next.Cluster != "" {
			return old.whyKeep(next), nil
		}
	}
	return "", fmt.Errorf("no backup after %s can be read; check that disk", path)
}

// keptName matches the names of createKept. They don't end like a backup's, so patterns such as *.snap miss them.
var keptName = regexp.MustCompile(`\.kept-\d{8}T\d{6}Z-\d+$`)

// createKept creates a file with a new name that starts with path.
func createKept(path string) (*os.File, error) {
	return os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".kept-"+time.Now().UTC().Format("20060102T150405Z")+"-*")
}

// SetAside gives a backup a name under which nothing overwrites or deletes it, and returns that path.
// The file keeps its time, so that it never passes for the latest backup.
func SetAside(path string) (string, error) {
	kept, err := createKept(path)
	if err != nil {
		return "", fmt.Errorf("set %s aside: %w", path, err)
	}
	_ = kept.Close() // it only reserves the name
	if err := os.Rename(path, kept.Name()); err != nil {
		return "", errors.Join(err, os.Remove(kept.Name()))
	}
	return kept.Name(), durable.SyncParent(path)
}
