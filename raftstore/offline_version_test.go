package raftstore_test

import (
	"bytes"
	"errors"
	"io"
	"reflect"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

type versionedList struct {
	list
	version uint32
}

func (l *versionedList) CommandVersion() uint32 { return l.version }

// An older machine would drop the fields that it does not know.
func TestOfflineToolsRefuseTheDataOfANewerRelease(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c := newCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.Version = 2 }})
	c.Leader().Propose([]byte("a"))
	c.Same()
	for _, n := range c.Nodes {
		n.Crash()
	}
	// A node may die before it records the version. Then only its log has it (n2), or only its snapshot (n3).
	must(raftstore.RecoverPeers(c.Nodes[2].Dir, "", &list{}, peersOf(c.Nodes)))
	for _, n := range c.Nodes[1:] {
		must(raftstore.RecordVersion(n.Dir, 1))
	}
	for i, n := range c.Nodes {
		before, err := raftstore.Inspect(n.Dir, "")
		must(err)
		var archive bytes.Buffer
		err = raftstore.ExportSnapshot(n.Dir, "", "", &versionedList{version: 1}, &archive)
		if !errors.Is(err, raftstore.ErrTooOld) || archive.Len() > 0 {
			t.Errorf("export of %s: %d bytes and %v, want none and ErrTooOld", n.ID, archive.Len(), err)
		}
		alone := peersOf(c.Nodes[i : i+1])
		if err := raftstore.RecoverPeers(n.Dir, "", &versionedList{version: 1}, alone); !errors.Is(err, raftstore.ErrTooOld) {
			t.Errorf("recovery of %s: %v, want ErrTooOld", n.ID, err)
		}
		if after, err := raftstore.Inspect(n.Dir, ""); err != nil || !reflect.DeepEqual(after, before) {
			t.Errorf("after the refusal: %+v, %v; want %+v", after, err, before)
		}
		must(raftstore.ExportSnapshot(n.Dir, "", "", &versionedList{version: 3}, io.Discard))
		must(raftstore.RecoverPeers(n.Dir, "", &versionedList{version: 2}, alone))
	}
}
