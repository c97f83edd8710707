package nodeadmin

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file saves, verifies and describes backup files. set_aside.go decides which earlier backups must be kept.

// Program describes the program whose data is administered.
type Program struct {
	MachineName string // as in raftstore.Config
	// Machine returns an empty state machine. Without it, a stopped node's log cannot be replayed.
	Machine func() raftstore.Machine
	// Version is the highest command set that the program supports, or 0 to ask its machine.
	Version uint32
	// Trailer verifies what the program appends to its archives. Optional.
	Trailer raftstore.TrailerReader
	// Contents reads a whole archive to find out what it contains, for archives that don't say so. Optional.
	Contents func(archive io.Reader, keyFile string) (raftstore.ArchiveContents, error)
	// Describe returns the contents and the trailer of a stopped node's backup, whose state is in m. Optional.
	Describe func(n Stopped, m raftstore.Machine) (raftstore.ArchiveContents, raftstore.TrailerWriter)
}

// Files saves, checks and opens the backup files of a program, with the options of one command.
type Files struct {
	Program
	KeyFile string // the file with the encryption keys; optional
	// WithFiles means that a new backup is meant to include all uploaded files, and not only those that are needed.
	WithFiles bool
	// Notes receives warnings, and the paths of the files that were set aside.
	Notes io.Writer
}

// Save calls write to save a backup at path. It refuses to replace a file that is not a backup. It sets an earlier
// backup at path aside if the new one may lack some of its data. A regular file is replaced atomically, and only after
// the new backup has been read back.
func (f Files) Save(path string, write func(io.Writer) error) error {
	switch st, err := os.Stat(path); {
	case err != nil: // the file is new, or durable.Write will report the error
	case !st.Mode().IsRegular(): // a pipe or a device must be written to, not replaced
		out, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		return errors.Join(writeTo(out, write), out.Close())
	case keptName.MatchString(path):
		return console.Usagef("%s was set aside because it may be the last copy; choose another name", path)
	}
	// Reject a file that is not a backup before anything is written. Without a Program, this doesn't read the whole
	// archive.
	if _, err := (Files{KeyFile: f.KeyFile}).describe(path); err != nil {
		return err
	}
	return durable.Write(path, 0o600, func(out *os.File) error {
		if err := f.writeVerified(out, write); err != nil {
			return err
		}
		next, err := f.describe(out.Name())
		if err != nil {
			return err
		}
		switch c := next.Contents; {
		case c.Omitted == 0:
		case f.WithFiles || c.NeededOnly:
			fmt.Fprintf(f.Notes, "warning: the backup lacks %d of %d uploaded files, because no intact copy was found; upload them again\n",
				c.Omitted, c.Files+c.Omitted)
		default:
			fmt.Fprintln(f.Notes, "warning: the backup has no uploaded files, because the node runs an older release; add --with-files")
		}
		return f.preserveIfNeeded(path, next)
	})
}

// writeVerified writes a backup to out, syncs it, and reads it back.
func (f Files) writeVerified(out *os.File, write func(io.Writer) error) error {
	if err := writeTo(out, write); err != nil {
		return err
	}
	if err := durable.Sync(out); err != nil {
		return err
	}
	return f.readBack(out)
}

// readBack verifies a backup that has just been written. A backup whose key is not available passes unchecked.
func (f Files) readBack(archive io.ReaderAt) error {
	f.MachineName = "" // any program's command line can save another program's state
	if err := f.Verify(fromStart(archive), f.usableKeyFile()); err != nil && !lacksKey(err) {
		return fmt.Errorf("the new backup cannot be read back, and was not saved: %w", err)
	}
	return nil
}

// usableKeyFile returns f.KeyFile, or "" if that file cannot be read. Saving the backup of a running cluster needs no
// key, so an unreadable key file must not prevent it.
func (f Files) usableKeyFile() string {
	if _, err := raftstore.DecryptArchive(strings.NewReader(""), f.KeyFile); err != nil {
		return ""
	}
	return f.KeyFile
}

// writeTo calls write. If writing to out fails, the error blames the disk, rather than the server or the archive.
func writeTo(out *os.File, write func(io.Writer) error) error {
	err := write(out)
	if failed, ok := errors.AsType[*fs.PathError](err); ok && failed.Path == out.Name() {
		return fmt.Errorf("the backup was not saved: %w; check that disk, or choose another", failed)
	}
	return err
}

// Verify reads a whole archive, including its trailer, and returns an error if it is damaged or belongs to another
// program.
func (p Program) Verify(archive io.Reader, keyFile string) error {
	_, err := raftstore.ReadArchiveWithTrailer(archive, io.Discard, p.MachineName, keyFile, p.Trailer)
	return err
}

// fromStart returns a reader of all of f, which is independent of any other reader's position.
func fromStart(f io.ReaderAt) io.Reader { return io.NewSectionReader(f, 0, math.MaxInt64) }

// description is what a backup says about itself, which can be read without verifying it.
type description struct {
	raftstore.ArchiveMeta
	size int64 // the file's size; 0 if there is none
	// sealedWith is the ID of the missing key, if ArchiveMeta cannot be read without it.
	sealedWith string
}

// describe describes the backup at path. It returns the zero description for a missing or empty file, and a usage error
// for a file that is not a backup.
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
	tracked := &errorTrackingReader{src: in}
	d, err = f.describeArchive(tracked, st.Size())
	if err != nil {
		err = console.Usagef("%s exists and is not a backup; choose another name, or remove the file", path)
	}
	return d, cmp.Or(tracked.err, err)
}

// describeArchive describes an archive of the given size. If the archive does not say what it contains,
// Program.Contents reads all of it to find out.
func (f Files) describeArchive(in io.ReaderAt, size int64) (d description, err error) {
	d.size = size
	d.ArchiveMeta, err = raftstore.DescribeArchive(in, f.usableKeyFile())
	if missing, ok := errors.AsType[*raftstore.KeyError](err); ok {
		d.sealedWith = missing.Key
		return d, nil
	}
	if err == nil && !d.Contents.Counted && f.Contents != nil {
		// If the archive is damaged or encrypted, its contents stay unknown.
		if found, err := f.Contents(fromStart(in), f.usableKeyFile()); err == nil {
			d.Contents = found
		}
	}
	return d, err
}

// errorTrackingReader remembers an I/O error, so that a failing disk is not mistaken for a file that is not a backup.
type errorTrackingReader struct {
	src io.ReaderAt
	err error
}

func (r *errorTrackingReader) ReadAt(p []byte, offset int64) (int, error) {
	n, err := r.src.ReadAt(p, offset)
	if err != nil && !errors.Is(err, io.EOF) {
		r.err = err
	}
	return n, err
}
