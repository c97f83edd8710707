package raftstore_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"math"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// appendsLeft is how many more times a node may append to its log.
type appendsLeft struct{ atomic.Int64 }

const unlimited = math.MaxInt64

func limitAppends(id string) (*appendsLeft, storetest.Options) {
	left := new(appendsLeft)
	left.Store(unlimited)
	return left, storetest.Options{Tune: func(cfg *raftstore.Config) {
		cfg.Hooks.Disk = func(op raftstore.DiskOp, write func() error) error {
			if cfg.NodeID == id && op.Kind == "append" && left.Add(-1) < 0 {
				return errors.New("not yet")
			}
			return write()
		}
	}}
}

func (l *appendsLeft) usedUp() bool { return l.Load() < 0 }

// moreThanAMessage is a number of entries that the leader does not send at once.
const moreThanAMessage = 1100

func TestANodeThatCatchesUpDoesNotVoteForAFormerMember(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		left, options := limitAppends("n2")
		c := virtualCluster(t, options)
		c.Leader()
		leader, wiped := c.Nodes[0], c.Nodes[1]
		former := c.Nodes[2]
		leader.Lead()
		for range moreThanAMessage {
			leader.Propose([]byte("x"))
		}
		c.Applied()
		former.Crash()
		c.Try("the removal", func(ctx context.Context) error { return leader.Store().Remove(ctx, former.ID) })
		added := c.Add()
		c.Try("a join", func(ctx context.Context) error {
			return leader.Store().Join(ctx, raftstore.Peer{ID: added.ID, Addr: added.Addr}, true)
		})

		wiped.Crash()
		assert.ErrorIs(t, "emptying the disk", os.RemoveAll(wiped.Dir), nil)
		left.Store(1)
		wiped.Start()
		c.Until("a part of the log to arrive", left.usedUp)
		wiped.Crash()
		left.Store(unlimited)
		for _, addr := range []string{leader.Addr, added.Addr} {
			c.Network.Cut(addr, wiped.Addr)
			c.Network.Cut(addr, former.Addr)
		}
		wiped.Start()
		former.Start()
		time.Sleep(time.Minute)
		if former.Store().IsLeader() {
			t.Error("the former member leads a second cluster")
		}
	})
}

func TestANodeThatLosesItsDiskTwiceIsNotPromotedEarly(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		left, options := limitAppends("n3")
		c := virtualCluster(t, options)
		c.Leader()
		leader, wiped := c.Nodes[0], c.Nodes[2]
		leader.Lead()
		for appends := range int64(2) {
			wiped.Crash()
			assert.ErrorIs(t, "emptying the disk", os.RemoveAll(wiped.Dir), nil)
			for range appends * moreThanAMessage {
				leader.Propose([]byte("x"))
			}
			left.Store(appends)
			wiped.Start()
			c.Until("the log to stop arriving", left.usedUp)
			time.Sleep(3 * time.Second)
		}
		if m := leader.Store().Status().Members[2]; m.Voter {
			t.Errorf("it has a vote with %d entries: %+v", wiped.Store().Status().LastIndex, m)
		}
		if wiped.Store().Status().Waiting == "" {
			t.Error("its own status does not say that it is catching up")
		}
		left.Store(unlimited)
		c.Until("the promotion", func() bool { return leader.Store().Status().Members[2].Voter })
	})
}

func TestAnAdmittedNodeHasTheLeadersTermBeforeItsLog(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var c *storetest.Cluster[*list]
		var wiped atomic.Bool
		cutOffOnAdmission := writerFunc(func(line []byte) {
			if wiped.Load() && bytes.Contains(line, []byte("admitted to the cluster")) {
				c.Network.Isolate(c.Nodes[2].Addr)
				wiped.Store(false)
			}
		})
		c = virtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			cfg.Logger = slog.New(slog.NewTextHandler(cutOffOnAdmission, nil))
		}})
		c.Leader()
		leader, node := c.Nodes[0], c.Nodes[2]
		leader.Lead()
		node.Crash()
		assert.ErrorIs(t, "emptying the disk", os.RemoveAll(node.Dir), nil)
		wiped.Store(true)
		node.Start()
		c.Until("the admission", func() bool { return !wiped.Load() })
		node.Crash()
		node.Start()
		if got, want := node.Store().Status().Term, leader.Store().Status().Term; got != want {
			t.Errorf("it has the term %d, so it would accept a leader from before %d", got, want)
		}
	})
}

type writerFunc func([]byte)

func (f writerFunc) Write(p []byte) (int, error) {
	f(p)
	return len(p), nil
}
