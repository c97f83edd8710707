package clustertest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// The places in which a test can hold a node up.
const (
	inApply    = "Apply"
	inCheck    = "CheckCommand"
	inSnapshot = "Snapshot"
	inTask     = "a task"
	inLogger   = "the logger"
)

// forever is a delay that lasts until the test ends it.
const forever = 1000 * time.Hour

// delays says for how long each node waits in each place.
type delays struct {
	mu      sync.Mutex
	byPlace map[[2]string]time.Duration
	ended   chan struct{} // closed to end the current waits
}

func (d *delays) set(place string, delay time.Duration, nodes ...*delayedNode) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, n := range nodes {
		d.byPlace[[2]string{n.ID, place}] = delay
	}
}

// end removes all delays, and releases those who wait.
func (d *delays) end() {
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.byPlace)
	close(d.ended)
	d.ended = make(chan struct{})
}

func (d *delays) wait(node, place string) {
	d.mu.Lock()
	delay, ended := d.byPlace[[2]string{node, place}], d.ended
	d.mu.Unlock()
	if delay > 0 {
		select {
		case <-time.After(delay):
		case <-ended:
		}
	}
}

// delayedList is a List that waits in each of its methods.
type delayedList struct {
	*List
	wait          func(place string)
	snapshotsFail *atomic.Bool
}

func (l delayedList) Apply(e raftstore.Entry) []byte {
	l.wait(inApply)
	return l.List.Apply(e)
}

func (l delayedList) Snapshot() (raftstore.Snapshot, error) {
	l.wait(inSnapshot)
	if l.snapshotsFail.Load() {
		return nil, errors.New("the state cannot be encoded")
	}
	return l.List.Snapshot()
}

func (l delayedList) CheckCommand(data []byte) error {
	l.wait(inCheck)
	return l.List.CheckCommand(data)
}

// delayedHandler is a logger that waits for each line, at any level.
type delayedHandler struct{ wait func(place string) }

func (delayedHandler) Enabled(context.Context, slog.Level) bool { return true }
func (h delayedHandler) WithAttrs([]slog.Attr) slog.Handler     { return h }
func (h delayedHandler) WithGroup(string) slog.Handler          { return h }

func (h delayedHandler) Handle(context.Context, slog.Record) error {
	h.wait(inLogger)
	return nil
}

type delayedNode = storetest.Node[delayedList]

// delayedCluster is a cluster with the default timers whose nodes can be held up. Each node has a leader task, which takes a
// step every 100 ms.
type delayedCluster struct {
	*storetest.Cluster[delayedList]
	*delays
	t     *testing.T
	steps sync.Map // from a node's id to the time of its task's latest step

	snapshotsFail atomic.Bool
}

// withDelays runs a test in virtual time, on a cluster that its first node leads.
func withDelays(t *testing.T, nodes int, test func(t *testing.T, c *delayedCluster)) {
	InVirtualTime(t, func(t *testing.T) {
		c := &delayedCluster{t: t, delays: &delays{byPlace: make(map[[2]string]time.Duration), ended: make(chan struct{})}}
		c.Cluster = storetest.Start(t, c.open, LAN(storetest.Options{Nodes: nodes}))
		t.Cleanup(c.end)
		c.lead(c.Nodes[0])
		test(t, c)
	})
}

func (c *delayedCluster) open(ctx context.Context, cfg raftstore.Config) (storetest.Process[delayedList], error) {
	m := delayedList{new(List), func(place string) { c.wait(cfg.NodeID, place) }, &c.snapshotsFail}
	cfg.Logger = slog.New(delayedHandler{m.wait})
	s, err := raftstore.Open(ctx, cfg, m)
	if err != nil {
		return storetest.Process[delayedList]{}, err
	}
	work := func(ctx context.Context) error {
		for ctx.Err() == nil {
			m.wait(inTask)
			c.steps.Store(cfg.NodeID, time.Now())
			resume := syncutil.Await(ctx)
			time.Sleep(100 * time.Millisecond)
			resume()
		}
		return nil
	}
	go s.RunWhileLeader(context.Background(), func(ctx context.Context, _ uint64) error { return syncutil.RunWatched(ctx, "the work", work) })
	return storetest.Process[delayedList]{Inside: m, Store: s}, nil
}

