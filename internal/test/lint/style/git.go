package main

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// source is the path and content of a Go file.
type source struct{ path, text string }

// committedFiles returns the Go files of a commit.
func committedFiles(dir, commit string) ([]source, error) {
	archive, err := git(dir, "archive", commit, "*.go")
	if err != nil {
		return nil, fmt.Errorf("%w; clone the repository with its history", err)
	}
	var files []source
	entries := tar.NewReader(bytes.NewReader(archive))
	for {
		header, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return files, nil
		}
		if err != nil {
			return nil, err
		}
		text, err := io.ReadAll(entries)
		if err != nil {
			return nil, err
		}
		files = append(files, source{header.Name, string(text)})
	}
}

// workingFiles returns the Go files of the checkout, whether or not they are committed.
func workingFiles(dir string) ([]source, error) {
	paths, err := git(dir, "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--deduplicate", "*.go")
	if err != nil {
		return nil, err
	}
	var files []source
	for path := range strings.FieldsFuncSeq(string(paths), func(r rune) bool { return r == 0 }) {
		text, err := os.ReadFile(filepath.Join(dir, path))
		if errors.Is(err, fs.ErrNotExist) {
			continue // Git has not been told of the deletion yet
		}
		if err != nil {
			return nil, err
		}
		files = append(files, source{path, string(text)})
	}
	return files, nil
}

// git runs a Git command in dir and returns its standard output. The error includes its standard error.
func git(dir string, args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	cmd := exec.Command("git", args...)
	cmd.Dir = dir
	cmd.Stderr = &stderr
	output, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("git %s: %w: %s", args[0], err, bytes.TrimSpace(stderr.Bytes()))
	}
	return output, nil
}
