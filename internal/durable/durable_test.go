package durable

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestAFailedWriteLeavesOnlyTheOldFile(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "file")
	if err := WriteFile(path, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	err := Write(path, 0o600, func(f *os.File) error {
		_, err := f.WriteString("half")
		return errors.Join(err, syscall.ENOSPC)
	})
	if !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("Write = %v, want %v", err, syscall.ENOSPC)
	}
	if got, err := os.ReadFile(path); string(got) != "old" {
		t.Errorf("the file has %q (%v), want the old content", got, err)
	}
	if left, err := os.ReadDir(dir); len(left) != 1 {
		t.Errorf("the directory has %v (%v), want only the file", left, err)
	}
}

func TestMkdirAllCreatesParentsAndRefusesAFile(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	file := filepath.Join(dir, "file")
	if err := errors.Join(MkdirAll(dir, 0o700), MkdirAll(dir, 0o700), WriteFile(file, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if MkdirAll(file, 0o700) == nil {
		t.Error("a directory in the place of a file: got no error, want one")
	}
	if MkdirAll(filepath.Join(file, "below"), 0o700) == nil {
		t.Error("a directory below a file: got no error, want one")
	}
}