// lead makes n the leader of a cluster whose nodes have all reported to each other.
func (c *delayedCluster) lead(n *delayedNode) {
	c.Leader()
	n.Lead()
	time.Sleep(3 * time.Second)
}

// wantServed fails the test unless a command through n succeeds within limit. Like many clients, it gives each attempt a second.
func (c *delayedCluster) wantServed(n *delayedNode, limit time.Duration) {
	c.t.Helper()
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		_, err := n.Store().Propose(within(c.t, time.Second), []byte("x"))
		if time.Since(began) > limit {
			c.t.Fatalf("%s has not served within %v, with the leader %q: %v", n.ID, limit, n.Store().LeaderID(), err)
		}
		if err == nil {
			return
		}
	}
}

// terms returns how many terms begin during f.
func (c *delayedCluster) terms(f func()) uint64 {
	before := c.Leader().Store().Status().Term
	f()
	return c.Leader().Store().Status().Term - before
}

// snapshot makes n take a snapshot in the background.
func (c *delayedCluster) snapshot(n *delayedNode) {
	c.wantServed(n, time.Second)
	go n.Store().SaveSnapshot(c.t.Context(), io.Discard)
	time.Sleep(100 * time.Millisecond)
}

// awaitSnapshots waits until the snapshots that hold up a command have ended, and the nodes have reported how long they took.
func (c *delayedCluster) awaitSnapshots() {
	c.Applied()
	time.Sleep(3 * time.Second)
}

// memberOf returns what n says about the member id.
func memberOf(n *delayedNode, id string) raftstore.Member {
	for _, m := range n.Store().Status().Members {
		if m.ID == id {
			return m
		}
	}
	return raftstore.Member{}
}

func TestALeaderThatIsStuckGivesWayWhereverItIsStuck(t *testing.T) {
	t.Parallel()
	for place, c := range map[string]struct {
		limit, reportedAfter time.Duration
		problem              string
	}{
		inApply:    {6 * time.Second, promisedLimit, "is still being applied"},
		inSnapshot: {12 * time.Second, time.Minute, "a snapshot does not end"},
		inCheck:    {13 * time.Second, promisedLimit, "commands have waited"},
	} {
		for _, logger := range []time.Duration{0, forever} {
			t.Run(place+"/logger="+logger.String(), func(t *testing.T) {
				withDelays(t, 3, func(t *testing.T, cl *delayedCluster) {
					leader, follower := cl.Nodes[0], cl.Nodes[1]
					cl.wantServed(follower, time.Second)
					cl.set(inLogger, logger, leader)
					cl.set(place, forever, leader)
					if place == inSnapshot {
						cl.snapshot(leader)
					}
					cl.wantServed(follower, c.limit)
					time.Sleep(c.reportedAfter)
					assert.Equal(t, "whether the former leader is healthy", memberOf(follower, leader.ID).Healthy, false)
					if place != inCheck { // the applier checks each command too
						assert.Contains(t, memberOf(follower, leader.ID).Problem, c.problem)
					}
					cl.end()
					cl.Until("it to be healthy again", func() bool { return memberOf(follower, leader.ID).Healthy })
				})
			})
		}
	}
}

// The followers have done what the leader cannot, so it has no reason to hesitate.
func TestALeaderThatKeepsGettingStuckInApplyGivesWayEachTime(t *testing.T) {
	withDelays(t, 3, func(_ *testing.T, c *delayedCluster) {
		for range 6 {
			c.set(inApply, forever, c.Nodes[0])
			c.wantServed(c.Nodes[1], 6*time.Second)
			c.end()
			time.Sleep(2 * time.Second)
			c.lead(c.Nodes[0])
		}
	})
}

func TestAStuckLeaderGivesWaySoonAfterTheOthersAreBack(t *testing.T) {
	withDelays(t, 3, func(t *testing.T, c *delayedCluster) {
		c.set(inApply, forever, c.Nodes[0])
		c.set(inApply, 30*time.Second, c.Nodes[1:]...)
		go c.Nodes[0].Store().Propose(t.Context(), []byte("x"))
		assert.Equal(t, "the new terms while all are stuck", c.terms(func() { time.Sleep(29 * time.Second) }), 0)
		c.set(inApply, 0, c.Nodes[1:]...)
		c.wantServed(c.Nodes[1], promisedLimit)
	})
}

