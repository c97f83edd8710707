package operator_test

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/operator"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestTheCommandsShowTheIndexesOfWatchersAfterAMove(t *testing.T) {
	s := newService(t, storetest.Options{Nodes: 1})
	n, old := s.Leader(), storetest.Replicate(t, add, storetest.Options{Nodes: 1}).Leader()
	early := n.Store().AppliedIndex()
	var archive bytes.Buffer
	if err := errors.Join(old.Store().SaveSnapshot(s.Ctx(), &archive), n.Store().RestoreSnapshot(s.Ctx(), &archive)); err != nil {
		t.Fatal(err)
	}
	s.add(20)
	s.add(300)
	index, err := n.Inside().ReadWithIndex(s.Ctx(), func(*int) {})
	if err != nil {
		t.Fatal(err)
	}
	s.online(0, fmt.Sprint(index), "status", "-json")
	s.add(4000)
	n.Crash()
	cli := operator.NewCLI("sum cluster", raftstore.Config{}, add)
	run(t, cli, 0, fmt.Sprintf(`"index":%d,`, early), "log", "-data-dir", n.Dir)
	files, err := storage.OpenOffline(n.Dir, "", nil)
	if err != nil {
		t.Fatal(err)
	}
	unskipped := index - files.Offsets().Offset().Add
	files.Close()
	for _, name := range []string{fmt.Sprint(index), fmt.Sprint(unskipped)} {
		run(t, cli, 0, fmt.Sprintf(`"index":%d,`, index), "log", "-data-dir", n.Dir, "-index", name)
		if state := run(t, cli, 0, "", "state", "-data-dir", n.Dir, "-before", name); state != "20\n" {
			t.Errorf("the state before %s is %q, want 20", name, state)
		}
	}
}

func TestTheStateBeforeAnEntryIgnoresALaterRestore(t *testing.T) {
	s := newService(t, storetest.Options{Nodes: 1})
	n := s.Leader()
	var archive bytes.Buffer
	assert.NoError(t, n.Store().SaveSnapshot(s.Ctx(), &archive))
	s.add(20)
	s.add(300)
	index := assert.Must(n.Inside().ReadWithIndex(s.Ctx(), func(*int) {}))
	assert.NoError(t, n.Store().RestoreSnapshot(s.Ctx(), &archive))
	n.Crash()
	cli := operator.NewCLI("sum cluster", raftstore.Config{}, add)
	assert.Equal(t, "the state", run(t, cli, 0, "", "state", "-data-dir", n.Dir, "-before", fmt.Sprint(index)), "21\n")
}
