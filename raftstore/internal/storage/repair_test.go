package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"testing/fstest"
	"testing/synctest"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// wantCopies starts a node on each copy in a directory, and compares their contents.
func (n *node) wantCopies(dir string, want ...string) {
	n.t.Helper()
	copies, err := SetAsideCopies(dir)
	if err != nil || len(copies) != len(want) {
		n.t.Fatalf("got the copies %v, %v, want %d", copies, err, len(want))
	}
	for i, path := range copies {
		old := &node{t: n.t, path: func() string { return path }, kind: n.kind, keys: n.keys}
		old.wantAfterRestart(path, want[i])
		old.stop()
	}
}

func TestEachRepairKeepsTheDataInACopyOfItsOwn(t *testing.T) {
	for _, kind := range []LogKind{WAL, Bolt} {
		n := newMember(t, kind, "a", 1024)
		var want []string
		for i := range 11 {
			assert.NoError(t, errors.Join(n.snapshot(1, 1, "n1"), n.append(1, 2, 2, 10+i)))
			want = append(want, n.contents())
			n.stop()
			assert.NoError(t, errors.Join(SetAsideData(n.path(), "n1"), SetAsideData(n.path(), "n1"))) // the second has nothing to keep
			n.found()
		}
		n.wantCopies(n.path(), want...)
	}
}

func TestARepairThatIsInterruptedAnywhereLosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrashingNode(t, WAL, 0, 1024)
		c.found()
		assert.NoError(t, errors.Join(c.snapshot(1, 1, "n1"), c.Log.DeleteRange(1, 1), c.append(1, 2, 2, 10)))
		want := c.contents()
		c.stop()
		var synced []fstest.MapFS
		c.watch = func(string) { synced = append(synced, c.outcomes()[0]) }
		assert.NoError(t, SetAsideData(c.path(), "n1"))
		c.watch = nil
		prepared := func(files fstest.MapFS) bool { return files["n1/"+partialCopy+"/node.json"] != nil }
		i := slices.IndexFunc(synced, prepared)
		if i < 0 {
			t.Fatal("the partial copy of node.json is never synced, want it synced before data moves")
		}
		if synced[i]["n1/votes.db"] == nil {
			t.Error("votes.db has moved before the partial copy is safe from a power failure, want it still in place")
		}
		if c.outcomes()[0]["n1/set-aside-1/votes.db"] == nil {
			t.Error("after a power failure, the copy is not where the repair has said")
		}
		for i, files := range append(synced, c.outcomes()[0]) {
			dir := fastDir(t)
			assert.NoError(t, os.CopyFS(dir, files))
			n := &node{t: t, path: func() string { return filepath.Join(dir, "n1") }, kind: WAL, keys: c.keys}
			if tool, err := OpenOffline(n.path(), "", quiet); err == nil {
				if tool.Files.missing && hasData(n.path()) {
					t.Errorf("sync %d: a tool gets a part of the data", i)
				}
				tool.Close()
			}
			n.wantAfterRestart(fmt.Sprint("sync ", i), want, fmt.Sprintf(`cluster "c", status %d, vote 0 0 `, StatusDataLost))
			untouched := n.contents() == want
			n.stop()
			if untouched {
				assert.NoError(t, SetAsideData(n.path(), "n1"))
			}
			n.wantCopies(n.path(), want)
		}
	})
}

func TestARepairAsRootLeavesEverythingToTheNodesUser(t *testing.T) {
	owner := cmp.Or(os.Geteuid(), 65534) // only root can tell whether it works
	for _, owned := range []string{".", lockFile} {
		dir := fastDir(t)
		votes := filepath.Join(dir, votesFile)
		assert.NoError(t, errors.Join(os.WriteFile(votes, nil, 0o600), os.WriteFile(filepath.Join(dir, lockFile), nil, 0o600)))
		assert.NoError(t, errors.Join(os.Chown(votes, owner, -1), os.Chown(filepath.Join(dir, owned), owner, -1), SetAsideData(dir, "n1")))
		assert.NoError(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
			if err == nil && path != dir && info.Sys().(*syscall.Stat_t).Uid != uint32(owner) {
				t.Errorf("%s does not belong to the owner of %q", path, owned)
			}
			return err
		}))
	}
}

func TestARepairRefusesAPathThatMissesTheDataDirectory(t *testing.T) {
	dir := filepath.Join(fastDir(t), "data")
	n := &node{t: t, path: func() string { return dir }, kind: Bolt, keys: keyring(t, "")}
	n.found()
	want := n.contents()
	n.stop()
	assert.NoError(t, SetAsideData(dir, "n1"))
	n.found()
	n.stop()
	config := t.TempDir()
	assert.NoError(t, os.WriteFile(config+"/node.conf", nil, 0o600))
	for _, slip := range []string{config, filepath.Dir(dir), dir + "/snapshots", dir + "/set-aside-1/."} {
		if err := SetAsideData(slip, "n1"); err == nil || hasEntry(slip, lockFile) {
			t.Errorf("%s: got %v, want a refusal that leaves no file", slip, err)
		}
	}
	n.wantCopies(dir, want)
	assert.NoError(t, errors.Join(os.Remove(dir+"/node.json"), os.Remove(dir+"/votes.db"),
		SetAsideData(dir, "n1"), SetAsideData(t.TempDir(), "n1")))
}

func TestARepeatedRepairOverwritesNothing(t *testing.T) {
	t.Chdir(t.TempDir())
	repair := func(want map[string]string) {
		t.Helper()
		assert.NoError(t, errors.Join(os.WriteFile(votesFile, []byte("votes"), 0o600), SetAsideData(".", "n1")))
		for path, want := range want {
			if got, err := os.ReadFile(path); string(got) != want {
				t.Errorf("%s has %q, %v, want %q", path, got, err, want)
			}
		}
	}
	assert.NoError(t, os.CopyFS(".", fstest.MapFS{partialCopy + "/votes.db": {Data: []byte("first")}, "log.db.mark": {Data: []byte("mark")}}))
	assert.NoError(t, os.WriteFile(partialCopy+"/node.json", []byte("old"), 0o600))
	if copies, _ := SetAsideCopies("."); len(copies) > 0 {
		t.Errorf("%v is offered as a copy, although it has only a part of the data", copies)
	}
	repair(map[string]string{
		"set-aside-1/node.json": "old", "set-aside-1/votes.db": "first",
		"set-aside-1/votes.db.later": "votes", "set-aside-1/log.db.mark": "mark",
	})

	assert.NoError(t, errors.Join(os.Mkdir(partialCopy, 0o700), os.Link(metaFile, partialCopy+"/node.json")))
	meta, err := os.ReadFile(metaFile)
	assert.NoError(t, err)
	repair(nil)
	assert.NoError(t, os.Truncate(metaFile, 0))
	repair(map[string]string{"set-aside-2/node.json": string(meta)})
}

func TestARepairAcceptsWhatANodeOrANewDiskMayHave(t *testing.T) {
	for _, files := range [][]string{
		{".snapshot"},
		{"lost+found/1", "files/1"},
		{copyPrefix + "1/" + metaFile},
		{"notes", snapshotsDir + "/1"},
		{"notes", lockFile},
		{".other/" + metaFile},
	} {
		// Its name alone does not make a directory a copy.
		dir := filepath.Join(t.TempDir(), copyPrefix+"disk")
		for _, name := range files {
			path := filepath.Join(dir, name)
			assert.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
			assert.NoError(t, os.WriteFile(path, nil, 0o600))
		}
		assert.ErrorIs(t, fmt.Sprint("a directory with ", files), checkRepairPath(dir), nil)
	}
}
