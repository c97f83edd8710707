package nodeadmin

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simdisk"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

type fakeSource struct {
	cluster string
	empty   bool
	write   func(io.Writer) error
	fault   func(step string) error
}

func (f *fakeSource) Cluster() string             { return f.cluster }
func (f *fakeSource) Empty() bool                 { return f.empty }
func (f *fakeSource) Ready(context.Context) error { return f.fault("ready") }
func (f *fakeSource) Verify(string) error         { return f.fault("verify") }
func (f *fakeSource) Write(_ context.Context, w io.Writer) error {
	return errors.Join(f.write(w), f.fault("write"))
}

var own = series{"c1", "n1"}

func newSaver(dir string) (*Saver, *fakeSource) {
	source := &fakeSource{
		cluster: own.cluster,
		write:   func(w io.Writer) error { _, err := io.WriteString(w, "state"); return err },
		fault:   func(string) error { return nil },
	}
	options := BackupOptions{Dir: dir, Interval: time.Hour, Keep: 2}
	return NewSaver(SaverConfig{BackupOptions: options, NodeID: own.node, DataDir: dir, Logger: slog.New(slog.DiscardHandler)}, source), source
}

func runFor(t *testing.T, s *Saver, d time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	s.Run(ctx)
}

func directoryWith(t *testing.T, names ...string) string {
	t.Helper()
	dir := t.TempDir()
	for _, name := range names {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("state"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func wantBackups(t *testing.T, dir string, want ...uint64) {
	t.Helper()
	l, err := own.list(dir)
	var got []uint64
	for _, e := range l.saved {
		got = append(got, e.number)
	}
	if err != nil || !slices.Equal(got, want) || len(l.partial) > 0 {
		t.Errorf("got backups %v, partial files %v and error %v, want only backups %v", got, l.partial, err, want)
	}
}

func wantProblem(t *testing.T, s *Saver, want string) {
	t.Helper()
	if got := s.Status().Problem; !strings.Contains(got, want) || want == "" && got != "" {
		t.Errorf("problem = %q, want %q", got, want)
	}
}

func TestOnlyOwnOldAndPartialBackupsAreDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := entry{1, time.Now().Add(-time.Hour)}
		name, neighbor := own.name(old), series{"c1", "n1-2"}.name(old)
		others := []string{
			"notes", name + ".bak", "." + name + ".rsync", strings.Replace(name, "1999", "1998", 1),
			neighbor, "." + neighbor + ".123", series{"c2", "n1"}.name(old),
		}
		dir := directoryWith(t, append(others, name, "."+name+".123")...)
		s, _ := newSaver(dir)
		runFor(t, s, 3*time.Hour+time.Second)
		wantBackups(t, dir, 4, 5)
		for _, name := range others {
			if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
				t.Error(err)
			}
		}
	})
}

func TestTheIntervalSurvivesACrashLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		for range 12 {
			s, _ := newSaver(dir)
			runFor(t, s, 7*time.Minute)
		}
		wantBackups(t, dir, 1, 2)
	})
}

func TestTheNewestBackupStaysWhenTheClockGoesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		future := time.Now().AddDate(1, 0, 0)
		dir := directoryWith(t, own.name(entry{1, future}), own.name(entry{2, future}))
		s, _ := newSaver(dir)
		runFor(t, s, time.Hour+time.Second)
		wantBackups(t, dir, 3, 4)
	})
}

func TestAFailureDeletesNothingAndIsRetriedSoon(t *testing.T) {
	for _, failing := range []string{"ready", "write", "verify"} {
		synctest.Test(t, func(t *testing.T) {
			past := time.Now().Add(-time.Hour)
			dir := directoryWith(t, own.name(entry{1, past}), own.name(entry{2, past}))
			s, source := newSaver(dir)
			var repaired atomic.Bool
			source.fault = func(step string) error {
				if step == failing && !repaired.Load() {
					return errors.New(step + " failed")
				}
				return nil
			}
			go s.Run(t.Context())
			time.Sleep(time.Minute)
			wantBackups(t, dir, 1, 2)
			wantProblem(t, s, failing+" failed")
			repaired.Store(true)
			time.Sleep(maxDelay)
			wantBackups(t, dir, 2, 3)
			wantProblem(t, s, "")
		})
	}
}

