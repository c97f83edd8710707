package fetch

import (
	"errors"
	"io"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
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

func TestOnlyTheURLsOfUploadsAreRecognized(t *testing.T) {
	s := Source{Server: "http://n1", Token: "t"}
	assert.Equal(t, "a file", IsUpload(s.URI(File{Name: "a", SHA256: "hash"})), true)
	assert.Equal(t, "the bundle", IsUpload(s.Bundle()), true)
	for _, other := range []string{"http://h/v1/files/a.jar", "http://h/fetch?name=a.jar"} {
		assert.Equal(t, other, IsUpload(mesos.CommandInfo_URI{Value: other}), false)
	}
}

func TestATaskFetchesTheFirstWellFormedFileOfEachName(t *testing.T) {
	first, second := strings.Repeat("a", 64), strings.Repeat("b", 64)
	files := FromConf(sparkconf.View(map[string]string{
		"spark.files": "upload://short/x,upload://" + first + "/x", "spark.jars": "upload://" + second + "/x",
	}))
	assert.Elements(t, "the files", files, Files{{"x", first, true}})
}