func TestAStuckLeaderStaysIfNoOtherNodeCouldWin(t *testing.T) {
	withDelays(t, 5, func(t *testing.T, c *delayedCluster) {
		c.set(inApply, forever, c.Nodes[:4]...)
		go c.Nodes[0].Store().Propose(t.Context(), []byte("x"))
		c.set(inApply, 8*time.Second, c.Nodes[4]) // it finishes once the others are known to be stuck
		assert.Equal(t, "the new terms", c.terms(func() { time.Sleep(2 * promisedLimit) }), 0)
	})
}

func TestANodeThatIsStuckLetsTheOthersWin(t *testing.T) {
	t.Parallel()
	for _, place := range []string{inApply, inTask} {
		t.Run(place, func(t *testing.T) {
			withDelays(t, 5, func(t *testing.T, c *delayedCluster) {
				stuck := c.Nodes[0] // of equal logs, the smallest id wins
				c.set(place, forever, stuck)
				c.wantServed(c.Nodes[1], promisedLimit)
				time.Sleep(promisedLimit)
				assert.ErrorContains(t, c.Nodes[4].Store().Transfer(within(t, 5*time.Second), stuck.ID), "since")
				leader := c.Leader()
				leader.Crash()
				time.Sleep(time.Second)
				if next := stuck.Store().LeaderID(); next == "" || next == stuck.ID || next == leader.ID {
					t.Errorf("a second after the crash of %s, the leader is %q, want a sound node", leader.ID, next)
				}
			})
		})
	}
}

// The stall of its commands ends with its term, so the node no longer knows that it is stuck.
func TestANodeThatHasJustSteppedDownLetsTheOthersWin(t *testing.T) {
	withDelays(t, 5, func(t *testing.T, c *delayedCluster) {
		stuck := c.Nodes[0] // of equal logs, the smallest id wins
		c.set(inCheck, forever, stuck)
		go stuck.Store().Propose(t.Context(), []byte("x"))
		successor := c.NextLeader(stuck)
		time.Sleep(1200 * time.Millisecond) // beyond its next check
		assert.ErrorContains(t, successor.Store().Transfer(t.Context(), stuck.ID), "has just stepped down")
		successor.Crash()
		c.wantServed(c.Others(successor)[1], time.Second)
	})
}

func TestACommandThatIsSlowOnEveryNodeMovesNoLeadership(t *testing.T) {
	testutil.Slow(t)
	t.Parallel()
	for name, c := range map[string]struct{ leader, followers time.Duration }{
		"equally":                         {30 * time.Second, 30 * time.Second},
		"the followers finish first":      {30 * time.Second, 23 * time.Second},
		"the followers are twice as fast": {12 * time.Second, 6 * time.Second},
		"the leader finishes first":       {12 * time.Second, 20 * time.Second},
		"it only just stalls":             {5 * time.Second, 3 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withDelays(t, 3, func(t *testing.T, cl *delayedCluster) {
				cl.set(inApply, c.leader, cl.Nodes[0])
				cl.set(inApply, c.followers, cl.Nodes[1:]...)
				assert.Equal(t, "the new terms", cl.terms(func() {
					for range 3 {
						_, err := cl.Nodes[1].Store().Propose(within(t, time.Minute), []byte("x"))
						assert.NoError(t, err)
					}
				}), 0)
			})
		})
	}
}

func TestAnOverloadMovesNoLeadership(t *testing.T) {
	withDelays(t, 3, func(t *testing.T, c *delayedCluster) {
		c.set(inApply, 700*time.Millisecond, c.Nodes[0])
		c.set(inApply, 400*time.Millisecond, c.Nodes[1:]...) // the leader has more to do
		ctx := within(t, 2*time.Minute)
		var clients sync.WaitGroup
		assert.Equal(t, "the new terms", c.terms(func() {
			for range 100 {
				clients.Go(func() {
					for ctx.Err() == nil { // nearly all of these calls time out
						_, _ = c.Nodes[1].Store().Propose(within(t, time.Second), []byte("x"))
					}
				})
			}
			clients.Wait()
		}), 0)
	})
}

