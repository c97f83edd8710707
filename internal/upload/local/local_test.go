package local

import (
	"archive/tar"
	"archive/zip"
	"compress/gzip"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// tree creates files that contain their own names, and links for names of the form "link>target".
func tree(t *testing.T, names ...string) string {
	dir := t.TempDir()
	for _, name := range names {
		name, target, link := strings.Cut(name, ">")
		path := filepath.Join(dir, name)
		assert.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		if link {
			assert.NoError(t, os.Symlink(target, path))
		} else {
			assert.NoError(t, os.WriteFile(path, []byte(name), 0o600))
		}
	}
	return dir
}

func packed(t *testing.T, dir, list, entry string) *File {
	t.Helper()
	s := &Set{Dir: dir}
	t.Cleanup(s.Close)
	_, _, err := s.Rewrite(t.Context(), "", map[string]string{list: entry})
	assert.NoError(t, err)
	return s.Files[0]
}

func TestOnlyLocalFilesBecomeReferences(t *testing.T) {
	s := Set{Dir: tree(t, "my app.py", "lib/a.jar", "lib/b,c.jar", "classes/A.class", "x.txt", "conf/c", "env/e", "p1.py", "p2.py")}
	defer s.Close()
	given := map[string]string{
		"spark.jars": "lib, classes,local:/j.jar", "spark.files": "x.txt#y,conf,hdfs:///z", "spark.archives": "env/#e",
		"spark.submit.pyFiles": "p*.py,p1.py", "spark.mesos.uris": "/on/agents",
	}
	before := maps.Clone(given)
	resource, properties, err := s.Rewrite(t.Context(), "file://"+s.Dir+"/my%20app.py", given)
	assert.NoError(t, err)
	got := regexp.MustCompile(`upload://[0-9a-f]{64}/`).ReplaceAllString(fmt.Sprint(resource, " ", properties), "@")
	want := "@my%20app.py map[spark.archives:@env.tar.gz#e,@conf.tar.gz#conf spark.files:@x.txt#y,hdfs:///z " +
		"spark.jars:@a.jar,@b%2Cc.jar,@classes.jar,local:/j.jar spark.mesos.uris:/on/agents spark.submit.pyFiles:@p1.py,@p2.py]"
	if got != want || !maps.Equal(given, before) {
		t.Errorf("got  %s\nwant %s\nand the caller's map is %v", got, want, given)
	}
}

func TestAPackageAndItsParentAreImportedAlike(t *testing.T) {
	dir := tree(t, "src/pkg/__init__.py", "src/pkg/__pycache__/x.pyc", "src/pkg/l.py>../../shared.py", "shared.py")
	for _, entry := range []string{"src", "src/pkg/"} {
		f := packed(t, dir, "spark.submit.pyFiles", entry)
		archive, err := zip.NewReader(f.data, f.Size)
		assert.NoError(t, err)
		got := ""
		for _, m := range archive.File {
			got += fmt.Sprintf("%s:%d ", m.Name, m.UncompressedSize64)
		}
		if want := "pkg/:0 pkg/__init__.py:19 pkg/l.py:9 "; got != want {
			t.Errorf("%s: got %q, want %q", entry, got, want)
		}
	}
}

func TestAnArchiveKeepsProgramsAndTheLinksThatWorkOnAgents(t *testing.T) {
	dir := tree(t, "env/bin/run", "env/bin/python>/opt/python", "env/sbin>bin", "env/out>../shared", "shared", "current>env")
	assert.NoError(t, os.Chmod(dir+"/env/bin/run", 0o700))
	plain, err := gzip.NewReader(packed(t, dir, "spark.archives", "current").Reader())
	assert.NoError(t, err)
	archive, got := tar.NewReader(plain), ""
	for h, err := archive.Next(); err == nil; h, err = archive.Next() {
		got += fmt.Sprintf("%s:%o%s ", h.Name, h.Mode, h.Linkname)
	}
	if want := "bin/:755 bin/python:777/opt/python bin/run:755 out:644 sbin:777bin "; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPackingIsReproducibleAndLeavesNoFile(t *testing.T) {
	one, two, temp := tree(t, "d/a", "d/b/c"), tree(t, "d/b/c", "d/a", "d/.git/HEAD"), t.TempDir()
	t.Setenv("TMPDIR", temp)
	assert.NoError(t, os.Chmod(two+"/d/a", 0o664))
	assert.NoError(t, os.Chtimes(two+"/d/a", time.Time{}, time.Unix(1e9, 0)))
	for _, list := range listProperties {
		if a, b := packed(t, one, list, "d"), packed(t, two, list, "d"); a.SHA256 != b.SHA256 {
			t.Errorf("%s: two checkouts have the hashes %s and %s", list, a.SHA256, b.SHA256)
		}
	}
	if left, _ := os.ReadDir(temp); len(left) > 0 {
		t.Errorf("got the temporary files %v, want none", left)
	}
}

func TestWhatCannotBeUploadedIsRefused(t *testing.T) {
	dir := tree(t, "a/x.py", "b/x.py", "loop/self>.", "broken/l>nowhere")
	assert.NoError(t, syscall.Mkfifo(dir+"/a/pipe", 0o600))
	for _, c := range []struct{ resource, files, want string }{
		{"none.py", "", "write local:/PATH"},
		{"", "*.egg", "does not exist"},
		{"b", "", "name its main file"},
		{"a/pipe", "", "neither a regular file"},
		{"", "a", "neither a regular file"},
		{"", "loop", "form a loop"},
		{"", "broken", "repair this symbolic link to nowhere"},
		{"a/x.py", "b/x.py", "would both be x.py"},
	} {
		s := Set{Dir: dir}
		if _, _, err := s.Rewrite(t.Context(), c.resource, map[string]string{"spark.submit.pyFiles": c.files}); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
		s.Close()
	}
}

func TestAnExistingFileIsNotMistakenForAURI(t *testing.T) {
	s := Set{Dir: tree(t, "at-12:30.csv", "report#2.csv", "hdfs:/x")}
	defer s.Close()
	_, properties, err := s.Rewrite(t.Context(), "", map[string]string{"spark.files": "at-12:30.csv,at-12:30.csv#noon,report#2.csv,hdfs:///x"})
	assert.NoError(t, err)
	got := regexp.MustCompile(`upload://[0-9a-f]{64}/`).ReplaceAllString(properties["spark.files"], "@")
	if want := "@at-12:30.csv,@at-12:30.csv#noon,@report%232.csv,hdfs:///x"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestAChangeOfTheSizeOrOfTheTimeIsNoticed(t *testing.T) {
	for _, change := range []struct {
		size  int64
		later time.Duration
	}{{1, 0}, {0, time.Hour}} {
		f := packed(t, tree(t, "app.jar"), "spark.jars", "app.jar")
		assert.NoError(t, os.Truncate(f.Path, f.Size+change.size))
		assert.NoError(t, os.Chtimes(f.Path, time.Time{}, f.modified.Add(change.later)))
		if !f.Changed() {
			t.Errorf("the change %+v goes unnoticed", change)
		}
	}
}

func TestAFileURIMayNameLocalhostAndHaveABarePercentSign(t *testing.T) {
	dir := tree(t, "100%.txt")
	assert.Equal(t, "the path", packed(t, "", "spark.files", "file://localhost"+dir+"/100%.txt").Path, filepath.Join(dir, "100%.txt"))
}
