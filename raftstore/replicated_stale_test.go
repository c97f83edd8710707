package raftstore_test

import (
	"context"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// wantStale checks the commands that ReadStale shows, and returns its index.
func wantStale(t *testing.T, n *tallyNode, want ...string) (index uint64) {
	t.Helper()
	var got []string
	index, err := n.ReadStale(t.Context(), func(s *tallies) {
		got = slices.Clone(s.Order)
		if s.Counts == nil {
			t.Error("Config.Setup has not seen the state")
		}
	})
	if err != nil || !slices.Equal(got, want) {
		t.Fatalf("read %q with the error %v, want %q", got, err, want)
	}
	return index
}

func TestReadStaleShowsTheSnapshotAfterARestartWithoutAMajority(t *testing.T) {
	for name, saved := range map[string][]string{"with a snapshot": {"a"}, "without a snapshot": nil} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				c := tallyCluster(t)
				n := c.Leader()
				do(t, n.Inside(), bump{Name: "a"})
				if saved != nil {
					assert.ErrorIs(t, "snapshot", n.Store().SaveSnapshot(c.Ctx(), io.Discard), nil)
				}
				snapshotAt := n.Store().Status().SnapshotAt
				do(t, n.Inside(), bump{Name: "b"})
				for _, each := range c.Nodes {
					each.Crash()
				}

				n.Start()
				assert.ErrorIs(t, "wait", n.Inside().Wait(within(t, time.Minute), func(*tallies) bool { return true }), context.DeadlineExceeded)
				index := wantStale(t, n.Inside(), saved...)
				if index != snapshotAt || (index == 0) != (saved == nil) {
					t.Errorf("got the index %d, want %d", index, snapshotAt)
				}
				if s := n.Store().Status(); s.LastIndex <= index || !s.LastContact.IsZero() {
					t.Errorf("got %+v, want later entries and no contact with a leader", s)
				}

				for _, other := range c.Nodes {
					if other != n {
						other.Start()
					}
				}
				wantOrder(t, n.Inside(), "a", "b")
				wantStale(t, n.Inside(), "a", "b")
			})
		})
	}
}

func TestReadStaleNeverShowsAnUncommittedCommand(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := tallyCluster(t)
		n := c.Leader()
		do(t, n.Inside(), bump{Name: "committed"})
		assert.ErrorIs(t, "snapshot", n.Store().SaveSnapshot(c.Ctx(), io.Discard), nil)
		before := n.Store().Status().LastIndex
		c.Network.Isolate(n.Addr)
		_, err := n.Inside().Do(within(t, time.Minute), bump{Name: "only in one log"})
		assert.ErrorIs(t, "write without a majority", err, raftstore.ErrOutcomeUnknown)
		if n.Store().Status().LastIndex == before {
			t.Fatal("the command is not in the log")
		}
		wantStale(t, n.Inside(), "committed")
		n.Crash()
		n.Start()
		wantStale(t, n.Inside(), "committed")
	})
}

func TestReadStaleFailsOnARemovedOrClosedNode(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := tallyCluster(t)
		leader := c.Leader()
		n := c.Others(leader)[0]
		node := n.Inside()
		read := func(*tallies) { t.Error("the state was read") }

		assert.ErrorIs(t, "remove", leader.Store().Remove(c.Ctx(), n.ID), nil)
		assert.ErrorIs(t, "wait", node.Wait(c.Ctx(), func(*tallies) bool { return false }), raftstore.ErrRemoved)
		_, err := node.ReadStale(c.Ctx(), read)
		assert.ErrorIs(t, "read on a removed node", err, raftstore.ErrRemoved)

		node = leader.Inside()
		leader.Stop()
		_, err = node.ReadStale(c.Ctx(), read)
		assert.ErrorIs(t, "read on a closed node", err, raftstore.ErrClosed)
	})
}

func TestReadStaleEndsWithItsContextBehindAStuckReader(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := tallyCluster(t)
		leader := c.Leader()
		n := c.Others(leader)[0].Inside()
		_, err := n.ReadStale(c.Ctx(), func(*tallies) {
			do(t, leader.Inside(), bump{Name: "a"})
			time.Sleep(time.Second) // the command reaches n, and waits for this reader
			synctest.Wait()
			_, err := n.ReadStale(within(t, time.Second), func(*tallies) { t.Error("the state was read") })
			assert.ErrorIs(t, "the second reader", err, context.DeadlineExceeded)
		})
		assert.ErrorIs(t, "the stuck reader", err, nil)
		wantOrder(t, n, "a")
	})
}

func TestReadStaleNeverShowsHalfAnEntry(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := storetest.Replicate(t, addV1, lan(storetest.Options{Nodes: 1}))
		n := c.Leader()
		defer n.Crash()
		n.Store().Halt()
		_, err := n.Inside().ReadStale(c.Ctx(), func(*int64) {})
		assert.ErrorIs(t, "after an entry has failed", err, raftstore.ErrClosed)
	})
}
