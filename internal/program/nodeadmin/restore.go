package nodeadmin

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// The flag for Target.Discard, and its help.
const (
	DiscardFlag = "discard-state"
	DiscardHelp = "do not save the cluster's present state first"
)

// Backup is an open file that has been checked.
type Backup struct {
	// Sealed means that it could not be checked without a key, which the nodes may have.
	Sealed bool

	files Files
	file  *os.File
}

// Open opens a backup for a restore, and passes it to check, such as Program.Verify. The caller must close it.
func (f Files) Open(path string, check func(archive io.Reader, keyFile string) error) (*Backup, error) {
	if st, err := os.Stat(path); err == nil && !st.Mode().IsRegular() {
		return nil, Usagef("%s is not a regular file; save the backup in one, so that it can be checked first", path)
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	err = check(fromStart(file), f.KeyFile)
	b := &Backup{Sealed: f.KeyFile == "" && lacksKey(err), files: f, file: file}
	if err != nil && !b.Sealed {
		b.Close()
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return b, nil
}

// Close closes the file.
func (b *Backup) Close() { _ = b.file.Close() } // it was only read

// Reader reads the archive from its start, decrypted if there is a key file.
func (b *Backup) Reader() (io.Reader, error) {
	if b.files.KeyFile == "" {
		return fromStart(b.file), nil
	}
	return raftstore.DecryptArchive(fromStart(b.file), b.files.KeyFile)
}

// Target is the cluster into which a backup is restored.
type Target struct {
	// Save writes its present state, unless Discard is set.
	Save    func(io.Writer) error
	Discard bool
	// Send restores the backup. refused means that the state is surely unchanged.
	Send func() (refused bool, err error)
}

// Restore replaces a cluster's state with the backup. It first saves that state, of which there may be no other copy.
func (b *Backup) Restore(to Target) error {
	if to.Discard {
		_, err := to.Send()
		return err
	}
	kept, err := b.keepPresentState(to.Save)
	if err != nil {
		return fmt.Errorf("nothing was restored, because the cluster's present state could not be saved first: %w\n"+
			"If you don't need that state, add --%s", err, DiscardFlag)
	}
	refused, err := to.Send()
	if refused {
		return errors.Join(err, os.Remove(kept))
	}
	fmt.Fprintf(b.files.Notes, "the state from before this restore is in %s; delete that file once you no longer need it\n", kept)
	return err
}

// keepPresentState saves a state beside the backup, or elsewhere if that storage is read-only. It returns the path.
func (b *Backup) keepPresentState(save func(io.Writer) error) (_ string, err error) {
	var out *os.File
	for _, dir := range []string{filepath.Dir(b.file.Name()), ".", os.TempDir()} {
		if dir == "/dev" { // of /dev/stdin
			continue
		}
		if out, err = createKept(filepath.Join(dir, "before-restore")); err == nil {
			break
		}
	}
	if err != nil {
		return "", err
	}
	if err := errors.Join(b.files.fill(out, save), out.Close(), durable.SyncParent(out.Name())); err != nil {
		return "", errors.Join(err, os.Remove(out.Name()))
	}
	return out.Name(), nil
}