func TestAnEmptyClusterSavesNothingBesideAnotherClustersBackups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for other, want := range map[series][]uint64{{"c1", "n2"}: {1}, {"c2", "n1"}: nil} {
			dir := directoryWith(t, other.name(entry{1, time.Now()}))
			s, source := newSaver(dir)
			source.empty = true
			runFor(t, s, time.Minute)
			wantBackups(t, dir, want...)
			if got := s.intervalSeconds(); (got == 0) != (want == nil) {
				t.Errorf("beside %v, the exported interval is %v, want 0 exactly if nothing is saved", other, got)
			}
		}
	})
}

func TestOnlyALongWaitForTheClusterIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		s, source := newSaver(dir)
		formed := time.Now().Add(10 * time.Minute)
		source.fault = func(string) error {
			if time.Now().Before(formed) {
				return errors.New("no leader")
			}
			return nil
		}
		go s.Run(t.Context())
		time.Sleep(3 * time.Second)
		wantProblem(t, s, "")
		time.Sleep(time.Minute)
		wantProblem(t, s, "no leader")
		time.Sleep(time.Until(formed) + notReadyRetryDelay)
		wantProblem(t, s, "")
		wantBackups(t, dir, 1)
	})
}

func TestAHungDirectoryBlocksNeitherStatusNorShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, source := newSaver(t.TempDir())
		release := make(chan error)
		source.fault = func(string) error { return <-release }
		runFor(t, s, time.Hour)
		wantProblem(t, s, "has taken more than")
		release <- io.EOF
	})
}

// A store cannot close while it writes a backup.
func TestShutdownReleasesASourceWhoseFileHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, source := newSaver(t.TempDir())
		released := make(chan error, 1)
		source.write = func(w io.Writer) error {
			_, err := w.Write(make([]byte, 4<<20))
			released <- err
			return err
		}
		unread, hung := io.Pipe()
		defer unread.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		go func() { _ = s.stream(ctx, hung) }()
		if err := <-released; !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the source got %v, want the context's error", err)
		}
	})
}

func TestABackupIsPrivateAndSurvivesAPowerFailure(t *testing.T) {
	disk, err := simdisk.New(t.TempDir(), simdisk.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer disk.Close()
	s, source := newSaver(filepath.Join(disk.Dir(), "backups"))
	roundErr := s.saveIfDue(t.Context())
	outcomes, err := disk.CrashStates()
	if err := errors.Join(roundErr, err); err != nil {
		t.Fatal(err)
	}
	if got, err := outcomes[0].ReadFile("backups/" + filepath.Base(s.Status().File)); string(got) != "state" {
		t.Errorf("a power failure leaves %q, %v", got, err)
	}
	for _, path := range []string{s.cfg.Dir, s.Status().File} {
		if info, err := os.Stat(path); err != nil {
			t.Errorf("%s: got the error %v, want none", path, err)
		} else if info.Mode()&0o077 != 0 {
			t.Errorf("the mode of %s: got %v, want no access for group and others", path, info.Mode())
		}
	}

	// A network file system may report a full disk only at the sync, and then return a part of the file.
	disk.FailNextSync()
	source.fault = func(step string) error {
		if step == "verify" {
			t.Error("a backup is read back although the disk has not accepted it")
		}
		return nil
	}
	if err := s.write(t.Context(), filepath.Join(s.cfg.Dir, "next")); !errors.Is(err, syscall.EIO) {
		t.Errorf("got %v, want the error of the sync", err)
	}
}

func TestABackupIsDroppedIfTheNodeBecomesUnfitMeanwhile(t *testing.T) {
	s, source := newSaver(t.TempDir())
	differs := errors.New("its state differs")
	var ready error
	source.fault = func(step string) error {
		if step == "ready" {
			return ready
		}
		ready = differs
		return nil
	}
	if err := s.saveIfDue(t.Context()); !errors.Is(err, differs) {
		t.Errorf("got %v, want %v", err, differs)
	}
	wantBackups(t, s.cfg.Dir)
}

func TestAnotherClustersBackupsDoNotStopThoseOfAClusterInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := directoryWith(t, series{"c2", "n1"}.name(entry{1, time.Now()}))
		s, source := newSaver(dir)
		runFor(t, s, time.Minute)
		source.empty = true
		runFor(t, s, time.Hour)
		wantBackups(t, dir, 1, 2)
	})
}