func TestLongSnapshotsDoNotMoveLeadershipBackAndForth(t *testing.T) {
	t.Parallel()
	for took, most := range map[time.Duration]uint64{7 * time.Second: 0, 40 * time.Second: 1} {
		t.Run(took.String(), func(t *testing.T) {
			withDelays(t, 3, func(t *testing.T, c *delayedCluster) {
				c.set(inSnapshot, took, c.Nodes...)
				terms := c.terms(func() {
					for range 4 {
						leader := c.Leader()
						c.snapshot(leader)
						c.wantServed(c.Others(leader)[0], took+time.Second)
						c.awaitSnapshots()
					}
				})
				assert.Equal(t, "the new terms, of which only the first long snapshot may cause one", terms, most)
			})
		})
	}
}

func TestALeaderWhoseTaskIsStuckHandsOverToANodeWithItsDuties(t *testing.T) {
	withDelays(t, 3, func(t *testing.T, c *delayedCluster) {
		leader, successor := c.Nodes[0], c.Nodes[2]
		leader.Store().AddDuty(raftstore.Duty{Name: "work"})
		c.set(inLogger, forever, leader)
		c.set(inTask, forever, leader)
		assert.Equal(t, "the new terms while no other node has the duty", c.terms(func() { time.Sleep(2 * promisedLimit) }), 0)
		assert.Contains(t, memberOf(successor, leader.ID).Problem, "the work has made no progress")
		successor.Store().AddDuty(raftstore.Duty{Name: "work"})
		time.Sleep(2 * time.Second)
		assert.Equal(t, "the leader", c.Leader().ID, successor.ID)
	})
}

func TestAStuckTaskIsTakenOverInTime(t *testing.T) {
	withDelays(t, 3, func(t *testing.T, c *delayedCluster) {
		c.set(inTask, forever, c.Nodes[0])
		time.Sleep(13 * time.Second)
		latest, _ := c.steps.Load(c.Leader().ID)
		if idle := time.Since(latest.(time.Time)); idle > time.Second {
			t.Errorf("the task of the leader %s has taken no step for %v", c.Leader().ID, idle)
		}
	})
}

func TestATaskThatIsSlowOnEveryNodeMovesLeadershipEverMoreRarely(t *testing.T) {
	withDelays(t, 3, func(t *testing.T, c *delayedCluster) {
		c.set(inTask, 13*time.Second, c.Nodes...)
		time.Sleep(2 * time.Minute)
		if terms := c.terms(func() { time.Sleep(time.Minute) }); terms > 3 {
			t.Errorf("leadership has moved %d times in the third minute, want at most once for each node", terms)
		}
	})
}

func TestThePauseGrowsToTenMinutes(t *testing.T) {
	testutil.Slow(t)
	withDelays(t, 3, func(t *testing.T, c *delayedCluster) {
		c.set(inTask, 13*time.Second, c.Nodes...)
		time.Sleep(30 * time.Minute)
		if terms := c.terms(func() { time.Sleep(10 * time.Minute) }); terms > 3 {
			t.Errorf("leadership has moved %d times in ten minutes, want at most once for each node", terms)
		}
	})
}

func TestATaskThatWaitsForASlowCommandIsNotStuck(t *testing.T) {
	withDelays(t, 3, func(t *testing.T, c *delayedCluster) {
		c.set(inApply, 20*time.Second, c.Nodes[0])
		c.set(inApply, 14*time.Second, c.Nodes[1:]...) // they could take over before the leader has finished
		c.set(inTask, 20*time.Second, c.Nodes[0])
		assert.Equal(t, "the new terms", c.terms(func() {
			go c.Nodes[0].Store().Propose(t.Context(), []byte("x"))
			time.Sleep(promisedLimit)
			assert.NotContains(t, memberOf(c.Nodes[0], "n1").Problem, "the work")
			c.set(inTask, 0, c.Nodes[0])
			time.Sleep(promisedLimit)
		}), 0)
	})
}

func TestATaskThatWaitsForALongSnapshotIsNotStuck(t *testing.T) {
	withDelays(t, 3, func(t *testing.T, c *delayedCluster) {
		leader := c.Nodes[0]
		c.set(inSnapshot, forever, leader)
		c.snapshot(leader)
		c.set(inTask, forever, leader) // as if it read the state
		assert.Equal(t, "the new terms", c.terms(func() {
			time.Sleep(promisedLimit)
			assert.Equal(t, "its problem", memberOf(leader, leader.ID).Problem, "")
			c.end()
		}), 0)
	})
}

