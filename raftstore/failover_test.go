package raftstore_test

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// A leader that is cut off from the others acknowledges nothing and serves no
// linearizable reads.
func TestALeaderInAMinorityAcknowledgesNothing(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{})
		l := c.Leader()
		l.Propose([]byte("before"))
		c.Network.Isolate(l.Addr)
		var wg sync.WaitGroup
		for i := range 20 {
			wg.Go(func() {
				_, err := l.Store().Propose(c.Ctx(), fmt.Appendf(nil, "lost-%d", i))
				if !errors.Is(err, raftstore.ErrOutcomeUnknown) && !errors.Is(err, raftstore.ErrNotLeader) && !errors.Is(err, raftstore.ErrNoLeader) {
					t.Errorf("propose on a cut-off leader: %v", err)
				}
			})
		}
		wg.Wait()
		c.NextLeader(l).Propose([]byte("after"))
		// Before that, its answers may still be correct.
		if _, err := l.Store().Linearize(c.Ctx()); err == nil {
			t.Error("linearizable read on a cut-off leader")
		}
		if l.Store().VerifyLeader(c.Ctx()) == nil {
			t.Error("VerifyLeader on a cut-off leader")
		}
		c.Network.Heal()
		c.Same()
		for _, cmd := range l.Inside().all() {
			if s := string(cmd); s != "before" && s != "after" {
				t.Errorf("%s is in the log, though a majority never saw it", s)
			}
		}
	})
}

// By the time a leader has closed, another node already stands for election,
// without a timer or the crash detector.
func TestPlannedStopHandsOver(t *testing.T) {
	c := newCluster(t, storetest.Options{TCP: true, Tune: func(cfg *raftstore.Config) { cfg.DisableCrashDetector = true }})
	l := c.Leader()
	c.Applied()
	term := l.Store().Status().Term
	l.Stop()
	if !slices.ContainsFunc(c.Running(), func(n *node) bool { return n.Store().Status().Term > term }) {
		t.Error("the leader closed, and nobody stands for election")
	}
	c.Leader().Propose([]byte("x"))
}

// Hanging dials don't delay a shutdown.
func TestANodeThatIsCutOffStillStops(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{Tune: shortDiskDeadline})
		l := c.Leader()
		c.Network.Isolate(l.Addr)
		for _, n := range c.Others(l) {
			c.Network.Reset(l.Addr, n.Addr)
		}
		c.NextLeader(l)
		l.Stop() // fails the test if something hangs
		c.Network.Heal()
		l.Start()
		c.Same()
	})
}
