//go:build linux && !portable

package registry

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/bbolt"
	"go.uber.org/goleak"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/ha-dispatcher/ha-dispatcher/internal/test/diskfault.supervise"))
}

// clock is a clock controlled by tests.
type clock struct{ t time.Time }

func (c *clock) now() time.Time          { return c.t }
func (c *clock) advance(d time.Duration) { c.t = c.t.Add(d) }

func mustOpen(t *testing.T, cfg Config) *Registry {
	t.Helper()
	r, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	return r
}

func register(t *testing.T, r *Registry, app, exec string, dirs ...string) {
	t.Helper()
	if _, err := r.RegisterExecutor(app, exec, dirs, 64, "sort", -1); err != nil {
		t.Fatal(err)
	}
}

func TestRegistrationsSurviveRestart(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state", "registrations.db")
	dir := t.TempDir()
	r := mustOpen(t, Config{Path: path})
	register(t, r, "app", "1", dir, "/b")
	register(t, r, "app", "2", "/c")
	register(t, r, "gone", "1", dir+"/gone")
	if known, err := r.RegisterDriver("app", 1000); known || err != nil {
		t.Fatalf("RegisterDriver of a new driver = %t, %v, want false, nil", known, err)
	}
	if _, err := r.Remove("gone", true); err != nil {
		t.Fatal(err)
	}
	// Simulate a crash: copy the file without Close.
	copied := filepath.Join(t.TempDir(), "copy.db")
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(copied, raw, 0o600); err != nil {
		t.Fatal(err)
	}
	r = mustOpen(t, Config{Path: copied})
	e, ok := r.Executor("app", "1")
	if !ok || !slices.Equal(e.Location.Dirs, []string{dir, "/b"}) || e.Location.SubDirs != 64 || e.ShuffleManager != "sort" {
		t.Fatalf("restored executor = %+v, %t, want the directories %s and /b, 64 subdirectories and the manager sort", e, ok, dir)
	}
	if e.Location.IDs[0].Ino == 0 || e.Location.IDs[1].Ino != 0 {
		t.Errorf("directory identities = %+v, want an inode only for the first", e.Location.IDs)
	}
	if _, ok := r.Executor("gone", "1"); ok {
		t.Error("a removed application came back")
	}
	p := r.Pending()
	if len(p) != 1 {
		t.Fatalf("the pending removals: got %+v, want one", p)
	}
	assert.Equal(t, "the directory of the pending removal", p[0].Dir, dir+"/gone")
	if !r.Heartbeat("app") {
		t.Error("the driver is no longer known")
	}
	apps, executors := r.Counts()
	assert.Equal(t, "the number of applications", apps, 1)
	assert.Equal(t, "the number of executors", executors, 2)
}

func TestADirectoryThatWasReplacedDuringARestartIsNotTheExecutors(t *testing.T) {
	path, dir := filepath.Join(t.TempDir(), "registrations.db"), filepath.Join(t.TempDir(), "blocks")
	assert.NoError(t, os.Mkdir(dir, 0o700))
	r := mustOpen(t, Config{Path: path})
	register(t, r, "app", "1", dir)
	registered, _ := r.Executor("app", "1")
	assert.NoError(t, errors.Join(r.Close(), os.Rename(dir, dir+".old"), os.Mkdir(dir, 0o700)))

	restored, _ := mustOpen(t, Config{Path: path}).Executor("app", "1")
	assert.Elements(t, "the identities of the directories", restored.Location.IDs, registered.Location.IDs)
}

func TestExpiryFollowsHeartbeats(t *testing.T) {
	c := &clock{time.Unix(1000, 0)}
	r := mustOpen(t, Config{Now: c.now, OrphanTimeout: time.Hour})
	register(t, r, "app", "1", "/a")
	register(t, r, "undriven", "1", "/u")
	r.RegisterDriver("app", 2000)
	steps := []struct {
		name    string
		do      func()
		expired bool
	}{
		{"just registered", func() {}, false},
		{"at the timeout", func() { c.advance(2 * time.Second) }, false},
		{"after it", func() { c.advance(time.Millisecond) }, true},
		{"another heartbeat", func() { r.Heartbeat("app") }, false},
		{"silent again", func() { c.advance(3 * time.Second) }, true},
		{"executors alone do not count", func() { e, _ := r.Executor("app", "1"); e.Touch(c.t) }, true},
		{"driver registered again with a longer timeout", func() { r.RegisterDriver("app", 10_000) }, false},
		{"silent for the old timeout", func() { c.advance(3 * time.Second) }, false},
	}
	for _, s := range steps {
		s.do()
		if got := slices.Contains(r.Expired(), "app"); got != s.expired {
			t.Fatalf("%s: expired = %t, want %t", s.name, got, s.expired)
		}
	}
	c.advance(1000 * time.Hour)
	if slices.Contains(r.Expired(), "undriven") {
		t.Error("an application without a registered driver expired")
	}
	assert.Equal(t, "whether a heartbeat for an unknown application is accepted", r.Heartbeat("nobody"), false)
	assert.Equal(t, "whether a heartbeat for an application without a driver is accepted", r.Heartbeat("undriven"), false)
}

