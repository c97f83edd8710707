package raftstore_test

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func removeMatches(pattern string) func(dir string) error {
	return func(dir string) error {
		paths, err := filepath.Glob(filepath.Join(dir, pattern))
		for _, path := range paths {
			err = errors.Join(err, os.RemoveAll(path))
		}
		return err
	}
}

func TestANodeAcknowledgesNothingOnceItsFilesAreGone(t *testing.T) {
	move := func(dir string) error { return os.Rename(dir, dir+".old") }
	for name, c := range map[string]struct {
		slip  func(dir string) error
		store raftstore.LogStore
		after time.Duration
	}{
		"emptied":       {slip: removeMatches("*")},
		"removed":       {slip: os.RemoveAll},
		"moved":         {slip: move},
		"replaced":      {slip: func(dir string) error { return errors.Join(move(dir), os.CopyFS(dir, os.DirFS(dir+".old"))) }},
		"segment":       {slip: removeMatches("wal/*.wal")},
		"log.db":        {slip: removeMatches("log.db"), store: raftstore.Bolt},
		"list of files": {slip: removeMatches("wal/*.db"), after: 50 * time.Millisecond},
		"votes":         {slip: removeMatches("votes.db"), after: 50 * time.Millisecond},
		"node.json":     {slip: removeMatches("node.json"), after: 50 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				n := virtualCluster(t, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.LogStore = c.store }}).Leader()
				n.Propose([]byte("before"))
				assert.NoError(t, c.slip(n.Dir))
				time.Sleep(c.after)
				if _, err := n.Store().Propose(t.Context(), []byte("after")); err == nil {
					t.Error("a command was acknowledged")
				}
				assert.ErrorIs(t, "the node", n.Store().Err(), raftstore.ErrDataDirGone)
			})
		})
	}
}

func TestAnIdleNodeStopsWithoutItsFilesAndRejoins(t *testing.T) {
	atSite(t, storetest.Options{}, func(s *site) {
		assert.NoError(s.t, removeMatches("*")(s.n1.Dir))
		time.Sleep(1100 * time.Millisecond)
		assert.ErrorIs(s.t, "the node", s.n1.Store().Err(), raftstore.ErrDataDirGone)
		s.n1.Crash()
		s.n1.Start()
		wantCommands(s.t, s.cluster, s.n1, "before")
	})
}

func TestANodeStopsIfACopyIsWrittenOverItsFiles(t *testing.T) {
	atSite(t, storetest.Options{}, func(s *site) {
		path := filepath.Join(s.n1.Dir, "restore-served.tmp")
		old, err := os.ReadFile(path)
		time.Sleep(2500 * time.Millisecond)
		assert.NoError(s.t, errors.Join(err, os.WriteFile(path, old, 0o600)))
		time.Sleep(time.Second)
		assert.ErrorIs(s.t, "the node", s.n1.Store().Err(), raftstore.ErrDataDirGone)
	})
}

func TestADeletedSnapshotIsTakenAgain(t *testing.T) {
	atSite(t, storetest.Options{}, func(s *site) {
		assert.NoError(s.t, removeMatches("snapshots")(s.n1.Dir)) // while it is empty
		s.wantServing(s.n1)
		assert.NoError(s.t, s.n1.Store().SaveSnapshot(s.Ctx(), io.Discard))
		assert.NoError(s.t, removeMatches("snapshots")(s.n1.Dir))
		time.Sleep(2 * time.Second)
		s.n1.Crash()
		if info, err := raftstore.Inspect(s.n1.Dir, ""); info.SnapshotIndex == 0 {
			s.t.Errorf("got %+v, %v; want a snapshot", info, err)
		}
	})
}
