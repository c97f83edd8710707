package raftstore_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestARunningNodeThatFindsDamageStopsAndNamesTheFile(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{Nodes: 1})
		n := c.Leader()
		n.Propose([]byte("intact"))
		n.Stop()
		n.Start() // with an empty cache
		c.Applied()
		segments, _ := filepath.Glob(filepath.Join(n.Dir, "wal", "*.wal"))
		f, err := os.OpenFile(segments[0], os.O_RDWR, 0)
		assert.ErrorIs(t, "opening the log", err, nil)
		defer f.Close()
		start, readErr := io.ReadAll(io.LimitReader(f, 4096))
		_, err = f.WriteAt([]byte("broken"), int64(bytes.Index(start, []byte("intact"))))
		assert.ErrorIs(t, "damaging the log", errors.Join(readErr, err), nil)

		joiner := c.Add()
		n.Store().Join(c.Ctx(), raftstore.Peer{ID: joiner.ID, Addr: joiner.Addr}, false) // it may return before the log is read
		c.Until("the node to stop", func() bool { return n.Store().Err() != nil })
		if damaged, ok := errors.AsType[*raftstore.DamagedError](n.Store().Err()); !ok || damaged.Path != filepath.Dir(segments[0]) {
			t.Errorf("it has stopped with %v, want a DamagedError for its log", n.Store().Err())
		}
	})
}
