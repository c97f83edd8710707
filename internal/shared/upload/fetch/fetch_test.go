package fetch

import (
	"errors"
	"io"
	"slices"
	"syscall"
	"testing"
	"testing/iotest"
)

func TestExecutorsFetchTheSmallestResourcesUpToTheLimit(t *testing.T) {
	sizes := map[string]int64{"large": maxExecutorBytes - 1, "small": 2, "jar": 1}
	files := Files{{"model", "large", true}, {"a.jar", "jar", false}, {"app.conf", "small", true}}
	if got := files.ForExecutors(func(hash string) int64 { return sizes[hash] }); !slices.Equal(got, files[2:]) {
		t.Errorf("got %v, want only app.conf", got)
	}
}

func TestABundleFailsWithAnyOfItsFiles(t *testing.T) {
	for _, openErr := range []error{syscall.EIO, nil} {
		err := WriteBundle(io.Discard, Files{{Name: "file"}}, func(string) (io.ReadCloser, int64, error) {
			return io.NopCloser(iotest.ErrReader(syscall.EIO)), 0, openErr
		})
		if !errors.Is(err, syscall.EIO) {
			t.Errorf("got %v, want the file's error", err)
		}
	}
}
