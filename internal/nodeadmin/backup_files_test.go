package nodeadmin

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func archiveAt(cluster string, index, restoredAt uint64) string {
	var b strings.Builder
	meta := raftstore.ArchiveMeta{Cluster: cluster, Index: index, RestoredAt: restoredAt, Size: 5}
	raftstore.WriteArchive(&b, meta, strings.NewReader("state"))
	return b.String()
}

func archiveWith(c raftstore.ArchiveContents) string {
	var b strings.Builder
	raftstore.WriteArchive(&b, raftstore.ArchiveMeta{Cluster: "A", Contents: c}, strings.NewReader(""))
	return b.String()
}

func omitting(files int, bits uint64) string {
	return archiveWith(raftstore.ArchiveContents{Counted: true, Files: 1, Omitted: files, OmittedBits: bits})
}

func needing(files, unneeded int) string {
	return archiveWith(raftstore.ArchiveContents{Counted: true, NeededOnly: true, Files: files, Unneeded: unneeded})
}

func writing(text string) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := io.WriteString(w, text)
		return err
	}
}

// contents returns what the files in a directory hold, in the order of their names.
func contents(dir string) (all []string) {
	paths, _ := filepath.Glob(filepath.Join(dir, "*"))
	for _, path := range paths {
		data, _ := os.ReadFile(path)
		all = append(all, string(data))
	}
	return all
}

func TestABackupNeverDestroysWhatMayBeTheLastCopy(t *testing.T) {
	good := archiveAt("A", 10, 5)
	sealed := "age-encryption.org/v1\n-> raftstore 0123456789abcdef\nAAAA\n--- " + strings.Repeat("A", 43) + "\n" // as by 0.6.0
	for name, c := range map[string]struct{ old, next, outcome string }{
		"an empty file":          {"", good, "replaced"},
		"an idle cluster":        {good, good, "replaced"},
		"the next night":         {good, archiveAt("A", 11, 5), "replaced"},
		"just after the restore": {archiveAt("A", 5, 5), good, "replaced"},
		"a damaged backup":       {good[:len(good)-9], good, "replaced"},
		"sealed, the next night": {sealed + "more", sealed, "replaced"},
		"sealed, and emptied":    {sealed + strings.Repeat("x", 500), sealed, "kept"},
		"sealed, and not":        {sealed, archiveAt("", 11, 0), "kept"},
		"another cluster":        {good, archiveAt("B", 11, 0), "kept"},
		"an older state":         {good, archiveAt("A", 9, 5), "kept"},
		"after a restore":        {good, archiveAt("A", 12, 11), "kept"},
		"one more file is lost":  {omitting(1, 1), omitting(2, 1), "kept"},
		"another file is lost":   {omitting(1, 1), omitting(1, 2), "kept"},
		"a lost file expires":    {omitting(2, 3), omitting(1, 2), "replaced"},
		"files saved by 0.6.0":   {archiveAt("A", 0, 0), omitting(1, 1), "kept"},
		"fewer files are needed": {needing(2, 0), needing(1, 1), "replaced"},
		"all files, then a part": {omitting(0, 0), needing(0, 1), "kept"},
		"not a backup":           {"node-id = n1\nhost = h1\n", good, "refused"},
		"a download is cut off":  {good, good[:len(good)-1], "refused"},
		"a download is empty":    {good, "", "refused"},
	} {
		dir, notes := t.TempDir(), new(strings.Builder)
		path, f := filepath.Join(dir, "b"), Files{Notes: notes}
		f.Contents = func(io.Reader, string) (raftstore.ArchiveContents, error) {
			return raftstore.ArchiveContents{Files: 1}, nil
		}
		assert.NoError(t, os.WriteFile(path, []byte(c.old), 0o600))
		err := f.Save(path, writing(c.next))
		kept, _ := filepath.Glob(path + ".*")
		for _, path := range kept {
			if err := f.Save(path, writing(c.old)); err == nil || !strings.Contains(notes.String(), path) {
				t.Errorf("%s: overwriting the copy returns %v, and the notes are %q; want a refusal and its name", name, err, notes)
			}
		}
		want := map[string][]string{"replaced": {c.next}, "kept": {c.next, c.old}, "refused": {c.old}}[c.outcome]
		if got := contents(dir); !slices.Equal(got, want) || (err != nil) != (c.outcome == "refused") {
			t.Errorf("%s: got %q, %v; want it %s", name, got, err, c.outcome)
		}
	}
}

func TestCopiesFromTheSameSecondAreAllKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		for _, cluster := range []string{"A", "B", "C"} {
			assert.NoError(t, Files{Notes: io.Discard}.Save(filepath.Join(dir, "b"), writing(archiveAt(cluster, 1, 0))))
		}
		if got := contents(dir); len(got) != 3 {
			t.Errorf("got %q, want three backups", got)
		}
	})
}

func TestABackupIsWrittenIntoAPipe(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pipe")
	assert.NoError(t, syscall.Mkfifo(path, 0o600))
	r, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	assert.NoError(t, err)
	defer r.Close()
	assert.NoError(t, Files{}.Save(path, writing("new")))
	if got, err := io.ReadAll(r); string(got) != "new" {
		t.Errorf("read %q, %v, want %q", got, err, "new")
	}
}

