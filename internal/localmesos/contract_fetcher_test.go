package localmesos_test

import (
	"os"
	"path/filepath"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestArchivesFromTheCacheAreUnpackedButNotCopiedOnEachMesos(t *testing.T) {
	dir := t.TempDir()
	uri := func(name string, cache, extract bool) mesos.CommandInfo_URI {
		path := filepath.Join(dir, name+".zip")
		assert.NoError(t, os.WriteFile(path, zipOf(t, entry{name: name, content: "x", mode: 0o644}), 0o644))
		return mesos.CommandInfo_URI{Value: path, Cache: &cache, Extract: &extract}
	}
	uris := []mesos.CommandInfo_URI{uri("both", false, true), uri("unpacked", true, true), uri("copied", true, false)}
	onEachMesos(t, setting{}, func(t *testing.T, _ eachMesos, f *framework) {
		list := filepath.Join(t.TempDir(), "list")
		task := shell("t", "echo both* unpacked* copied* > "+list)
		task.Command.URIs = uris
		f.launch(task)
		f.until("t", mesos.TASK_STARTING, mesos.TASK_RUNNING, mesos.TASK_FINISHED)
		if got, err := os.ReadFile(list); string(got) != "both both.zip unpacked copied.zip\n" {
			t.Errorf("the sandbox has %s (%v)", got, err)
		}
	})
}

func TestAnArchiveWithANameThatIsNotASCIIFailsTheLaunchOnEachMesos(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data.zip")
	assert.NoError(t, os.WriteFile(path, zipOf(t, entry{name: "münchen.csv", content: "x", mode: 0o644}), 0o644))
	onEachMesos(t, setting{}, func(_ *testing.T, _ eachMesos, f *framework) {
		task := shell("t", "true")
		task.Command.URIs = []mesos.CommandInfo_URI{{Value: path}}
		f.launch(task)
		f.until("t", mesos.TASK_FAILED)
	})
}
