package raftstore_test

import (
	"context"
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// Until the other founders have their votes, the first node is a majority of one.
func TestANewClusterAcknowledgesNothingThatOnlyTheFounderHas(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		ready := make(chan struct{})
		c := virtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			disk := cfg.Hooks.Disk
			cfg.DiskDeadline = storetest.Patience
			cfg.Hooks.Disk = func(op raftstore.DiskOp, write func() error) error {
				if cfg.NodeID != "n1" && op.Kind == "append" {
					<-ready
				}
				return disk(op, write)
			}
		}})
		founder := c.Nodes[0]
		c.Until("the founder to lead", founder.Store().IsLeader)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := founder.Store().Propose(ctx, []byte("x")); err == nil {
			t.Error("a command that only one of three nodes has was acknowledged")
		}
		close(ready)
		founder.Propose([]byte("y"))
		founder.Crash()
		c.Leader()
		c.Same()
		if n := len(c.Running()[0].Inside().all()); n != 1 {
			t.Errorf("%d commands, not the one that was acknowledged", n)
		}
	})
}

func TestAClusterIsFoundedAfterTheFirstAppendFailed(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var failed atomic.Bool
		c := virtualCluster(t, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) {
			cfg.Hooks.Disk = func(op raftstore.DiskOp, write func() error) error {
				if op.Kind == "append" && !failed.Swap(true) {
					return errors.Join(write(), syscall.EIO)
				}
				return write()
			}
		}})
		c.Leader().Propose([]byte("first"))
	})
}