func TestRestoredApplicationsGetTheOrphanTimeout(t *testing.T) {
	c := &clock{time.Unix(1000, 0)}
	path := filepath.Join(t.TempDir(), "r.db")
	cfg := Config{Path: path, Now: c.now, OrphanTimeout: time.Hour}
	r := mustOpen(t, cfg)
	for _, app := range []string{"silent", "active", "beating"} {
		register(t, r, app, "1", "/"+app)
		r.RegisterDriver(app, 2000)
	}
	r.Close()
	r = mustOpen(t, cfg)
	c.advance(50 * time.Minute)
	if got := r.Expired(); len(got) > 0 {
		t.Fatalf("expired %v before their heartbeats could reach the new process", got)
	}
	e, _ := r.Executor("active", "1")
	e.Touch(c.t)
	r.Heartbeat("beating")
	c.advance(11 * time.Minute)
	if got := r.Expired(); !slices.Equal(got, []string{"beating", "silent"}) {
		t.Fatalf("expired %v, want those without heartbeats", got)
	}
}

func TestAnApplicationThatCameBackIsNotRemoved(t *testing.T) {
	c := &clock{time.Unix(1000, 0)}
	r := mustOpen(t, Config{Now: c.now})
	register(t, r, "app", "1", "/a")
	r.RegisterDriver("app", 1000)
	c.advance(2 * time.Second)
	if got := r.Expired(); len(got) != 1 {
		t.Fatalf("Expired = %v, want one application", got)
	}
	r.Heartbeat("app")
	if removed, err := r.RemoveExpired("app"); removed != nil || err != nil {
		t.Fatalf("RemoveExpired = %v, %v, want nothing removed", removed, err)
	}
}

func TestADirectoryBelongsToOneApplication(t *testing.T) {
	r := mustOpen(t, Config{})
	register(t, r, "old", "1", "/d/blockmgr-1", "/d/outer")
	register(t, r, "old", "2", "/d/blockmgr-1")
	register(t, r, "other", "1", "/d/blockmgr-11")
	if _, err := r.RegisterExecutor("new", "1", []string{"/mine", "/d/blockmgr-1"}, 64, "sort", -1); !errors.Is(err, ErrInvalid) {
		t.Errorf("registering another application's directory = %v, want ErrInvalid", err)
	}
	removed, err := r.Remove("old", true)
	if err != nil || len(removed) != 2 {
		t.Fatalf("Remove = %v, %v, want 2 executors", removed, err)
	}
	p := r.Pending()
	if len(p) != 2 || p[0].Dir != "/d/blockmgr-1" || p[0].App != "old" {
		t.Fatalf("pending removals = %+v, want 2, starting with /d/blockmgr-1 of the application old", p)
	}
	register(t, r, "late", "1", "/d/blockmgr-1")
	assert.Equal(t, "whether the directory that was registered again is claimed", r.Claimed(p[0]), true)
	assert.Equal(t, "whether the other directory is claimed", r.Claimed(p[1]), false)
	for _, m := range p {
		if err := r.Done(m); err != nil {
			t.Fatal(err)
		}
	}
	_, err = r.Remove("late", false)
	assert.ErrorIs(t, "a removal without cleanup", err, nil)
	if len(r.Pending()) != 0 {
		t.Fatalf("the pending removals after one without cleanup: got %v, want none", r.Pending())
	}
}

