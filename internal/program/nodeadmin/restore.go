package nodeadmin

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// DiscardFlag is the name of the flag for Target.Discard, and DiscardHelp is its help text.
const (
	DiscardFlag = "discard-state"
	DiscardHelp = "do not save the cluster's present state first"
)

// Backup is a backup file that is open for a restore.
type Backup struct {
	// Sealed means that the backup is encrypted and could not be checked. The nodes may still have its key.
	Sealed bool

	files Files
	file  *os.File
}

// Open opens a backup for a restore, and verifies it with check, such as Program.Verify. A backup that cannot be
// checked for lack of a key file is returned as Sealed. The caller must close the Backup.
func (f Files) Open(path string, check func(archive io.Reader, keyFile string) error) (*Backup, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	err = check(file, f.KeyFile)
	b := &Backup{Sealed: f.KeyFile == "" && lacksKey(err), files: f, file: file}
	if err != nil && !b.Sealed {
		b.Close()
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if keptName.MatchString(path) {
		fmt.Fprintf(f.Notes, "note: %s was set aside, and may not be the latest backup\n", path)
	}
	return b, nil
}

// CheckRereadable rejects a backup that cannot be read a second time, such as a pipe. A restore reads it once to check
// it, and once to send it.
func CheckRereadable(path string) error {
	if st, err := os.Stat(path); err == nil && !st.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file; save the backup in one, so that it can be checked first", path)
	}
	return nil
}

// Close closes the file.
func (b *Backup) Close() { _ = b.file.Close() } // the file was only read

// Reader returns a reader of the archive from its start, which decrypts it if there is a key file.
func (b *Backup) Reader() (io.Reader, error) {
	if b.files.KeyFile == "" {
		return fromStart(b.file), nil
	}
	return raftstore.DecryptArchive(fromStart(b.file), b.files.KeyFile)
}

// Target is the cluster into which a backup is restored.
type Target struct {
	// Save writes a backup of the cluster's current state. It is not called if Discard is set.
	Save    func(io.Writer) error
	Discard bool
	// Send restores the backup. refused means that the cluster's state is certain to be unchanged.
	Send func() (refused bool, err error)
}

// Restore replaces a cluster's state with the backup. Unless to.Discard is set, it first saves the current state to a
// file, because there may be no other copy of it. That file is removed again if the cluster refuses the restore.
func (b *Backup) Restore(to Target) error {
	if to.Discard {
		_, err := to.Send()
		return err
	}
	kept, err := b.saveCurrentState(to.Save)
	if err != nil {
		return fmt.Errorf("nothing was restored, because the cluster's present state could not be saved first: %w\n"+
			"Correct that, and try again. If only the saving fails, and you don't need that state, add --%s", err, DiscardFlag)
	}
	refused, err := to.Send()
	if kept == "" {
		return err
	}
	if refused {
		return errors.Join(err, os.Remove(kept))
	}
	fmt.Fprintf(b.files.Notes, "the state from before this restore is in %s; delete that file once you no longer need it\n", kept)
	return err
}

// saveCurrentState saves the cluster's state beside the backup, or elsewhere if that storage is read-only or full. It
// returns the path, or "" if the state is empty and was not saved.
func (b *Backup) saveCurrentState(save func(io.Writer) error) (string, error) {
	var state bytes.Buffer
	if err := save(&state); err != nil {
		return "", err
	}
	in := bytes.NewReader(state.Bytes())
	if err := b.files.readBack(in); err != nil {
		return "", err
	}
	if d, err := b.files.describeArchive(in, in.Size()); err != nil || d.Contents.Empty {
		return "", err
	}
	var failures error
	home, _ := os.UserHomeDir() // there may be none
	for _, dir := range []string{filepath.Dir(b.file.Name()), ".", home, os.TempDir()} {
		if dir == "" || dir == "/dev" { // the backup may be /dev/stdin
			continue
		}
		path, err := saveHidden(dir, state.Bytes())
		if err == nil {
			return path, nil
		}
		failures = errors.Join(failures, err)
	}
	return "", failures
}

// saveHidden writes state to a new hidden file in dir, and returns its path. If the file were visible, a script that
// restores the latest file of a directory would undo its own restore when it runs again.
func saveHidden(dir string, state []byte) (string, error) {
	out, err := createKept(filepath.Join(dir, ".before-restore"))
	if err != nil {
		return "", err
	}
	_, err = out.Write(state)
	if err := errors.Join(err, durable.Sync(out), out.Close(), durable.SyncParent(out.Name())); err != nil {
		return "", errors.Join(err, os.Remove(out.Name()))
	}
	return out.Name(), nil
}
