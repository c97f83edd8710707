package clustertest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestWaitDoesNotAnswerFromTheEmptyStateAfterARestart(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := TallyCluster(t)
		n := c.Nodes[1]
		Do(t, n.Inside(), Bump{Name: "lock"})
		n.Crash()
		n.Start()
		held := func(want int) func(*tallies) bool { return func(s *tallies) bool { return s.Counts["lock"] == want } }
		assert.ErrorIs(t, "wait for a free lock", n.Inside().Wait(within(t, 5*time.Second), held(0)), context.DeadlineExceeded)
		c.Network.Isolate(n.Addr)
		assert.ErrorIs(t, "look once, without a leader", n.Inside().Wait(within(t, 0), held(1)), nil)
	})
}

func TestReadersReturnWhenTheirNodeIsRemoved(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := TallyCluster(t)
		leader := c.Leader()
		n := c.Others(leader)[0]
		ended, ctx := make(chan error, 2), c.Ctx()
		go func() { ended <- n.Inside().Wait(ctx, func(*tallies) bool { return false }) }()
		go func() {
			for _, err := range n.Inside().Watch(ctx, 0) {
				ended <- err
			}
		}()
		assert.ErrorIs(t, "remove", leader.Store().Remove(ctx, n.ID), nil)
		assert.ErrorIs(t, "one reader", <-ended, raftstore.ErrRemoved)
		assert.ErrorIs(t, "the other reader", <-ended, raftstore.ErrRemoved)
	})
}

func TestALeaderWithASlowReaderReportsItAndHandsOver(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := TallyCluster(t)
		leader := c.Leader()
		other := c.Others(leader)[0]
		problem := func() string {
			members := other.Store().Status().Members
			return members[slices.IndexFunc(members, func(m raftstore.Member) bool { return m.ID == leader.ID })].Problem
		}
		err := leader.Inside().Read(c.Ctx(), func(*tallies) {
			Do(t, other.Inside(), Bump{Name: "a"})
			c.Until("the reader to be named", func() bool { return strings.Contains(problem(), "Read or Wait") })
			assert.ErrorIs(t, "wait", leader.Inside().Wait(within(t, time.Second), func(*tallies) bool { return false }), context.DeadlineExceeded)
		})
		assert.ErrorIs(t, "read", err, nil)
		c.Until("the node to recover", func() bool { return problem() == "" })
		WantOrder(t, leader.Inside(), "a")
	})
}

func TestAHungApplyMakesANodeUnhealthy(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		release := make(chan struct{})
		defer close(release)
		c := VirtualCluster(t, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) {
			cfg.Hooks.BeforeApply = func(raftstore.Entry) { <-release }
		}})
		s := c.Leader().Store()
		s.Propose(within(t, time.Second), []byte("a"))
		c.Until("the problem", func() bool { return strings.Contains(s.Status().Members[0].Problem, "still being applied") })
	})
}

func TestAHungApplyIsReportedAtTheIndexThatStatusShows(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		var archive bytes.Buffer
		assert.NoError(t, storetest.Replicate(t, AddToSum, OneNode).Leader().Store().SaveSnapshot(t.Context(), &archive))
		release := make(chan struct{})
		defer close(release)
		hang := func(*int, int) (int, error) {
			<-release
			return 0, nil
		}
		n := storetest.Replicate(t, hang, OneNode).Leader().Inside()
		assert.NoError(t, n.RestoreSnapshot(t.Context(), &archive)) // of another cluster, so the indexes jump
		_, _ = n.Do(within(t, 10*time.Second), 1)                   // it hangs
		st := n.Status()
		assert.Contains(t, st.Members[0].Problem, fmt.Sprintf("after log index %d is", st.Applied))
	})
}

func TestManyWaitersAreNotWokenForEachCommandButSeeTheLast(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := storetest.Replicate(t, (*account).apply, OneNode)
		n, ctx := c.Leader().Inside(), c.Ctx()
		const waiters, commands = 1000, 100
		checks := 0 // conditions never run concurrently
		var wg sync.WaitGroup
		for range waiters {
			wg.Go(func() { n.Wait(ctx, func(a *account) bool { checks++; return a.Balance == commands }) })
		}
		for range commands {
			time.Sleep(time.Millisecond)
			Do(t, n, deposit{Amount: 1})
		}
		if wg.Wait(); ctx.Err() != nil || checks > 10*waiters {
			t.Errorf("the waiters ended with %v after %d checks, want no error and at most %d", ctx.Err(), checks, 10*waiters)
		}
	})
}

func TestWaitWorksAsTheFirstCallAndEndsWithItsNode(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := storetest.Replicate(t, AddV1, LAN(storetest.Options{Nodes: 1}))
		n := c.Nodes[0]
		assert.ErrorIs(t, "the first call", n.Inside().Wait(c.Ctx(), func(*int64) bool { return true }), nil)
		waited := make(chan error, 1)
		go func() { waited <- n.Inside().Wait(c.Ctx(), func(*int64) bool { return false }) }()
		time.Sleep(time.Second)
		n.Stop()
		assert.ErrorIs(t, "when the node closes", <-waited, raftstore.ErrClosed)
	})
}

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
			InVirtualTime(t, func(t *testing.T) {
				c := TallyCluster(t)
				n := c.Leader()
				Do(t, n.Inside(), Bump{Name: "a"})
				if saved != nil {
					assert.ErrorIs(t, "snapshot", n.Store().SaveSnapshot(c.Ctx(), io.Discard), nil)
				}
				snapshotAt := n.Store().Status().SnapshotAt
				Do(t, n.Inside(), Bump{Name: "b"})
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
				WantOrder(t, n.Inside(), "a", "b")
				wantStale(t, n.Inside(), "a", "b")
			})
		})
	}
}

func TestReadStaleNeverShowsAnUncommittedCommand(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := TallyCluster(t)
		n := c.Leader()
		Do(t, n.Inside(), Bump{Name: "committed"})
		assert.ErrorIs(t, "snapshot", n.Store().SaveSnapshot(c.Ctx(), io.Discard), nil)
		before := n.Store().Status().LastIndex
		c.Network.Isolate(n.Addr)
		_, err := n.Inside().Do(within(t, time.Minute), Bump{Name: "only in one log"})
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
	InVirtualTime(t, func(t *testing.T) {
		c := TallyCluster(t)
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
	InVirtualTime(t, func(t *testing.T) {
		c := TallyCluster(t)
		leader := c.Leader()
		n := c.Others(leader)[0].Inside()
		_, err := n.ReadStale(c.Ctx(), func(*tallies) {
			Do(t, leader.Inside(), Bump{Name: "a"})
			time.Sleep(time.Second) // the command reaches n, and waits for this reader
			synctest.Wait()
			_, err := n.ReadStale(within(t, time.Second), func(*tallies) { t.Error("the state was read") })
			assert.ErrorIs(t, "the second reader", err, context.DeadlineExceeded)
		})
		assert.ErrorIs(t, "the stuck reader", err, nil)
		WantOrder(t, n, "a")
	})
}
