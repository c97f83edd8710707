package simdisk

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// sectors returns one sector for each letter.
func sectors(letters string) (data []byte) {
	for _, letter := range []byte(letters) {
		data = append(data, bytes.Repeat([]byte{letter}, sectorSize)...)
	}
	return data
}

// withFile returns a disk with the durable file x.wal, which has the sectors "aa".
func withFile(t *testing.T, seed uint64) (*Disk, *os.File) {
	t.Helper()
	d, err := New(t.TempDir(), Options{Seed: seed})
	assert.NoError(t, err)
	t.Cleanup(d.Close)
	assert.NoError(t, durable.WriteFile(filepath.Join(d.Dir(), "x.wal"), sectors("aa"), 0o600))
	return d, open(t, d)
}

func open(t *testing.T, d *Disk) *os.File {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(d.Dir(), "x.wal"), os.O_RDWR, 0)
	assert.NoError(t, err)
	t.Cleanup(func() { _ = f.Close() })
	return f
}

func write(f *os.File, sector int64, letters string) error {
	_, err := durable.WriteAt(f, sectors(letters), sector*sectorSize)
	return err
}

func TestAPowerFailureLosesAnyPartOfWhatWasNotSynced(t *testing.T) {
	for name, test := range map[string]struct {
		run  func(*Disk, *os.File) error
		want string
	}{
		"a write":            {func(_ *Disk, f *os.File) error { return write(f, 0, "bb") }, "aa ab ba bb"},
		"a synced write":     {func(_ *Disk, f *os.File) error { return errors.Join(write(f, 0, "bb"), durable.Sync(f)) }, "bb"},
		"a write and a kill": {func(d *Disk, f *os.File) error { return errors.Join(write(f, 0, "b"), d.Kill()) }, "aa ba"},
		"a removal":          {func(_ *Disk, f *os.File) error { return os.Remove(f.Name()) }, " aa"},
		"a synced removal":   {func(d *Disk, f *os.File) error { return errors.Join(os.Remove(f.Name()), durable.SyncDir(d.Dir())) }, ""},
		"a write to a renamed file": {func(_ *Disk, f *os.File) error {
			return errors.Join(os.Rename(f.Name(), f.Name()+"2"), write(f, 0, "bb"), durable.Sync(f))
		}, " bb"},
		"a sync after a failed one": {func(d *Disk, f *os.File) error {
			d.FailNextSync()
			if write(f, 0, "bb") != nil || durable.Sync(f) == nil {
				return errors.New("only the sync should fail")
			}
			return errors.Join(write(f, 1, "c"), durable.Sync(f))
		}, "ac"},
	} {
		outcomes := make(map[string]bool)
		for seed := range uint64(40) {
			d, f := withFile(t, seed)
			assert.NoError(t, errors.Join(test.run(d, f), d.PowerOff()))
			data, _ := os.ReadFile(filepath.Join(d.Dir(), "x.wal"))
			letters := ""
			for s := range slices.Chunk(data, sectorSize) {
				letters += string(s[:1])
			}
			outcomes[letters] = true
		}
		if got := strings.Join(slices.Sorted(maps.Keys(outcomes)), " "); got != test.want {
			t.Errorf("after %s, the file has %q, want %q", name, got, test.want)
		}
	}
}

func TestAKillEndsAHungSyncAndAllLaterWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, f := withFile(t, 0)
		d.UpdateCondition(func(c *Condition) { c.Hung = true })
		synced := make(chan error, 1)
		go func() { synced <- durable.Sync(f) }()
		time.Sleep(time.Hour)
		if len(synced) > 0 {
			t.Error("the sync did not hang")
		}
		assert.NoError(t, d.Kill())
		if <-synced == nil {
			t.Error("the sync of a dead process: got no error, want one")
		} else if write(f, 0, "b") == nil {
			t.Error("a write of a dead process: got no error, want one")
		}
	})
}

func TestDamageHitsALogButSparesItsLastWrite(t *testing.T) {
	for seed := range uint64(20) {
		d, f := withFile(t, seed)
		assert.NoError(t, errors.Join(write(f, 2, "bbbb"), durable.Sync(f)))
		d.UpdateCondition(func(c *Condition) { c.Full = true })
		if err := write(f, 6, "c"); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("a write to a full disk returned %v", err)
		}
		d.UpdateCondition(func(c *Condition) { c.Full = false })
		assert.NoError(t, durable.Sync(f))
		if seed%2 == 1 {
			assert.NoError(t, d.PowerOff())
			f = open(t, d)
			assert.NoError(t, errors.Join(write(f, 0, "aabbbb"), durable.Sync(f))) // as a node does when it starts
		}
		done, err := d.CorruptSector(func(string) bool { return true })
		data, readErr := io.ReadAll(f)
		assert.NoError(t, errors.Join(err, readErr))
		if bytes.HasPrefix(data, sectors("aa")) || !bytes.Contains(data, sectors("bbbb")) {
			t.Errorf("seed %d: got the damage %q, want one in the first write", seed, done)
		}
	}
}