func TestWhatKeepsBackupsFromWorkingAsExpectedIsAProblem(t *testing.T) {
	for want, change := range map[string]func(s *Saver, source *fakeSource, old string){
		"is a URL":       func(s *Saver, _ *fakeSource, _ string) { s.cfg.URL = "s3://backups" },
		"has not joined": func(_ *Saver, source *fakeSource, _ string) { source.cluster = "" },
		"cannot delete": func(s *Saver, source *fakeSource, old string) {
			s.cfg.Keep = 1
			source.write = func(io.Writer) error {
				return errors.Join(os.Remove(old), os.MkdirAll(filepath.Join(old, "obstacle"), 0o700))
			}
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			old := own.name(entry{1, time.Now().Add(-time.Hour)})
			s, source := newSaver(directoryWith(t, old))
			change(s, source, filepath.Join(s.cfg.Dir, old))
			runFor(t, s, time.Minute)
			wantProblem(t, s, want)
		})
	}
}

func TestALinkDoesNotCountAsABackup(t *testing.T) {
	dir := t.TempDir()
	if err := os.Symlink("gone", filepath.Join(dir, own.name(entry{1, time.Now()}))); err != nil {
		t.Fatal(err)
	}
	wantBackups(t, dir)
}

func TestTheLastBackupBeforeARestoreIsNeverDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, source := newSaver(t.TempDir())
		meta := raftstore.ArchiveMeta{Cluster: own.cluster}
		source.write = func(w io.Writer) error {
			meta.Index++
			if meta.Index == 3 {
				meta.RestoredAt = 3
			}
			return raftstore.WriteArchive(w, meta, strings.NewReader(""))
		}
		runFor(t, s, 6*time.Hour+time.Second)
		wantBackups(t, s.cfg.Dir, 6, 7)
		if kept, _ := filepath.Glob(filepath.Join(s.cfg.Dir, "*.kept-*")); len(kept) != 1 || !strings.Contains(kept[0], "-000002-") {
			t.Errorf("kept %q, want only the second backup", kept)
		}
	})
}

// The fixture is an empty archive of c1 at index 1, encrypted without a label, as 0.6.0 does.
func TestAnUnlabeledBackupFromBeforeARestoreIsNeverDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, source := newSaver(t.TempDir())
		s.cfg.KeyFile = filepath.Join(t.TempDir(), "keys")
		key := base64.StdEncoding.AppendEncode(nil, bytes.Repeat([]byte("t"), 32))
		old, err := os.ReadFile("testdata/unlabeled.snap")
		first := filepath.Join(s.cfg.Dir, own.name(entry{number: 1, at: time.Now()}))
		if err := errors.Join(err, os.WriteFile(s.cfg.KeyFile, key, 0o600), os.WriteFile(first, old, 0o600)); err != nil {
			t.Fatal(err)
		}
		source.write = func(w io.Writer) error {
			return raftstore.WriteArchive(w, raftstore.ArchiveMeta{Cluster: own.cluster, Index: 3, RestoredAt: 2}, strings.NewReader(""))
		}
		runFor(t, s, 3*time.Hour+time.Second)
		if kept, _ := filepath.Glob(first + ".kept-*"); len(kept) != 1 {
			t.Errorf("kept %q, want the first backup", kept)
		}
	})
}
