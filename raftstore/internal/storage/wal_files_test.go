package storage

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func newWALFiles(t *testing.T) *walFiles {
	w := newWALLog(t.TempDir(), walContents{}, new(Retrier))
	t.Cleanup(w.closeAfterFailedOpen)
	return &w.files
}

func createSegment(t *testing.T, files types.VFS, size uint64) (f types.WritableFile, path string) {
	t.Helper()
	dir := t.TempDir()
	f, err := files.Create(dir, "1-0.wal", size)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f, filepath.Join(dir, "1-0.wal")
}

func TestZerosAheadDoNotChangeASegment(t *testing.T) {
	const size = 4*zeroStep + 100
	for seed := range uint64(10) {
		var contents [2][]byte
		for i, files := range []types.VFS{walfs.New(), newWALFiles(t)} {
			f, path := createSegment(t, files, size)
			dice := rand.New(rand.NewPCG(seed, 0))
			for offset, last := 0, size*int(seed+1)/9; offset < last; { // the last one outgrows its space
				data := bytes.Repeat([]byte{byte(1 + dice.IntN(255))}, 1+dice.IntN(1<<dice.IntN(19)))
				n, err := f.WriteAt(data, int64(offset))
				if n != len(data) {
					t.Fatalf("the bytes written: got %v (error: %v), want %v", n, err, len(data))
				}
				assert.ErrorIs(t, "the write", err, nil)
				offset += len(data)
			}
			var err error
			if contents[i], err = os.ReadFile(path); err != nil {
				t.Fatal(err)
			}
		}
		if !bytes.Equal(contents[0], contents[1]) {
			t.Errorf("seed %d: the segment differs from the one that raft-wal's own files give", seed)
		}
	}
}

// countingDevice counts the writes that reach beyond all earlier ones.
type countingDevice struct {
	durable.Device
	end, extensions int64
}

func (d *countingDevice) Sync(*os.File) error { return nil }

func (d *countingDevice) WriteAt(f *os.File, p []byte, offset int64) (int, error) {
	if end := offset + int64(len(p)); end > d.end {
		d.end = end
		d.extensions++
	}
	return f.WriteAt(p, offset)
}

func TestMostAppendsOverwriteZeros(t *testing.T) {
	const size, each = 4 * zeroStep, 1024
	f, path := createSegment(t, newWALFiles(t), size)
	counted := &countingDevice{}
	defer durable.Mount(filepath.Dir(path), counted)()
	for offset := int64(0); offset < size; offset += each {
		if _, err := f.WriteAt(make([]byte, each), offset); err != nil {
			t.Fatal(err)
		}
	}
	if most := int64(2 * size / zeroStep); counted.extensions == 0 || counted.extensions > most {
		t.Errorf("%d writes reached new blocks, want at most %d", counted.extensions, most)
	}
}

func TestASegmentIsNotUsedUnlessItIsDurable(t *testing.T) {
	dir := t.TempDir()
	defer durable.Mount(filepath.Join(dir, "1-0.wal"), unsyncedDisk{})()
	if _, err := newWALFiles(t).Create(dir, "1-0.wal", 1024); !errors.Is(err, syscall.EIO) {
		t.Errorf("got %v, want the error of the sync", err)
	}
}
