package storage

import (
	"bytes"
	"errors"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/crypt"
)

// openWAL opens the storage of a node as Open does.
func openWAL(t *testing.T, path string) (s *LogFiles, end func()) {
	t.Helper()
	d, err := OpenDir(path, "n1", &crypt.Keyring{})
	if err != nil {
		t.Fatal(err)
	}
	if s, err = d.openChecked(WAL, slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	s.Log.checksums = func() bool { return true }
	return s, func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		d.Close()
	}
}

func TestTheLogAcceptsAppendsAfterACrashAtTheEndOfASegment(t *testing.T) {
	entry := func(index uint64, size int) *raft.Log {
		return &raft.Log{Index: index, Term: 1, Data: bytes.Repeat([]byte{byte(index)}, size)}
	}
	for name, torn := range map[string]bool{"complete": false, "torn": true} {
		t.Run(name, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			path := t.TempDir()
			dir, want := filepath.Join(path, logPaths[WAL]), []*raft.Log{entry(1, 10), entry(2, segmentSize)}
			s, end := openWAL(t, path)
			must(s.Log.StoreLog(want[0]))
			before, err := os.ReadFile(filepath.Join(dir, "wal-meta.db"))
			must(err)
			must(s.Log.StoreLog(want[1]))
			end()
			must(os.WriteFile(filepath.Join(dir, "wal-meta.db"), before, 0o600)) // it does not list the next segment yet
			if torn {
				segments, _ := filepath.Glob(filepath.Join(dir, "*.wal"))
				f, err := os.OpenFile(segments[0], os.O_WRONLY, 0)
				must(err)
				_, err = f.WriteAt(make([]byte, 512), 4096)
				must(errors.Join(err, f.Close()))
				want = want[:1]
			}

			for range 2 {
				s, end := openWAL(t, path)
				want = append(want, entry(uint64(len(want)+1), 10))
				must(s.Log.StoreLog(want[len(want)-1]))
				for _, w := range want {
					var got raft.Log
					if must(s.Log.GetLog(w.Index, &got)); !bytes.Equal(got.Data, w.Data) {
						t.Errorf("entry %d has changed", w.Index)
					}
				}
				end()
			}
		})
	}
}

func TestASegmentIsCreatedEvenIfItCannotBePreallocated(t *testing.T) {
	f, path := createSegment(t, newWALFiles(), math.MaxInt32+1) // raft-wal refuses this where a full disk would
	_, err := f.WriteAt([]byte("entry"), 0)
	if err = errors.Join(err, f.Sync()); err != nil {
		t.Fatal(err)
	}
	if got, _ := os.ReadFile(path); string(got) != "entry" {
		t.Errorf("the file has %q", got)
	}
	if _, err := newWALFiles().Create(filepath.Dir(path), filepath.Base(path), 100); !errors.Is(err, os.ErrExist) {
		t.Errorf("creating it again: %v", err)
	}
}
