package raftstore_test

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// task records how RunWhileLeader calls it.
type task struct {
	t        *testing.T
	refuse   atomic.Bool
	active   atomic.Bool
	refused  atomic.Int32
	lastTerm atomic.Uint64
}

func (k *task) lead(ctx context.Context, term uint64) error {
	if k.refuse.Load() {
		k.refused.Add(1)
		return errors.New("not today")
	}
	if !k.active.CompareAndSwap(false, true) {
		k.t.Error("it runs twice at once")
	}
	defer k.active.Store(false)
	if k.lastTerm.Swap(term) >= term {
		k.t.Errorf("twice in term %d", term)
	}
	<-ctx.Done()
	return nil
}

func TestRunWhileLeaderFollowsLeadership(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{})
		ctx, cancel := context.WithCancel(t.Context())
		tasks := make([]*task, 3)
		ended := make(chan error, 3)
		taskOf := func(n *node) *task { return tasks[slices.Index(c.Nodes, n)] }
		for i, n := range c.Nodes {
			tasks[i] = &task{t: t}
			go func() { ended <- n.Store().RunWhileLeader(ctx, tasks[i].lead) }()
		}
		running := func(n *node) bool { return taskOf(n).active.Load() }
		for range 3 {
			l := c.Leader()
			c.Until("the leader's task", func() bool { return running(l) })
			c.Try("a hand-over", func(ctx context.Context) error { return l.Store().Transfer(ctx, "") })
			c.Until("the old leader's task to end", func() bool { return !running(l) || l.Store().IsLeader() })
		}
		// A leader whose task fails hands over.
		l := c.Leader()
		c.Until("the leader's task", func() bool { return running(l) }) // or it would fail, and hand over, too early
		taskOf(l).refuse.Store(true)
		f := c.Others(l)[0]
		if err := l.Store().Transfer(c.Ctx(), f.ID); err != nil {
			t.Fatal(err)
		}
		c.Until("the follower's task", func() bool { return running(f) })
		if err := f.Store().Transfer(c.Ctx(), l.ID); err != nil {
			t.Fatal(err)
		}
		c.Until("another node to run its task", func() bool { return slices.ContainsFunc(c.Others(l), running) })
		cancel()
		for range 3 {
			if err := <-ended; !errors.Is(err, context.Canceled) {
				t.Errorf("RunWhileLeader: %v", err)
			}
		}
		for i, k := range tasks {
			if k.active.Load() {
				t.Errorf("task %d still runs", i)
			}
		}
	})
}

func TestASingleNodeRetriesAFailedLeaderTask(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{Nodes: 1})
		s := c.Leader().Store()
		k := &task{t: t}
		k.refuse.Store(true)
		ended := make(chan error, 1)
		go func() { ended <- s.RunWhileLeader(t.Context(), k.lead) }()
		c.Until("a second try", func() bool { return k.refused.Load() >= 2 })
		k.refuse.Store(false)
		c.Until("success in the same term", k.active.Load)
		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := <-ended; !errors.Is(err, raftstore.ErrClosed) {
			t.Errorf("RunWhileLeader on a closed store: %v", err)
		}
		if k.active.Load() {
			t.Error("the task still runs")
		}
	})
}

func TestMetricsReachPrometheus(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m := meters{}
		c := virtualCluster(t, storetest.Options{Nodes: 1, Tune: m.attach})
		c.Leader().Propose([]byte("x"))
		if _, err := c.Leader().Store().Linearize(t.Context()); err != nil || m.sum(t, "ha_dispatcher_raft_verify_leader") < 1 {
			t.Errorf("a read returned %v, or raft.verify_leader did not count it", err)
		}
		if m.sum(t, "ha_dispatcher_raft_apply") < 1 {
			t.Error("raft.apply did not count")
		}
		if m.sum(t, "ha_dispatcher_raftstore_proposals_total") < 1 {
			t.Error("proposals were not counted")
		}
		c.Nodes[0].Crash()
		// Crash unregisters everything, so the same registry can be used again.
		c.Nodes[0].Start()
		c.Leader()
	})
}
