package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

func TestARepairEmptiesOnlyTheNamedNodeOnceItHasStopped(t *testing.T) {
	n := newMember(t, WAL, "", 1024)
	want := n.contents()
	if err := SetAsideData(n.path(), "n1"); !errors.Is(err, errs.ErrLocked) {
		t.Errorf("while it runs: got %v, want ErrLocked", err)
	}
	n.stop()
	if err := SetAsideData(n.path(), "n2"); !errors.Is(err, errs.ErrWrongNode) {
		t.Errorf("with another id: got %v, want ErrWrongNode", err)
	}
	n.wantAfterRestart("after the refusals", want)

	assert.NoError(t, n.Dir.Update(func(m *NodeInfo) { m.Version, m.DataFormat = 9, 2 }))
	n.stop()
	assert.NoError(t, SetAsideData(n.path(), "n1"))
	d, err := OpenDir(n.path(), "n1", n.keys)
	assert.NoError(t, err)
	defer d.Close()
	if want := (NodeInfo{Format: latestFormat, NodeID: "n1", Cluster: "c", Version: 9, DataFormat: 2, LostData: true}); d.Info() != want {
		t.Errorf("the repair has left %+v, want %+v", d.Info(), want)
	}
}

func TestOnlyANodeWithoutDataGetsANewNodeFile(t *testing.T) {
	for _, name := range []string{format1Log, votesFile, "log.db", "wal/1.wal", "snapshots/1-1-1/state.bin"} {
		dir := fastDir(t)
		if _, err := OpenDir(dir, "", nil); !errors.Is(err, errs.ErrWrongNode) {
			t.Errorf("a tool in an empty directory: got %v, want ErrWrongNode", err)
		}
		assert.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		assert.NoError(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
		if _, err := OpenDir(dir, "n1", nil); !isDamage(err) {
			t.Errorf("with only %s: got %v, want a DamagedError", name, err)
		}
	}
}

func TestAStartTellsFromTheLogWhetherTheNodeIsAMember(t *testing.T) {
	for _, test := range []struct {
		founding, emptyLog bool
		want               Status
		term               uint64 // raft refuses to found a cluster with one
	}{{true, false, StatusMember, 1}, {true, true, StatusBootstrapping, 0}, {false, true, StatusDataLost, 1}} {
		n := newMember(t, WAL, "", 1024)
		assert.NoError(t, n.Dir.Update(func(m *NodeInfo) { m.LostData, m.Bootstrapping = test.founding, test.founding }))
		if test.emptyLog {
			assert.NoError(t, n.Log.DeleteRange(1, 1))
		}
		assert.NoError(t, n.restart())
		if n.Dir.Info().Status() != test.want || n.Files.Stable.rec.term != test.term {
			t.Errorf("the node has %s, want %+v", n.contents(), test)
		}
	}
}

// The operator may have created the data directory for everyone to read.
func TestOtherUsersCanReadNothingInADataDirectory(t *testing.T) {
	for _, kind := range []LogKind{WAL, Bolt} {
		n := newCrashingNode(t, kind, 0, 1024)
		n.found()
		assert.NoError(t, n.snapshot(1, 1, "n1"))
		assert.NoError(t, filepath.Walk(n.path(), func(path string, info fs.FileInfo, err error) error {
			if err == nil && info.Mode()&0o077 != 0 && filepath.Base(filepath.Dir(path)) != logPaths[WAL] { // raft-wal chooses its own modes
				t.Errorf("%s has the mode %v", path, info.Mode())
			}
			return err
		}))
	}
}

func TestJoiningEndsEveryReasonToStayOut(t *testing.T) {
	info := NodeInfo{LostData: true, Bootstrapping: true, LostTail: true, AdmittedAt: format.Position{Term: 1, Index: 9}}
	info.BecomeMember()
	if info != (NodeInfo{}) {
		t.Errorf("it has left %+v", info)
	}
}

func TestAFileIsGoneOnlyIfItsPathProvablyLeadsElsewhere(t *testing.T) {
	dir := t.TempDir()
	file, loop := filepath.Join(dir, "file"), filepath.Join(dir, "loop")
	assert.NoError(t, os.WriteFile(file, nil, 0o600))
	assert.NoError(t, os.Symlink(loop, loop))
	for path, want := range map[string]bool{file: false, loop: false, file + "/below": true, file + "-missing": true} {
		assert.Equal(t, "whether "+path+" is gone", (&neededFile{path: path}).isGone(), want)
	}
}

func TestOnlyTheFirstMissingFileIsReported(t *testing.T) {
	reports := 0
	p := presenceChecker{onGone: func(error) { reports++ }}
	for _, path := range []string{"first", "second"} {
		assert.ErrorIs(t, path, p.fail(path), errs.ErrDataDirGone)
	}
	assert.Equal(t, "the number of reports", reports, 1)
	assert.ErrorContains(t, p.check(nil), "first")
}

func TestAnUnreadableNodeInfoIsNoDamage(t *testing.T) {
	dir := t.TempDir()
	assert.NoError(t, os.Mkdir(filepath.Join(dir, metaFile), 0o700))
	_, err := OpenDir(dir, "n1", &Keyring{})
	assert.ErrorIs(t, "opening the directory", err, syscall.EISDIR)
}

func TestANodeInfoWithoutAFormatIsRefused(t *testing.T) {
	dir := t.TempDir()
	assert.NoError(t, os.WriteFile(filepath.Join(dir, metaFile), []byte(`{"node_id":"n1"}`), 0o600))
	_, err := OpenDir(dir, "n1", &Keyring{})
	assert.ErrorIs(t, "opening the directory", err, errs.ErrWrongVersion)
}

func TestAnExhaustedQuotaIsAFullDisk(t *testing.T) {
	assert.Equal(t, "whether the disk is full", isDiskFull(cannotUse("file", syscall.EDQUOT)), true)
}

func TestTheFilesOfARestoreAreDeletedWhateverTheDirectoryIsCalled(t *testing.T) {
	parent := fastDir(t)
	leftover := func(name string) string { return filepath.Join(parent, name, "restore-1.tmp") }
	for _, name := range []string{"node[1]", "node1"} {
		assert.NoError(t, os.Mkdir(filepath.Join(parent, name), 0o700))
		assert.NoError(t, os.WriteFile(leftover(name), nil, 0o600))
	}
	d, err := OpenDir(filepath.Join(parent, "node[1]"), "n1", nil)
	assert.NoError(t, err)
	defer d.Close()
	if _, err := os.Stat(leftover("node[1]")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the node's own file: got %v, want ErrNotExist", err)
	}
	if _, err := os.Stat(leftover("node1")); err != nil {
		t.Errorf("the file of another node: %v", err)
	}
}

func TestARepairRefusesTheDataOfAnotherNodeInALaterFormat(t *testing.T) {
	dir := t.TempDir()
	meta := fmt.Appendf(nil, `{"format":%d,"node_id":"n1"}`, latestFormat+1)
	assert.NoError(t, os.WriteFile(filepath.Join(dir, metaFile), meta, 0o600))
	assert.NoError(t, os.WriteFile(filepath.Join(dir, votesFile), []byte("votes"), 0o600))
	assert.ErrorIs(t, "the repair", SetAsideData(dir, "n2"), errs.ErrWrongNode)
	assert.Equal(t, "whether the data is still in place", hasData(dir), true)
}
