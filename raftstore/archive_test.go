package raftstore

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// Damaged archives are refused with a typed error.
func FuzzArchive(f *testing.F) {
	var stream, good bytes.Buffer
	if err := format.WriteSnapshot(&stream, &format.Metadata{Cluster: "c", Version: 2}, writeState); err != nil {
		f.Fatal(err)
	}
	snapshot := &raft.SnapshotMeta{Index: 7, Term: 2, Size: int64(stream.Len())}
	if err := writeSnapshot(&good, ArchiveMeta{Machine: "m"}, snapshot, &stream); err != nil {
		f.Fatal(err)
	}
	f.Add(good.Bytes())
	f.Add(good.Bytes()[:20])
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, in []byte) {
		var state bytes.Buffer
		meta, err := readArchive(bytes.NewReader(in), &state, "m")
		if err == nil && (int64(state.Len()) != meta.Size) {
			t.Errorf("size %d, %d bytes read", meta.Size, state.Len())
		}
		if err != nil && !errors.Is(err, ErrBadSnapshot) && !errors.Is(err, ErrWrongVersion) {
			t.Errorf("untyped error %v", err)
		}
	})
}

// No byte of an encrypted archive can be changed or cut off.
func TestEncryptedArchivesCannotBeChanged(t *testing.T) {
	keys := archiveKeys(t)
	var whole bytes.Buffer
	w, err := keys.Writer(&whole)
	if err != nil {
		t.Fatal(err)
	}
	if err := writeArchive(w, ArchiveMeta{Size: 5}, writeState); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	read := func(b []byte) error {
		_, err := readEncryptedArchive(keys, bytes.NewReader(b), new(bytes.Buffer), "", nil)
		return err
	}
	if err := read(whole.Bytes()); err != nil {
		t.Fatal(err)
	}
	for i := range whole.Len() {
		bad := bytes.Clone(whole.Bytes())
		bad[i] ^= 1
		if read(bad) == nil {
			t.Errorf("byte %d changed", i)
		}
		if err := read(whole.Bytes()[:i]); !errors.Is(err, ErrBadSnapshot) && !errors.Is(err, ErrWrongVersion) {
			t.Errorf("%d of %d bytes: got %v, want it to be called a bad archive", i, whole.Len(), err)
		}
	}
	if _, err := ReadArchive(&whole, io.Discard, "", ""); !errors.As(err, new(*KeyError)) || errors.Is(err, ErrBadSnapshot) {
		t.Errorf("without the key: got %v, want only a KeyError", err)
	}
}

func archiveKeys(t *testing.T) *storage.Keyring {
	t.Helper()
	file := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(file, []byte(strings.Repeat("abcd", 10)+"abA=\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	keys, err := storage.ReadKeys(file)
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

func writeState(w io.Writer) error {
	_, err := io.WriteString(w, "state")
	return err
}

func TestNoByteOfAPlainArchiveCanBeChangedOrCutOff(t *testing.T) {
	var whole bytes.Buffer
	if err := writeArchive(&whole, ArchiveMeta{Index: 2, Size: 5}, writeState); err != nil {
		t.Fatal(err)
	}
	trailer := func(io.Reader) error {
		t.Error("the trailer of a damaged archive is used")
		return nil
	}
	for i := range whole.Len() {
		changed := bytes.Clone(whole.Bytes())
		changed[i] ^= 1
		want := ErrBadSnapshot
		if i <= len(archiveMagic) {
			want = ErrWrongVersion
		}
		if _, err := ReadArchiveWithTrailer(bytes.NewReader(changed), io.Discard, "", "", trailer); !errors.Is(err, want) {
			t.Errorf("with byte %d changed: got %v, want %v", i, err, want)
		}
		_, err := ReadArchiveWithTrailer(bytes.NewReader(whole.Bytes()[:i]), io.Discard, "", "", trailer)
		if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("%d of %d bytes: got %v, want an early end", i, whole.Len(), err)
		}
	}
}

func TestAnArchiveWithAnImpossibleDescriptionIsRefused(t *testing.T) {
	for _, meta := range []ArchiveMeta{{Size: -1}, {Cluster: strings.Repeat("c", maxArchiveMeta)}} {
		var b bytes.Buffer
		if err := writeArchive(&b, meta, func(io.Writer) error { return nil }); err != nil {
			t.Fatal(err)
		}
		if _, err := ReadArchive(&b, io.Discard, "", ""); !errors.Is(err, ErrBadSnapshot) {
			t.Errorf("size %d, and an id of %d bytes: got %v, want ErrBadSnapshot", meta.Size, len(meta.Cluster), err)
		}
	}
}

func TestAStateThatIsDamagedOrOfAnotherSizeIsNotArchived(t *testing.T) {
	if WriteArchive(io.Discard, ArchiveMeta{Size: 4}, strings.NewReader("state")) == nil {
		t.Error("five bytes were archived as four")
	}
	var b strings.Builder
	if err := format.WriteSnapshot(&b, &format.Metadata{Cluster: "c"}, writeState); err != nil {
		t.Fatal(err)
	}
	for stream, size := range map[string]int{b.String(): b.Len() + 1, strings.Replace(b.String(), "state", "stale", 1): b.Len()} {
		if writeSnapshot(io.Discard, ArchiveMeta{}, &raft.SnapshotMeta{Size: int64(size)}, strings.NewReader(stream)) == nil {
			t.Errorf("the snapshot %q was archived with the size %d", stream, size)
		}
	}
}

// The checksum covers only what was read.
func TestReadingAnArchiveFailsIfItsStateCannotBeCopied(t *testing.T) {
	var archive bytes.Buffer
	if err := writeArchive(&archive, ArchiveMeta{Size: 5}, writeState); err != nil {
		t.Fatal(err)
	}
	r, full := io.Pipe()
	r.CloseWithError(syscall.ENOSPC)
	if _, err := ReadArchive(&archive, full, "", ""); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("got the error %v, want that of the disk", err)
	}
}

func TestAnArchiveOfALaterDataFormatIsRefused(t *testing.T) {
	var archive bytes.Buffer
	assert.NoError(t, writeArchive(&archive, ArchiveMeta{Size: 5}, writeState))
	archive.Bytes()[len(archiveMagic)] = byte(format.DataFormat2 + 1)
	_, err := readArchive(&archive, io.Discard, "")
	assert.ErrorIs(t, "reading it", err, ErrWrongVersion)
}
