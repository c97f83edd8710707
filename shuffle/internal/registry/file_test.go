//go:build linux && !portable

package registry

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestADamagedFileIsReadCompletelyOrSetAside(t *testing.T) {
	const executors = 40
	cfg, page := Config{Path: filepath.Join(t.TempDir(), "r.db")}, os.Getpagesize()
	r := mustOpen(t, cfg)
	for i := range executors {
		register(t, r, "app", fmt.Sprint(i), "/a")
	}
	r.Close()
	whole, err := os.ReadFile(cfg.Path)
	assert.NoError(t, err)
	for at := 0; at < len(whole); at += page {
		zeroed := bytes.Clone(whole)
		clear(zeroed[at:][:page])
		for name, data := range map[string][]byte{"zeroed": zeroed, "truncated": whole[:at+1]} {
			assert.NoError(t, os.WriteFile(cfg.Path, data, 0o600))
			r := mustOpen(t, cfg)
			if _, got := r.Counts(); got != executors && r.SetAside() == "" {
				t.Errorf("%s at %d: %d executors, want %d or the file set aside", name, at, got, executors)
			}
			register(t, r, "new", "1", "/b")
			r.Close()
		}
	}
}

func TestAFileThatIsDamagedWhileOpenIsWrittenAgain(t *testing.T) {
	for _, pages := range []int{0, 2} {
		cfg := Config{Path: filepath.Join(t.TempDir(), "r.db")}
		r := mustOpen(t, cfg)
		register(t, r, "app", "1", "/a")
		assert.NoError(t, os.Truncate(cfg.Path, int64(pages*os.Getpagesize())))
		register(t, r, "app", "2", "/b")
		r.Close()
		if _, got := mustOpen(t, cfg).Counts(); got != 2 {
			t.Errorf("truncated to %d pages: %d executors, want 2", pages, got)
		}
	}
}

func TestASystemErrorIsNotDamage(t *testing.T) {
	path := filepath.Join(t.TempDir(), "r.db")
	assert.NoError(t, os.Symlink(path, path))
	if _, err := Open(Config{Path: path}); !errors.Is(err, syscall.ELOOP) {
		t.Errorf("Open = %v, want ELOOP", err)
	}
}

func TestChangesThatCannotBeWrittenFailByDefault(t *testing.T) {
	c := &clock{time.Unix(1000, 0)}
	r := mustOpen(t, Config{Path: filepath.Join(t.TempDir(), "r.db"), Now: c.now})
	register(t, r, "gone", "1", "/a")
	r.Remove("gone", true)
	r.RegisterDriver("app", 1000)
	c.advance(time.Minute)
	assert.NoError(t, r.db.file.db.Close())
	errs := map[string]error{"Done": r.Done(r.Pending()[0])}
	_, errs["RegisterDriver"] = r.RegisterDriver("new", 1000)
	_, errs["RemoveExpired"] = r.RemoveExpired("app")
	_, errs["Remove"] = r.Remove("app", true)
	for method, err := range errs {
		if !errors.Is(err, ErrStorage) {
			t.Errorf("%s = %v, want ErrStorage", method, err)
		}
	}
	if !r.Known("app") || r.Known("new") || len(r.Pending()) != 1 {
		t.Errorf("app known: %t, new known: %t, pending: %v, want no change", r.Known("app"), r.Known("new"), r.Pending())
	}
}

func TestADamagedFileThatCannotBeRenamedIsEmptied(t *testing.T) {
	cfg := Config{Path: filepath.Join(t.TempDir(), strings.Repeat("r", 250))} // too long for a suffix
	assert.NoError(t, os.WriteFile(cfg.Path, []byte("garbage"), 0o600))
	r := mustOpen(t, cfg)
	register(t, r, "app", "1", "/a")
	if got := r.SetAside(); got != cfg.Path {
		t.Errorf("SetAside = %q, want %q", got, cfg.Path)
	}
}

func TestADirectoryInPlaceOfTheFileIsSetAside(t *testing.T) {
	register(t, mustOpen(t, Config{Path: t.TempDir()}), "app", "1", "/a")
}

func TestAFileThatIsDeletedWhileOpenIsWrittenAgain(t *testing.T) {
	cfg := Config{Path: filepath.Join(t.TempDir(), "data", "r.db")}
	r := mustOpen(t, cfg)
	register(t, r, "app", "1", "/a")
	assert.NoError(t, os.RemoveAll(filepath.Dir(cfg.Path)))
	register(t, r, "app", "2", "/b")
	r.Close()
	if _, got := mustOpen(t, cfg).Counts(); got != 2 {
		t.Errorf("%d executors, want 2", got)
	}
}

func TestOrphansExpireAlthoughEveryRunIsShort(t *testing.T) {
	c := &clock{time.Unix(1000, 0)}
	cfg := Config{Path: filepath.Join(t.TempDir(), "r.db"), Now: c.now, OrphanTimeout: 20 * time.Minute}
	r := mustOpen(t, cfg)
	r.RegisterDriver("app", 120_000)
	for range 23 {
		r.Close()
		r = mustOpen(t, cfg)
		c.advance(time.Minute)
	}
	if got := r.Expired(); len(got) != 1 {
		t.Errorf("expired %v after 23 runs of a minute, want app", got)
	}
}
