package nodeadmin

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// DiscardFlag makes Command.Restore discard the present state. DiscardHelp is its help text.
const (
	DiscardFlag = "discard-state"
	DiscardHelp = "do not save the cluster's present state first"
)

// AllowUnpausedFlag sets Command.AllowUnpaused. AllowUnpausedHelp is its help text.
const (
	AllowUnpausedFlag = "allow-unpaused"
	AllowUnpausedHelp = "restore although a member may run release 0.9.0, which does not wait for 'cluster resume'"
)

// errCannotPause is raftstore.ErrCannotPause for a restore that a node of release 0.9.0 may execute, which checks nothing.
var errCannotPause = fmt.Errorf("%w: a member runs release 0.9.0 or has a hold, so effects may be repeated at once, "+
	"and revoked access may return; finish the upgrade, or accept that with --%s; nothing was restored",
	raftstore.ErrCannotPause, AllowUnpausedFlag)

// Archive is a backup file that is open for a restore.
type Archive struct {
	// Sealed means that the backup is encrypted and could not be checked. The nodes may still have its key.
	Sealed bool

	files Files
	file  *os.File
}

// Open opens a backup for a restore, and verifies it with check, such as Program.Verify. A backup that cannot be
// checked for lack of a key file is returned as Sealed. The caller must close the Archive.
func (f Files) Open(path string, check func(archive io.Reader, keyFile string) error) (*Archive, error) {
	// A restore reads the backup once to check it, and once to send it, which rules out a pipe.
	if st, err := os.Stat(path); err == nil && !st.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file; save the backup in one, so that it can be checked first", path)
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	err = check(file, f.KeyFile)
	a := &Archive{Sealed: f.KeyFile == "" && lacksKey(err), files: f, file: file}
	if err != nil && !a.Sealed {
		a.Close()
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if keptName.MatchString(path) {
		fmt.Fprintf(f.Notes, "note: %s was set aside, and may not be the latest backup\n", path)
	}
	return a, nil
}

// Close closes the file.
func (a *Archive) Close() { _ = a.file.Close() } // the file was only read

// reader returns a reader of the archive from its start, which decrypts it if there is a key file.
func (a *Archive) reader() (io.Reader, error) {
	if a.files.KeyFile == "" {
		return fromStart(a.file), nil
	}
	return raftstore.DecryptArchive(fromStart(a.file), a.files.KeyFile)
}

// Restore replaces the cluster's state with an archive. The caller must have told the operator what that loses, with Confirm.
// Unless discard is set, Restore first saves the present state to a file, because there may be no other copy of it. That
// file is removed again if the cluster refuses the restore.
func (c Command) Restore(ctx context.Context, a *Archive, discard bool) (err error) {
	kept := ""
	if !discard {
		if kept, err = a.saveCurrentState(c.download(ctx, false)); err != nil {
			return fmt.Errorf("nothing was restored, because the cluster's present state could not be saved first: %w\n"+
				"Correct that, and try again. If only the saving fails, and you don't need that state, add --%s", err, DiscardFlag)
		}
	}
	_, err = c.Do(ctx, Restore, Request{Archive: a.reader, AllowUnpaused: c.AllowUnpaused})
	if kept != "" && console.ExitCode(err) == console.ExitFailed {
		return errors.Join(err, os.Remove(kept))
	}
	if kept != "" {
		fmt.Fprintf(a.files.Notes, "the state from before this restore is in %s; delete that file once you no longer need it\n", kept)
	}
	if err == nil {
		fmt.Fprintln(c.Out, "restored")
	}
	return err
}

// saveCurrentState saves the cluster's state beside the backup, or elsewhere if that storage is read-only or full. It
// returns the path, or "" if the state is empty and was not saved.
func (a *Archive) saveCurrentState(save func(io.Writer) error) (string, error) {
	var state bytes.Buffer
	if err := save(&state); err != nil {
		return "", err
	}
	in := bytes.NewReader(state.Bytes())
	if err := a.files.readBack(in); err != nil {
		return "", err
	}
	if d, err := a.files.describeArchive(in, in.Size()); err != nil || d.Contents.Empty {
		return "", err
	}
	var failures error
	home, _ := os.UserHomeDir() // there may be none
	for _, dir := range []string{filepath.Dir(a.file.Name()), ".", home, os.TempDir()} {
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
