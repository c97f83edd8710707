package nodeadmin

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"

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
