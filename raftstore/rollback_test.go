package raftstore_test

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestANodeOfAnOlderReleaseCannotJoin(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			if cfg.Version = 2; cfg.NodeID == "n4" {
				cfg.Version = 1
			}
		}})
		c.Leader()
		c.Until("the commands of version 2", func() bool { return c.Leader().Store().Status().MinVersion == 2 })
		old := c.Add()
		err := c.Leader().Store().Join(c.Ctx(), raftstore.Peer{ID: old.ID, Addr: old.Addr}, true)
		if !errors.Is(err, raftstore.ErrTooOld) {
			t.Errorf("join: %v", err)
		}
		if _, in := member(c.Leader(), old.ID); in {
			t.Error("it is a member")
		}
		// The first release ends connections that it doesn't know.
		first, err := c.Network.Node("n5").Listen("n5")
		if err != nil {
			t.Fatal(err)
		}
		defer first.Close()
		go func() {
			for {
				conn, err := first.Accept()
				if err != nil {
					return
				}
				conn.Read(make([]byte, 1024))
				conn.Close()
			}
		}()
		if err := c.Leader().Store().Join(c.Ctx(), raftstore.Peer{ID: "n5", Addr: "n5"}, true); !errors.Is(err, raftstore.ErrTooOld) {
			t.Errorf("join: %v", err)
		}
	})
}

// A node is rolled back that was away when the others began to use new commands.
func TestARolledBackNodeSaysThatItIsTooOld(t *testing.T) {
	for _, by := range []string{"log", "snapshot"} {
		t.Run(by, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				var version atomic.Uint32
				var full atomic.Pointer[string] // the node that stores no log
				version.Store(1)
				c := virtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
					cfg.Version = version.Load()
					disk := cfg.Hooks.Disk
					cfg.Hooks.Disk = func(op raftstore.DiskOp, write func() error) error {
						if id := full.Load(); id != nil && *id == cfg.NodeID && op.Kind != "stable" {
							return errors.New("the disk is full")
						}
						return disk(op, write)
					}
					if by == "snapshot" {
						cfg.SnapshotThreshold, cfg.TrailingLogs, cfg.SnapshotInterval = 20, 1, 20e6
					}
				}})
				c.Leader()
				c.Same()
				back := c.Others(c.Leader())[0]
				back.Crash()
				version.Store(2)
				for _, n := range c.Running() {
					n.Stop()
					n.Start()
				}
				// The others see it with the new release, but it can't store that they use new commands.
				full.Store(&back.ID)
				back.Start()
				c.Until("the commands of version 2", func() bool { return c.Leader().Store().Status().MinVersion == 2 })
				back.Crash()
				full.Store(nil)
				for i := range 100 {
					c.Leader().Propose(fmt.Append(nil, i))
				}
				version.Store(1)
				for range 2 { // the second time, it has what it can't read
					s, err := raftstore.Open(t.Context(), back.Config(), &list{})
					if err == nil {
						<-s.Failed()
						err = s.Err()
						s.Crash()
					}
					if !errors.Is(err, raftstore.ErrTooOld) {
						t.Error(err)
					}
				}
			})
		})
	}
}