func TestANodeWhoseLoggerIsBlockedGoesOnAndWarns(t *testing.T) {
	withDelays(t, 3, func(t *testing.T, c *delayedCluster) {
		c.set(inLogger, forever, c.Nodes...)
		for range 3 {
			leader := c.Leader()
			leader.Crash()
			c.wantServed(c.Others(leader)[0], promisedLimit)
			leader.Start()
			c.wantServed(leader, promisedLimit)
		}
		c.Until("a warning", func() bool { return strings.Contains(memberOf(c.Nodes[0], "n2").Warning, "its logger is blocked") })
		c.end()
		c.Until("the end of the warning", func() bool { return memberOf(c.Nodes[0], "n2").Warning == "" })
	})
}

func TestRefusedCommandsAreNoStall(t *testing.T) {
	withDelays(t, 3, func(t *testing.T, c *delayedCluster) {
		leader := c.Nodes[0]
		leader.Inside().old.Store(true)
		c.set(inCheck, 3*time.Second, leader)
		assert.Equal(t, "the new terms", c.terms(func() {
			for range 6 {
				_, err := leader.Store().Propose(t.Context(), []byte("new"))
				assert.Equal(t, "whether the command is refused", errors.Is(err, raftstore.ErrTooOld), true)
			}
		}), 0)
	})
}

func TestAStuckLeaderGivesWayToNodesThatCannotTakeSnapshots(t *testing.T) {
	withDelays(t, 3, func(t *testing.T, c *delayedCluster) {
		c.snapshotsFail.Store(true)
		for _, n := range c.Nodes {
			c.snapshot(n)
		}
		time.Sleep(2 * time.Second)
		assert.Contains(t, memberOf(c.Nodes[0], "n2").Problem, "cannot take a snapshot")
		c.set(inApply, forever, c.Nodes[0])
		c.wantServed(c.Nodes[1], 6*time.Second)
	})
}

func TestNodesThatCannotTakeSnapshotsMakeAMajorityForARemoval(t *testing.T) {
	withDelays(t, 3, func(t *testing.T, c *delayedCluster) {
		c.snapshotsFail.Store(true)
		c.snapshot(c.Nodes[1])
		time.Sleep(2 * time.Second)
		assert.Contains(t, memberOf(c.Nodes[0], "n2").Problem, "cannot take a snapshot")
		assert.ErrorIs(t, "removing n3", c.Nodes[0].Store().Remove(c.Ctx(), "n3"), nil)
	})
}

func TestResendingToAFullDiskIsNoProgress(t *testing.T) {
	withDelays(t, 5, func(_ *testing.T, c *delayedCluster) {
		c.Nodes[4].Disk.Fail(syscall.ENOSPC)
		c.Nodes[0].Propose(make([]byte, 300<<10))
		c.set(inCheck, forever, c.Nodes[0])
		c.wantServed(c.Nodes[1], promisedLimit)
	})
}

// The leader's writes to the network neither fail nor end, so only the commands show the stall.
func TestCallersThatGiveUpAreNoProgress(t *testing.T) {
	withPoorLinks(t, 3, func(t *testing.T, c *Cluster, links *poorLinks) {
		stuck := c.Nodes[0]
		links.perKiB.Store(int64(time.Second))
		go stuck.Store().Propose(t.Context(), make([]byte, 40<<10))
		time.Sleep(time.Millisecond)
		for began := time.Now(); proposeWithin(stuck, "x", time.Second) != nil; {
			if time.Since(began) > promisedLimit {
				t.Fatalf("no command has succeeded within %v, with the leader %q", promisedLimit, stuck.Store().LeaderID())
			}
		}
	})
}

func TestANodeWithABacklogLetsTheOthersWin(t *testing.T) {
	withDelays(t, 5, func(_ *testing.T, c *delayedCluster) {
		c.set(inApply, time.Second, c.Nodes[1]) // of equal logs, the smallest id wins
		for range 100 {
			c.Nodes[0].Propose([]byte("x"))
		}
		time.Sleep(6 * time.Second)
		c.Nodes[0].Crash()
		c.wantServed(c.Nodes[4], time.Second)
	})
}

