package raftstore_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func within(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func TestWaitDoesNotAnswerFromTheEmptyStateAfterARestart(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := tallyCluster(t)
		n := c.Nodes[1]
		do(t, n.Inside(), bump{Name: "lock"})
		n.Crash()
		n.Start()
		held := func(want int) func(*tallies) bool { return func(s *tallies) bool { return s.Counts["lock"] == want } }
		assert.ErrorIs(t, "wait for a free lock", n.Inside().Wait(within(t, 5*time.Second), held(0)), context.DeadlineExceeded)
		c.Network.Isolate(n.Addr)
		assert.ErrorIs(t, "look once, without a leader", n.Inside().Wait(within(t, 0), held(1)), nil)
	})
}

func TestReadersReturnWhenTheirNodeIsRemoved(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := tallyCluster(t)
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
	inVirtualTime(t, func(t *testing.T) {
		c := tallyCluster(t)
		leader := c.Leader()
		other := c.Others(leader)[0]
		problem := func() string {
			members := other.Store().Status().Members
			return members[slices.IndexFunc(members, func(m raftstore.Member) bool { return m.ID == leader.ID })].Problem
		}
		err := leader.Inside().Read(c.Ctx(), func(*tallies) {
			do(t, other.Inside(), bump{Name: "a"})
			c.Until("the reader to be named", func() bool { return strings.Contains(problem(), "Read or Wait") })
			assert.ErrorIs(t, "wait", leader.Inside().Wait(within(t, time.Second), func(*tallies) bool { return false }), context.DeadlineExceeded)
		})
		assert.ErrorIs(t, "read", err, nil)
		c.Until("the node to recover", func() bool { return problem() == "" })
		wantOrder(t, leader.Inside(), "a")
	})
}

func TestAHungApplyMakesANodeUnhealthy(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		release := make(chan struct{})
		defer close(release)
		c := virtualCluster(t, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) {
			cfg.Hooks.BeforeApply = func(raftstore.Entry) { <-release }
		}})
		s := c.Leader().Store()
		s.Propose(within(t, time.Second), []byte("a"))
		c.Until("the problem", func() bool { return strings.Contains(s.Status().Members[0].Problem, "still being applied") })
	})
}

func TestManyWaitersAreNotWokenForEachCommandButSeeTheLast(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := storetest.Replicate(t, (*account).apply, oneNode)
		n, ctx := c.Leader().Inside(), c.Ctx()
		const waiters, commands = 1000, 100
		checks := 0 // conditions never run concurrently
		var wg sync.WaitGroup
		for range waiters {
			wg.Go(func() { n.Wait(ctx, func(a *account) bool { checks++; return a.Balance == commands }) })
		}
		for range commands {
			time.Sleep(time.Millisecond)
			do(t, n, deposit{Amount: 1})
		}
		if wg.Wait(); ctx.Err() != nil || checks > 10*waiters {
			t.Errorf("the waiters ended with %v after %d checks, want no error and at most %d", ctx.Err(), checks, 10*waiters)
		}
	})
}

func TestWaitWorksAsTheFirstCallAndEndsWithItsNode(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := storetest.Replicate(t, addV1, lan(storetest.Options{Nodes: 1}))
		n := c.Nodes[0]
		assert.ErrorIs(t, "the first call", n.Inside().Wait(c.Ctx(), func(*int64) bool { return true }), nil)
		waited := make(chan error, 1)
		go func() { waited <- n.Inside().Wait(c.Ctx(), func(*int64) bool { return false }) }()
		time.Sleep(time.Second)
		n.Stop()
		assert.ErrorIs(t, "when the node closes", <-waited, raftstore.ErrClosed)
	})
}
