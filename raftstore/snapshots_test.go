package raftstore_test

import (
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/clustertest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestALogOfFewLargeEntriesIsCompactedOnceTheDiskWorks(t *testing.T) {
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := clustertest.VirtualCluster(t, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.SnapshotInterval = time.Second }})
		n := c.Leader()
		n.Propose([]byte("large"))
		n.Disk.Fail(syscall.ENOSPC)
		n.Store().CountAsApplied(1 << 30)
		time.Sleep(3 * time.Second)
		n.Disk.Heal()
		time.Sleep(3 * time.Second)
		n.Stop()
		if info, err := raftstore.Inspect(n.Dir, ""); info.SnapshotIndex == 0 || info.FirstIndex == 1 {
			t.Errorf("got %+v, %v; want a snapshot in place of the log", info, err)
		}
	})
}