// The followers are never idle, but no entry waits for long.
func TestNodesThatAreBusyButKeepUpElectALeaderAtOnce(t *testing.T) {
	withDelays(t, 3, func(t *testing.T, c *delayedCluster) {
		c.set(inApply, 300*time.Millisecond, c.Nodes[0])
		c.set(inApply, 330*time.Millisecond, c.Nodes[1:]...)
		for range 25 {
			c.Nodes[0].Propose([]byte("x"))
		}
		c.Nodes[0].Crash()
		time.Sleep(100 * time.Millisecond)
		assert.Equal(t, "whether a follower has been elected", c.Nodes[1].Store().IsLeader() || c.Nodes[2].Store().IsLeader(), true)
	})
}

func TestANewLeaderWithABacklogGivesWay(t *testing.T) {
	withDelays(t, 3, func(t *testing.T, c *delayedCluster) {
		c.set(inApply, time.Second, c.Nodes[1])
		for range 100 {
			c.Nodes[0].Propose([]byte("x"))
		}
		assert.NoError(t, c.Nodes[0].Store().Transfer(t.Context(), "n2"))
		c.wantServed(c.Nodes[2], 8*time.Second)
	})
}

// The followers' lead grows with each command of an entry.
func TestLongEntriesMoveNoLeadershipIfTheFollowersAreALittleFaster(t *testing.T) {
	withDelays(t, 3, func(t *testing.T, c *delayedCluster) {
		c.set(inApply, 6*time.Second, c.Nodes[0])
		c.set(inApply, 4*time.Second, c.Nodes[1:]...)
		var clients sync.WaitGroup
		assert.Equal(t, "the new terms", c.terms(func() {
			for range 20 {
				clients.Go(func() { _, _ = c.Nodes[0].Store().Propose(t.Context(), []byte("x")) })
			}
			clients.Wait()
		}), 0)
	})
}

func TestSnapshotsThatHaveBecomeLongMoveLeadershipOnce(t *testing.T) {
	withDelays(t, 3, func(t *testing.T, c *delayedCluster) {
		c.set(inSnapshot, time.Millisecond, c.Nodes...)
		for _, n := range c.Nodes {
			c.snapshot(n)
		}
		c.set(inSnapshot, 20*time.Second, c.Nodes...)
		assert.Equal(t, "the new terms", c.terms(func() {
			for range 4 {
				leader := c.Leader()
				c.snapshot(leader)
				c.wantServed(c.Others(leader)[0], 21*time.Second)
				assert.Equal(t, "its problem", memberOf(leader, leader.ID).Problem, "")
				c.awaitSnapshots()
			}
		}), 1)
	})
}

func TestASnapshotThatWasStuckOnceExcusesNoLeaderForLong(t *testing.T) {
	withDelays(t, 3, func(_ *testing.T, c *delayedCluster) {
		c.set(inSnapshot, 45*time.Second, c.Nodes[2]) // twice that is beyond the limit
		c.snapshot(c.Nodes[2])
		time.Sleep(48 * time.Second)
		c.set(inSnapshot, forever, c.Nodes[0])
		c.snapshot(c.Nodes[0])
		c.wantServed(c.Nodes[1], time.Minute+6*time.Second)
	})
}

// slowPart takes 5 ms to encode.
type slowPart struct{}

func (slowPart) MarshalJSON() ([]byte, error) {
	time.Sleep(5 * time.Millisecond)
	return []byte(`"` + strings.Repeat("x", 1000) + `"`), nil
}

func (*slowPart) UnmarshalJSON([]byte) error { return nil }

func TestASnapshotThatIsBeingWrittenIsNoStallHoweverLongItTakes(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := storetest.Replicate(t, func(parts *[]slowPart, n int) (int, error) {
			*parts = append(*parts, make([]slowPart, n)...)
			return len(*parts), nil
		}, LAN(storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.Hooks = raftstore.Hooks{} }}))
		leader := c.Leader()
		term := leader.Store().Status().Term
		Do(t, leader.Inside(), 5000)
		go leader.Store().SaveSnapshot(t.Context(), io.Discard)
		time.Sleep(time.Second)
		began := time.Now()
		assert.Must(leader.Inside().Do(t.Context(), 0))
		if took := time.Since(began); took < promisedLimit {
			t.Errorf("the command took %v, want it to wait for the snapshot", took)
		}
		assert.Equal(t, "the term", leader.Store().Status().Term, term)
	})
}