func TestInvalidRegistrationsAreRefused(t *testing.T) {
	r := mustOpen(t, Config{MaxBytes: 4 * executorOverhead})
	tests := []struct {
		name string
		do   func() error
		want error
	}{
		{"no application id", func() error { _, err := r.RegisterExecutor("", "1", []string{"/a"}, 64, "", -1); return err }, ErrInvalid},
		{"endless executor id", func() error {
			_, err := r.RegisterExecutor("a", strings.Repeat("x", 1000), []string{"/a"}, 64, "", -1)
			return err
		}, ErrInvalid},
		{"id with a zero byte", func() error { _, err := r.RegisterExecutor("a\x00b", "1", []string{"/a"}, 64, "", -1); return err }, ErrInvalid},
		{"unusable dir", func() error { _, err := r.RegisterExecutor("a", "1", []string{"a"}, 64, "", -1); return err }, ErrInvalid},
		{"timeout of zero", func() error { _, err := r.RegisterDriver("a", 0); return err }, ErrInvalid},
		{"timeout that overflows", func() error { _, err := r.RegisterDriver("a", 1<<62); return err }, nil},
		{"more than the limit", func() error {
			for i := range 10 {
				if _, err := r.RegisterExecutor("a", fmt.Sprint(i), []string{"/a"}, 64, "", -1); err != nil {
					return err
				}
			}
			return nil
		}, ErrFull},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if err := tt.do(); !errors.Is(err, tt.want) {
				t.Fatalf("got %v, want %v", err, tt.want)
			}
		})
	}
	if len(r.Expired()) > 0 {
		t.Error("a huge timeout wrapped around")
	}
	_, err := r.Remove("a", false)
	assert.ErrorIs(t, "removing the application", err, nil)
	assert.Equal(t, "the bytes counted after removing all", r.bytes, 0)
	assert.Equal(t, "the executors counted after removing all", r.executorCount, 0)
}

func TestEqualRegistrationKeepsItsPointer(t *testing.T) {
	r := mustOpen(t, Config{})
	register(t, r, "a", "1", "/a")
	first, _ := r.Executor("a", "1")
	register(t, r, "a", "1", "/a")
	if again, _ := r.Executor("a", "1"); again != first {
		t.Error("caches lose their key although nothing changed")
	}
	old, err := r.RegisterExecutor("a", "1", []string{"/b"}, 64, "sort", -1)
	if err != nil || old != first {
		t.Errorf("replaced registration = %v, %v, want the first one, %v", old, err, first)
	}
}

func TestDatabaseFaultsAreRecoveredFromOrReported(t *testing.T) {
	t.Run("damaged: set aside", func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "r.db")
		os.WriteFile(path, []byte(strings.Repeat("garbage ", 4096)), 0o600)
		r := mustOpen(t, Config{Path: path})
		if _, err := os.Stat(r.SetAside()); err != nil {
			t.Fatalf("set aside as %q: %v", r.SetAside(), err)
		}
		register(t, r, "a", "1", "/a")
	})
	t.Run("another version: refused and kept", func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "r.db")
		mustOpen(t, Config{Path: path}).Close()
		db, err := bbolt.Open(path, 0o600, nil)
		if err != nil {
			t.Fatal(err)
		}
		db.Update(func(tx *bbolt.Tx) error { return tx.Bucket([]byte(bucketMeta)).Put(keyVersion, []byte("2")) })
		db.Close()
		if _, err := Open(Config{Path: path}); !errors.Is(err, ErrVersion) {
			t.Fatalf("Open of another format version = %v, want ErrVersion", err)
		}
	})
	t.Run("in use: refused", func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "r.db")
		mustOpen(t, Config{Path: path})
		if _, err := Open(Config{Path: path}); !errors.Is(err, ErrLocked) {
			t.Fatalf("Open of a database in use = %v, want ErrLocked", err)
		}
	})
	t.Run("closed under us: refused, nothing changed", func(t *testing.T) {
		r := mustOpen(t, Config{Path: filepath.Join(t.TempDir(), "r.db")})
		register(t, r, "a", "1", "/a")
		r.db.file.db.Close()
		if _, err := r.RegisterExecutor("a", "2", []string{"/a"}, 64, "", -1); !errors.Is(err, ErrStorage) {
			t.Fatalf("RegisterExecutor with a closed database = %v, want ErrStorage", err)
		}
		if _, ok := r.Executor("a", "2"); ok {
			t.Error("registered in memory only")
		}
	})
}

func TestRegistryIsSafeForConcurrentUse(t *testing.T) {
	r := mustOpen(t, Config{Path: filepath.Join(t.TempDir(), "r.db")})
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			app := fmt.Sprint("app", i%3)
			for j := range 10 {
				r.RegisterExecutor(app, fmt.Sprint(i, j), []string{"/d"}, 64, "", -1)
				r.RegisterDriver(app, 1000)
				r.Heartbeat(app)
				r.Expired()
				if j%5 == 4 {
					r.Remove(app, true)
				}
				for _, m := range r.Pending() {
					r.Done(m)
				}
			}
		})
	}
	wg.Wait()
	for i := range 3 {
		r.Remove(fmt.Sprint("app", i), false)
	}
	apps, executors := r.Counts()
	if apps+executors != 0 {
		t.Errorf("left after removing all: got %v applications and %v executors, want none", apps, executors)
	}
	assert.Equal(t, "the bytes counted after removing all", r.bytes, 0)
}

