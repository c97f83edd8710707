package raftstore_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func shortDiskDeadline(cfg *raftstore.Config) { cfg.DiskDeadline = time.Second }

// Heartbeats continue while a disk hangs. Without the deadline, the leader would
// stay leader and serve nobody.
func TestStalledDiskGivesLeadershipAway(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m := meters{}
		c := virtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) { m.attach(cfg); shortDiskDeadline(cfg) }})
		l := c.Leader()
		l.Propose([]byte("before"))
		connected(t, c)
		l.Disk.Hang()
		_, err := l.Store().Propose(c.Ctx(), []byte("stuck"))
		if !errors.Is(err, raftstore.ErrOutcomeUnknown) || !errors.Is(err, raftstore.ErrDiskStalled) {
			t.Errorf("propose on a leader with a stalled disk: %v", err)
		}
		c.NextLeader(l)
		for _, n := range c.Others(l) {
			n.Propose([]byte("after"))
		}
		if m.sum(t, "ha_dispatcher_raftstore_disk_stalls_total") < 1 {
			t.Error("the stall was not counted")
		}
		l.Disk.Heal()
		c.Same()
		if got := fmt.Sprintf("%s", l.Inside().all()); got != "[before stuck after after]" {
			t.Errorf("applied %s, want each command once, because the followers have stored all of them", got)
		}
		l.Crash()
		l.Start()
		l.Propose([]byte("restarted"))
		c.Same()
	})
}

func TestSameWaitsForANodeWhoseDiskHasFailed(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{})
		c.Applied()
		f := c.Others(c.Leader())[0]
		f.Disk.Fail(errors.New("I/O error"))
		c.Leader().Propose([]byte("x"))
		time.Sleep(time.Second)
		time.AfterFunc(time.Second, f.Disk.Heal)
		c.Same()
		if len(f.Inside().all()) != 1 {
			t.Error("Same has returned before the node applied the command")
		}
	})
}

func TestFailingDiskGivesLeadershipAway(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*storetest.Disk, error){
		"before the write": (*storetest.Disk).Fail, "after the write": (*storetest.Disk).FailAfter,
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				c := virtualCluster(t, storetest.Options{Tune: shortDiskDeadline})
				l := c.Leader()
				connected(t, c)
				broken := errors.New("I/O error")
				fail(l.Disk, broken)
				_, err := l.Store().Propose(c.Ctx(), []byte("x"))
				if !errors.Is(err, raftstore.ErrOutcomeUnknown) || !errors.Is(err, broken) {
					t.Errorf("propose on a failing disk: %v", err)
				}
				c.NextLeader(l).Propose([]byte("y"))
				l.Crash() // a node with a broken disk can still be closed
				l.Disk.Heal()
				l.Start()
				c.Same()
			})
		})
	}
}

func TestSlowFollowerDiskHoldsNobodyUp(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{Tune: shortDiskDeadline})
		l := c.Leader()
		connected(t, c)
		f := c.Others(l)[0]
		f.Disk.Hang()
		for i := range 20 {
			if _, err := l.Store().Propose(c.Ctx(), fmt.Append(nil, i)); err != nil {
				t.Fatalf("propose %d: %v", i, err)
			}
		}
		f.Disk.Heal()
		c.Same()
	})
}

// A shutdown gives up on a hanging disk, and the files are released when the disk
// recovers.
func TestANodeWithAHungDiskStillStops(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var cfg raftstore.Config
		c := virtualCluster(t, storetest.Options{Nodes: 1, Tune: func(c *raftstore.Config) { shortDiskDeadline(c); cfg = *c }})
		n := c.Leader()
		n.Disk.Hang()
		if _, err := n.Store().Propose(c.Ctx(), []byte("x")); !errors.Is(err, raftstore.ErrOutcomeUnknown) {
			t.Errorf("propose: %v", err)
		}
		if err := n.Store().Close(t.Context()); !errors.Is(err, raftstore.ErrDiskStalled) {
			t.Errorf("close with a hanging disk: %v", err)
		}
		n.Disk.Heal()
		c.Until("the directory to be free", func() bool {
			s, err := raftstore.Open(t.Context(), cfg, &list{})
			if err == nil {
				s.Crash()
			}
			return err == nil
		})
	})
}

// The other nodes report a node that can't write its log or lags behind as
// unhealthy, although it responds.
func TestAFollowerThatCannotWriteIsNotHealthy(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{Tune: shortDiskDeadline})
		leader := c.Leader()
		ill := c.Others(leader)[0]
		problem := func(of, at *node) string {
			for _, m := range at.Store().Status().Members {
				if m.ID == of.ID && !m.Healthy {
					return m.Problem
				}
			}
			return ""
		}
		ill.Disk.Fail(errors.New("no space left"))
		leader.Propose([]byte("x"))
		for _, nd := range c.Nodes {
			c.Until("the failure to be known at "+nd.ID, func() bool { return strings.Contains(problem(ill, nd), "no space left") })
		}
		ill.Disk.Heal()
		leader.Propose([]byte("y"))
		for _, nd := range c.Nodes {
			c.Until("the recovery to be known at "+nd.ID, func() bool { return problem(ill, nd) == "" })
		}
		c.Same()
	})
}

// A node whose disk hangs cannot take over. Trying it anyway must not stop the leader from
// serving, neither now nor the next time it leads.
func TestHandoverToASlowNodeIsRefused(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{})
		l := c.Leader()
		slow, good := c.Others(l)[0], c.Others(l)[1]
		slow.Disk.Hang()
		l.Propose([]byte("missed"))
		for range 3 {
			refused := make(chan error, 1)
			go func() { refused <- l.Store().Transfer(c.Ctx(), slow.ID) }()
			time.Sleep(raftstore.WAN.Election / 2)
			if _, err := l.Store().Propose(c.Ctx(), []byte("meanwhile")); err != nil {
				t.Errorf("Propose during the attempt returned %v, want success", err)
			}
			if err := <-refused; !errors.Is(err, raftstore.ErrNotTransferred) {
				t.Errorf("Transfer to the slow node returned %v, want ErrNotTransferred", err)
			}
			l.Propose([]byte("still served"))
		}
		for _, to := range []*node{good, l} {
			if err := c.Leader().Store().Transfer(c.Ctx(), to.ID); err != nil {
				t.Fatal(err)
			}
		}
		l.Propose([]byte("again"))
		slow.Disk.Heal()
		c.Same()
	})
}

func TestADiskThatIsAlwaysSlowGetsMoreTime(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{Nodes: 1})
		n := c.Leader()
		for _, delay := range []time.Duration{250 * time.Millisecond, 2500 * time.Millisecond} {
			n.Disk.Slow(delay)
			_, err := n.Store().Propose(c.Ctx(), []byte("x"))
			assert.ErrorIs(t, fmt.Sprint("an append of ", delay), err, nil)
		}
	})
}