func TestANewClusterThatWaitsForItsVotersIsNotStuck(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{Nodes: 5, Tune: func(cfg *raftstore.Config) {
			if cfg.NodeID > "n2" { // these never get their votes
				cfg.Hooks.Disk = func(op raftstore.DiskOp, write func() error) error {
					if op.Kind == "append" {
						return syscall.ENOSPC
					}
					return write()
				}
			}
		}})
		first := c.Nodes[0].Store()
		c.Until("the first node to lead", first.IsLeader)
		time.Sleep(time.Second)
		term := first.Status().Term
		go first.Propose(t.Context(), []byte("x"))
		time.Sleep(promisedLimit)
		assert.Equal(t, "the term", first.Status().Term, term)
		assert.NotContains(t, first.Status().Members[0].Problem, "without any progress")
	})
}

func TestANodeWhoseDutyReadsTheLockedStateStillReportsItsStall(t *testing.T) {
	withDelays(t, 3, func(t *testing.T, c *delayedCluster) {
		stuck := c.Nodes[2]
		stuck.Store().AddDuty(raftstore.Duty{Name: "work", Unconfirmed: func() error {
			c.wait(stuck.ID, inApply)
			return nil
		}})
		c.set(inApply, forever, stuck)
		c.Nodes[0].Propose([]byte("x"))
		time.Sleep(promisedLimit)
		assert.Contains(t, memberOf(c.Nodes[0], stuck.ID).Problem, "applied no command")
	})
}

func TestAMemberThatAnswersNoPollIsUnhealthy(t *testing.T) {
	withDelays(t, 3, func(t *testing.T, c *delayedCluster) {
		stuck := c.Nodes[2]
		stuck.Store().AddDuty(raftstore.Duty{Name: "work", Unconfirmed: func() error {
			<-t.Context().Done()
			return nil
		}})
		time.Sleep(promisedLimit)
		for range 20 {
			time.Sleep(time.Second)
			assert.Equal(t, "whether it is healthy", memberOf(c.Nodes[0], stuck.ID).Healthy, false)
		}
	})
}

func TestAnOverloadThatFollowsTheLeaderMovesNoLeadership(t *testing.T) {
	withDelays(t, 3, func(t *testing.T, c *delayedCluster) {
		c.set(inApply, time.Second, c.Nodes[0])
		var clients sync.WaitGroup
		assert.Equal(t, "the new terms", c.terms(func() {
			for range 20 {
				clients.Go(func() { _, _ = c.Nodes[0].Store().Propose(t.Context(), []byte("x")) })
			}
			clients.Wait()
		}), 0)
	})
}

func TestSnapshotsOfOverAMinuteMoveLeadershipTwiceAtMost(t *testing.T) {
	testutil.Slow(t)
	withDelays(t, 3, func(t *testing.T, c *delayedCluster) {
		const took = 70 * time.Second
		c.set(inSnapshot, took, c.Nodes...)
		assert.Equal(t, "the new terms", c.terms(func() {
			for range 4 {
				leader := c.Leader()
				c.snapshot(leader)
				c.wantServed(c.Others(leader)[0], took+time.Second)
				time.Sleep(took)
			}
		}), 2)
	})
}

func TestALeaderWhoseTaskIsStuckGivesWayDuringARestore(t *testing.T) {
	withDelays(t, 3, func(t *testing.T, c *delayedCluster) {
		leader := c.Nodes[0]
		leader.Propose([]byte("x"))
		var archive bytes.Buffer
		assert.NoError(t, leader.Store().SaveSnapshot(t.Context(), &archive))
		c.set(inTask, forever, leader)
		time.Sleep(time.Second)
		go leader.Store().RestoreSnapshot(t.Context(), &archive)
		time.Sleep(promisedLimit)
		assert.Equal(t, "whether the stuck node leads", leader.Store().IsLeader(), false)
	})
}