func TestAFullDiskIsNotBlamedOnTheArchive(t *testing.T) {
	r, full := io.Pipe()
	r.CloseWithError(syscall.ENOSPC)
	_, readErr := raftstore.ReadArchive(strings.NewReader(archiveAt("A", 1, 0)), full, "", "")
	saveErr := Files{}.Save(filepath.Join(t.TempDir(), "b"), func(w io.Writer) error {
		return fmt.Errorf("truncated: %w", &fs.PathError{Op: "write", Path: w.(*os.File).Name(), Err: syscall.ENOSPC})
	})
	for _, err := range []error{readErr, saveErr} {
		if !errors.Is(err, syscall.ENOSPC) || errors.Is(err, raftstore.ErrBadSnapshot) || strings.Contains(err.Error(), "truncated") {
			t.Errorf("got %v, want only the disk's error", err)
		}
	}
}

func TestARestoreKeepsTheStateThatItMayHaveReplaced(t *testing.T) {
	present := archiveAt("A", 9, 0)
	for name, c := range map[string]struct {
		saved               string
		err                 error
		discard, sent, kept bool
	}{
		"restored":        {saved: present, sent: true, kept: true},
		"unknown outcome": {saved: present, err: console.WithExitCode(console.ExitUnknown, io.EOF), sent: true, kept: true},
		"refused":         {saved: present, err: io.EOF, sent: true},
		"cannot be saved": {saved: present[:20]},
		"empty":           {saved: archiveWith(raftstore.ArchiveContents{Empty: true}), sent: true},
		"discarded":       {saved: present, discard: true, sent: true},
	} {
		dir, sent := t.TempDir(), false
		path, f := filepath.Join(dir, "b"), Files{Notes: io.Discard}
		assert.NoError(t, f.Save(path, writing(archiveAt("A", 1, 0))))
		b, err := f.Open(path, f.Verify)
		assert.NoError(t, err)
		err = restoring(c.saved, func() error {
			sent = true
			return c.err
		}).Restore(t.Context(), b, c.discard)
		b.Close()
		for _, list := range []string{"ls -t | head -n 1", "ls | tail -n 1"} {
			if latest, err := exec.Command("sh", "-c", `cd "$0" && `+list, dir).Output(); string(latest) != "b\n" {
				t.Errorf("%s: %s finds %q, %v; want the backup", name, list, latest, err)
			}
		}
		kept := slices.Contains(contents(dir), c.saved)
		assert.Equal(t, name+": whether the backup was sent", sent, c.sent)
		assert.Equal(t, name+": whether the replaced state was kept", kept, c.kept)
		if want := sent && c.err == nil; (err == nil) != want {
			t.Errorf("%s: got the error %v, want success: %t", name, err, want)
		}
	}
}

func TestALinkIsNotPassedOffAsACopy(t *testing.T) {
	t.Chdir(t.TempDir())
	old, next := archiveAt("A", 1, 0), archiveAt("B", 1, 0)
	notes := new(strings.Builder)
	f := Files{Notes: notes}
	assert.NoError(t, errors.Join(f.Save("real", writing(old)), os.Symlink("real", "latest"), f.Save("latest", writing(next))))
	if got := contents("."); !slices.Equal(got, []string{next, old}) || !strings.Contains(notes.String(), "real; keep that file") {
		t.Errorf("got %q and the notes %q, want both backups and the name of the old one", got, notes)
	}
}

func TestAReadErrorIsNoReasonToDeleteABackup(t *testing.T) {
	t.Chdir(t.TempDir())
	assert.NoError(t, errors.Join(Files{}.Save("before", writing(archiveAt("A", 1, 0))), Files{}.Save("after", writing(archiveAt("A", 3, 2)))))
	assert.NoError(t, errors.Join(os.MkdirAll("unreadable/x", 0o700), os.WriteFile("destroyed", []byte("x"), 0o600)))
	for _, series := range []string{"unreadable after", "before unreadable", "before unreadable destroyed gone after"} {
		paths := strings.Fields(series)
		if why, err := (Files{}).KeepReason(paths[0], paths[1:]); why == "" && err == nil {
			t.Errorf("%s: the first would be deleted", series)
		}
	}
}

func TestAnAutomaticBackupIsComparedWithTheNextReadableOne(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"first": archiveAt("A", 1, 0), "second": archiveAt("A", 2, 0), "other": archiveAt("B", 3, 0), "nameless": archiveAt("", 4, 0),
		"destroyed": "x",
	} {
		assert.NoError(t, os.WriteFile(name, []byte(text), 0o600))
	}
	for series, want := range map[string]string{
		"first second other":                   "",
		"first other second":                   "it is from another cluster",
		"first destroyed nameless gone second": "",
		"second first":                         "it reaches log entry 2, and the new one only 1",
		"destroyed other":                      "",
		"nameless other":                       "",
	} {
		paths := strings.Fields(series)
		why, err := Files{}.KeepReason(paths[0], paths[1:])
		assert.NoError(t, err)
		assert.Equal(t, series, why, want)
	}
}