func TestADirectoryIsClaimedIfItContainsARegisteredOneOrLiesInOne(t *testing.T) {
	r := mustOpen(t, Config{})
	register(t, r, "live", "1", "/d/outer/inner")
	for dir, want := range map[string]bool{"/d/outer": true, "/d/outer/inner/deeper": true, "/d/outer/inner2": false} {
		assert.Equal(t, "whether "+dir+" is claimed", r.Claimed(Removal{App: "ended", Dir: dir}), want)
	}
}

func TestAnApplicationWithoutADriverIsOrphanedOnlyOnRequest(t *testing.T) {
	for unregistered, want := range map[bool][]string{false: nil, true: {"app"}} {
		c := &clock{time.Unix(1000, 0)}
		r := mustOpen(t, Config{Now: c.now, OrphanTimeout: time.Hour, OrphanUnregistered: unregistered})
		register(t, r, "app", "1", "/a")
		c.advance(2 * time.Hour)
		assert.Elements(t, "the expired applications", r.Expired(), want)
	}
}

func TestTheLimitOnMemoryAlsoAppliesToDrivers(t *testing.T) {
	r := mustOpen(t, Config{MaxBytes: executorOverhead})
	assert.Must(r.RegisterDriver("first", 1000))
	_, err := r.RegisterDriver("second", 1000)
	assert.ErrorIs(t, "a driver beyond the limit", err, ErrFull)
	assert.Equal(t, "a known driver may register again", assert.Must(r.RegisterDriver("first", 1000)), true)
	assert.Must(r.Remove("first", false))
	_, err = r.RegisterDriver("second", 1000)
	assert.ErrorIs(t, "a driver after a removal", err, nil)

	unlimited := mustOpen(t, Config{MaxBytes: -1})
	assert.Must(unlimited.RegisterDriver("app", 1000))
	register(t, unlimited, "app", "1", "/a")
}

func TestTheShuffleManagerIsPartOfARegistration(t *testing.T) {
	r := mustOpen(t, Config{})
	register(t, r, "app", "1", "/a")
	assert.Must(r.RegisterExecutor("app", "1", []string{"/a"}, 64, "other", -1))
	e, _ := r.Executor("app", "1")
	assert.Equal(t, "the manager", e.ShuffleManager, "other")
	_, err := r.RegisterExecutor("app", "1", []string{"/a"}, 64, strings.Repeat("x", maxManagerLen+1), -1)
	assert.ErrorIs(t, "an endless name", err, ErrInvalid)
}

func TestDamagedRecordsAreNotRestored(t *testing.T) {
	cfg := Config{Path: filepath.Join(t.TempDir(), "registrations.db")}
	r := mustOpen(t, cfg)
	assert.NoError(t, r.db.store(changes{
		{bucketDrivers, "no timeout"}: encode(driverRecord{}), {bucketSilences, "unknown"}: encode(time.Hour),
		{bucketExecutors, "no separator"}: encode(executorRecord{LocalDirs: []string{"/a"}, SubDirs: 1}),
	}))
	assert.NoError(t, r.Close())
	apps, _ := mustOpen(t, cfg).Counts()
	assert.Equal(t, "the applications", apps, 0)
}

func TestDoneKeepsALaterRemovalOfTheSamePath(t *testing.T) {
	cfg := Config{Path: filepath.Join(t.TempDir(), "r.db")}
	r := mustOpen(t, cfg)
	registerAndRemove := func(app string) []Removal {
		register(t, r, app, "1", "/d/blockmgr-1")
		assert.Must(r.Remove(app, true))
		return r.Pending()
	}
	first, second := registerAndRemove("first"), registerAndRemove("second")
	assert.NoError(t, r.Done(first[0]))
	if got := r.Pending(); !slices.Equal(got, second) {
		t.Errorf("pending removals = %+v, want %+v", got, second)
	}
	r.Close()
	if got := mustOpen(t, cfg).Pending(); !slices.Equal(got, second) {
		t.Errorf("pending removals after a restart = %+v, want %+v", got, second)
	}
}
