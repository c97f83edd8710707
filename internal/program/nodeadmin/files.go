package nodeadmin

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Program describes the program whose data is administered.
type Program struct {
	MachineName string
	// Machine returns an empty state machine. Without it, a stopped node's log cannot be replayed.
	Machine func() raftstore.Machine
	// Version is the latest command set that the program knows, or 0 to ask its machine.
	Version uint32
	// Trailer verifies what the program appends to its archives. Optional.
	Trailer raftstore.TrailerReader
	// Contents reads a whole archive that does not say what it contains. Optional.
	Contents func(archive io.Reader, keyFile string) (raftstore.ArchiveContents, error)
}

// Files works on a program's backups, for one command.
type Files struct {
	Program
	KeyFile string
	// WithFiles means that a new backup is meant to include the uploaded files.
	WithFiles bool
	// Notes gets warnings, and the paths of what was set aside.
	Notes io.Writer
}

// Save writes a backup to a file. It refuses to replace a file with other content. It sets an earlier backup aside
// if the new one may lack some of its data.
func (f Files) Save(path string, write func(io.Writer) error) error {
	switch st, err := os.Stat(path); {
	case err != nil: // a new file, or durable.Write reports it
	case !st.Mode().IsRegular(): // a pipe or a device must be written to, not replaced
		out, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		return errors.Join(writeTo(out, write), out.Close())
	case keptName.MatchString(path):
		return Usagef("%s was set aside because it may be the last copy; choose another name", path)
	}
	if _, err := (Files{KeyFile: f.KeyFile}).describe(path); err != nil {
		return err
	}
	return durable.Write(path, 0o600, func(out *os.File) error {
		if err := f.fill(out, write); err != nil {
			return err
		}
		next, err := f.describe(out.Name())
		if err != nil {
			return err
		}
		if c := next.Contents; f.WithFiles && c.Omitted > 0 {
			fmt.Fprintf(f.Notes, "warning: the backup lacks %d of %d uploaded files, because no node has them; upload them again\n",
				c.Omitted, c.Files+c.Omitted)
		}
		return f.makeWay(path, next)
	})
}

// fill writes a backup, and reads it back if it has the key.
func (f Files) fill(out *os.File, write func(io.Writer) error) error {
	if err := writeTo(out, write); err != nil {
		return err
	}
	if err := durable.Sync(out); err != nil {
		return err
	}
	return f.readBack(out)
}

func (f Files) readBack(archive io.ReaderAt) error {
	f.MachineName = "" // any program's command line can save another's state
	if err := f.Verify(fromStart(archive), f.usableKeys()); err != nil && !lacksKey(err) {
		return fmt.Errorf("the new backup cannot be read back, and was not saved: %w", err)
	}
	return nil
}

// usableKeys returns the key file if it can be read. A running cluster is saved without it.
func (f Files) usableKeys() string {
	if _, err := raftstore.DecryptArchive(strings.NewReader(""), f.KeyFile); err != nil {
		return ""
	}
	return f.KeyFile
}

// writeTo calls write. If the file fails, it blames neither the server nor the archive.
func writeTo(out *os.File, write func(io.Writer) error) error {
	err := write(out)
	if failed, ok := errors.AsType[*fs.PathError](err); ok && failed.Path == out.Name() {
		return fmt.Errorf("the backup was not saved: %w; check that disk, or choose another", failed)
	}
	return err
}

// makeWay sets the backup at path aside, unless the next one supersedes it.
func (f Files) makeWay(path string, next description) error {
	old, err := f.describe(path)
	if err != nil || old.size == 0 {
		return err
	}
	why := old.whyKeep(next)
	if why == "" {
		return nil
	}
	if _, err := os.Readlink(path); err == nil { // only the link is replaced
		target, err := filepath.EvalSymlinks(path)
		if err == nil {
			fmt.Fprintf(f.Notes, "warning: %s no longer links to %s; keep that file, because %s\n", path, target, why)
		}
		return err
	}
	kept, err := SetAside(path)
	if err == nil {
		fmt.Fprintf(f.Notes, "warning: the earlier %s is now %s, because %s\n", path, kept, why)
	}
	return err
}

// Verify reads a whole archive.
func (p Program) Verify(archive io.Reader, keyFile string) error {
	_, err := raftstore.ReadArchiveWithTrailer(archive, io.Discard, p.MachineName, keyFile, p.Trailer)
	return err
}

func fromStart(f io.ReaderAt) io.Reader { return io.NewSectionReader(f, 0, math.MaxInt64) }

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
