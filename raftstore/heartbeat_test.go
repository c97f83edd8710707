package raftstore_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// A leader reads its term, and then writes an entry with it. If a heartbeat changed the term in between, the entry
// would look as if the next leader had written it.
func TestALeaderKeepsItsTermWhileItWrites(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var slow atomic.Pointer[string] // the node whose log hangs
		writes, goOn := make(chan struct{}), make(chan struct{})
		c := virtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			cfg.Profile, cfg.DiskDeadline = raftstore.LAN, storetest.Patience
			disk := cfg.Hooks.Disk
			cfg.Hooks.Disk = func(op raftstore.DiskOp, write func() error) error {
				if id := slow.Load(); id != nil && *id == cfg.NodeID && op.Kind == "append" {
					slow.Store(nil)
					close(writes)
					<-goOn
				}
				return disk(op, write)
			}
		}})
		old := c.Leader()
		c.Applied()
		term := old.Store().Status().Term
		slow.Store(&old.ID)
		lost := make(chan error, 1)
		go func() {
			_, err := old.Store().Propose(c.Ctx(), []byte("lost"))
			lost <- err
		}()
		<-writes
		for _, n := range c.Others(old) {
			c.Network.Shut(old.Addr, n.Addr)
		}
		c.NextLeader(old).Propose([]byte("kept"))
		for end := time.Now().Add(time.Second); time.Now().Before(end); time.Sleep(time.Millisecond) {
			if now := old.Store().Status().Term; now != term {
				t.Errorf("it began to write in term %d, and now it is %d", term, now)
				break
			}
		}
		close(goOn)
		c.Network.Heal()
		if err := <-lost; err == nil {
			t.Error("an entry of the old leader was acknowledged")
		}
		c.Same()
	})
}
