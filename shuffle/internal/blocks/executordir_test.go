//go:build linux && !portable

package blocks

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// An executor has left files beside those that it has registered. Its directory goes with them,
// and nothing else.
func TestRemoveExecutorDirDeletesOnlyTheExecutorsOwnDirectory(t *testing.T) {
	for _, c := range []struct {
		name, around string
		allowed      bool // only the directory around
		prepare      func(t *testing.T, own, dir string)
		gone         bool // all of it
		kept         bool // all of it
	}{
		{name: "its own directory", around: "spark-app-1-XYZ", gone: true},
		{name: "a user's directory", around: "data"},
		{name: "of another application", around: "spark-app-10-XYZ"},
		{name: "the allowed directory itself", around: "spark-app-1-XYZ", allowed: true},
		{name: "replaced", around: "spark-app-1-XYZ", kept: true, prepare: func(t *testing.T, _, dir string) {
			must(t, os.Rename(dir, dir+"-moved"), os.Mkdir(dir, 0o755), os.WriteFile(dir+"/other", nil, 0o600))
		}},
		{name: "of another user", around: "spark-app-1-XYZ", kept: os.Getuid() == 0, gone: os.Getuid() != 0, prepare: func(t *testing.T, own, _ string) {
			if os.Getuid() == 0 { // only root can give it away
				must(t, os.Chown(own, 1234, 1234))
			}
		}},
		{name: "deleted by half", around: "spark-app-1-XYZ", gone: true, prepare: func(t *testing.T, own, dir string) {
			must(t, os.RemoveAll(dir), os.RemoveAll(own+"/spark-1"), os.RemoveAll(own+"/link"))
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			top := t.TempDir()
			own := filepath.Join(top, c.around)
			dir, victim := filepath.Join(own, "blockmgr-1"), filepath.Join(top, "victim")
			must(t, os.MkdirAll(dir+"/0c", 0o755), os.MkdirAll(own+"/spark-1", 0o755), os.Mkdir(victim, 0o755), os.Symlink(victim, own+"/link"),
				os.MkdirAll(top+"/spark-app-1-ABC/blockmgr-2", 0o755), os.Mkdir(top+"/spark-app-1-2-A", 0o755)) // an executor that had not registered; another application
			must(t, os.Mkdir(top+"/spark-app-2-XYZ", 0o755))
			for _, file := range []string{top + "/spark-app-1-TXT", dir + "/0c/shuffle_0_0_0.data", own + "/spark-1/app.jar", victim + "/precious"} {
				must(t, os.WriteFile(file, nil, 0o600))
			}
			id := inspectDir(dir, nil).id
			if c.prepare != nil {
				c.prepare(t, own, dir)
			}
			var allowed []string
			if c.allowed {
				allowed = []string{own}
			}
			if known := ExecutorDir(dir, "app-1", allowed); known == "" {
				must(t, RemoveDir(dir, id, allowed))
			} else if err := RemoveExecutorDir(known, dir, id, allowed, true); errors.Is(err, ErrNotOurs) != c.kept || err != nil && !c.kept {
				t.Errorf("RemoveExecutorDir = %v, want ErrNotOurs: %t, otherwise nil", err, c.kept)
			}
			for path, want := range map[string]bool{
				top + "/spark-app-1-ABC/blockmgr-2": !c.gone || c.name == "deleted by half", top + "/spark-app-1-2-A": true,
				top + "/spark-app-2-XYZ": true, top + "/spark-app-1-TXT": true,
				own: !c.gone, own + "/spark-1/app.jar": !c.gone, dir: c.kept, victim + "/precious": true,
			} {
				if _, err := os.Lstat(path); (err == nil) != want {
					t.Errorf("%s is there: %t", path, err == nil)
				}
			}
		})
	}
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}
