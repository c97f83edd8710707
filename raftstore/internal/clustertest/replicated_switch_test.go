package clustertest

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// These tests switch between builds whose states are slow to copy, cannot be copied, or have different types.

// meter is the state of a program that adds up readings.
type meter struct {
	Sum      int
	Average  float64
	Encoding encodingTime
}

// countingMeter is the state of a later release.
type countingMeter struct {
	Sum      int
	Average  float64
	Encoding encodingTime
	Count    int
}

// encodingTime takes as long to encode as it says.
type encodingTime struct{ D time.Duration }

func (e encodingTime) MarshalJSON() ([]byte, error) {
	time.Sleep(e.D)
	return json.Marshal(e.D)
}

func (e *encodingTime) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, &e.D) }

type reading struct {
	Add      int
	Encoding time.Duration // becomes meter.Encoding
	Spoil    bool          // makes the state one that JSON cannot hold
	Novel    bool          // the first build refuses it
}

// The builds of the meter, other than the first one, whose name is arbitrary.
const (
	tenfold    = "tenfold"    // counts each reading ten times
	counting   = "counting"   // has a countingMeter
	both       = "both"       // is counting and tenfold
	annotating = "annotating" // its commands have another field
)

type meterProcess struct {
	do  func(context.Context, reading) error
	sum func(context.Context) (int, error)
}

type meterNode = storetest.Node[*meterProcess]

type meters struct {
	*storetest.Cluster[*meterProcess]
	t      *testing.T
	builds sync.Map // by node id
}

func openMeter[S any](ctx context.Context, cfg raftstore.Config, apply func(*S, reading), sum func(*S) int) (
	p storetest.Process[*meterProcess], err error) {
	r, err := raftstore.Replicate(ctx, cfg, func(s *S, c reading) (bool, error) {
		if c.Novel && cfg.Build == "first" {
			return false, errors.New("not supported")
		}
		apply(s, c)
		return true, nil
	})
	if err != nil {
		return p, err
	}
	p.Store, p.Inside = r.Store, new(meterProcess)
	p.Inside.do = func(ctx context.Context, c reading) error { _, err := r.Do(ctx, c); return err }
	p.Inside.sum = func(ctx context.Context) (n int, err error) {
		err = r.Read(ctx, func(s *S) { n = sum(s) })
		return n, err
	}
	return p, nil
}

func openAnnotatingMeter(ctx context.Context, cfg raftstore.Config) (p storetest.Process[*meterProcess], err error) {
	type annotated struct {
		reading
		Note string
	}
	r, err := raftstore.Replicate(ctx, cfg, func(m *meter, c annotated) (bool, error) { m.add(c.reading, 1); return true, nil })
	if err == nil {
		do := func(ctx context.Context, c reading) error { _, err := r.Do(ctx, annotated{c, "new"}); return err }
		p.Store, p.Inside = r.Store, &meterProcess{do: do}
	}
	return p, err
}

func (m *meter) add(c reading, factor int) {
	m.Sum += factor * c.Add
	m.Encoding.D = c.Encoding
	if c.Spoil {
		m.Average = math.NaN()
	}
}

func newMeters(t *testing.T, opts storetest.Options) *meters {
	c := &meters{t: t}
	c.Cluster = storetest.Start(t, func(ctx context.Context, cfg raftstore.Config) (storetest.Process[*meterProcess], error) {
		build, _ := c.builds.LoadOrStore(cfg.NodeID, "first")
		cfg.Build = build.(string)
		cfg.Hooks.Inspect = nil
		cfg.Hooks.AfterApply = nil
		factor := 1
		if build == tenfold || build == both {
			factor = 10
		}
		if build == annotating {
			return openAnnotatingMeter(ctx, cfg)
		}
		if build == counting || build == both {
			count := func(m *countingMeter, c reading) { m.Sum += factor * c.Add; m.Count++ }
			return openMeter(ctx, cfg, count, func(m *countingMeter) int { return m.Sum })
		}
		return openMeter(ctx, cfg, func(m *meter, c reading) { m.add(c, factor) }, func(m *meter) int { return m.Sum })
	}, LAN(opts))
	c.Nodes[0].Lead()
	time.Sleep(2 * time.Second)
	return c
}

// upgrade stops one node at a time cleanly, and starts it as a build.
func (c *meters) upgrade(build string, nodes ...*meterNode) {
	for _, n := range nodes {
		n.Stop()
		c.builds.Store(n.ID, build)
		n.Start()
		time.Sleep(3 * time.Second)
	}
}

// start starts stopped nodes as a build.
func (c *meters) start(build string, nodes ...*meterNode) {
	for _, n := range nodes {
		c.builds.Store(n.ID, build)
		n.Start()
	}
}

func (c *meters) do(n *meterNode, r reading) {
	c.t.Helper()
	assert.NoError(c.t, n.Inside().do(c.Ctx(), r))
}

// want checks the sum on all nodes that run.
func (c *meters) want(sum int) {
	c.t.Helper()
	for _, n := range c.Running() {
		got, err := n.Inside().sum(c.Ctx())
		assert.NoError(c.t, err)
		assert.Equal(c.t, "the sum on "+n.ID, got, sum)
	}
}

func snapshotsEachSecond(cfg *raftstore.Config) {
	cfg.SnapshotThreshold, cfg.SnapshotInterval = 1, time.Second
}

func TestALeaderFinishesItsSwitchBeforeItStops(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newMeters(t, storetest.Options{})
		leader := c.Nodes[0]
		c.upgrade(tenfold, c.Nodes[1])
		c.upgrade("third", c.Nodes[2])
		c.do(leader, reading{Add: 1, Encoding: time.Second})
		go func() { _ = leader.Store().Transfer(t.Context(), "n2") }() // the stop may end the call
		time.Sleep(100 * time.Millisecond)
		leader.Stop()
		c.want(1)
	})
}

func TestNoForeignSnapshotIsTakenOnceASwitchHasBegun(t *testing.T) {
	testutil.Slow(t)
	InVirtualTime(t, func(t *testing.T) {
		c := newMeters(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			if cfg.NodeID == "n3" {
				snapshotsEachSecond(cfg)
			}
		}})
		upgraded := c.Nodes[2]
		c.upgrade(tenfold, upgraded)
		c.do(c.Nodes[0], reading{Add: 1, Encoding: 2500 * time.Millisecond})
		assert.NoError(t, c.Nodes[0].Store().Transfer(c.Ctx(), upgraded.ID))
		upgraded.Crash()
		upgraded.Start()
		time.Sleep(20 * time.Second)
		c.want(1)
	})
}

func TestALeaderThatStopsRightAfterASwitchHandsItsStateOn(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newMeters(t, storetest.Options{})
		canary := c.Nodes[2]
		c.upgrade(tenfold, canary)
		canary.Lead()
		c.do(canary, reading{Add: 1})
		canary.Stop()
		c.want(10)
	})
}

func TestALeaderThatIsRemovedHandsItsStateOn(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newMeters(t, storetest.Options{})
		c.upgrade(tenfold, c.Nodes[1])
		c.upgrade(both, c.Nodes[2]) // either successor needs a copy, which the other one loads too
		c.do(c.Nodes[0], reading{Add: 1})
		assert.NoError(t, c.Nodes[1].Store().Remove(c.Ctx(), "n1"))
		c.Nodes[0].Stop()
		c.want(1)
	})
}

func TestANonvoterGetsTheStateOnceItsBuildIsInForce(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newMeters(t, storetest.Options{Nodes: 1})
		voter, nonvoter := c.Nodes[0], c.Add()
		assert.NoError(t, voter.Store().Join(c.Ctx(), raftstore.Peer{ID: nonvoter.ID, Addr: nonvoter.Addr}, false))
		c.upgrade(tenfold, nonvoter)
		c.do(voter, reading{Add: 1})
		c.upgrade(tenfold, voter)
		c.want(1)
	})
}

func TestAReleaseThatHasFilledANewFieldCanBeRolledBack(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newMeters(t, storetest.Options{})
		c.do(c.Nodes[0], reading{Add: 1})
		c.upgrade(counting, c.Nodes[1:]...)
		c.do(c.Nodes[0], reading{Add: 1})
		c.upgrade("first", c.Nodes[1:]...)
		accept(t, c.Nodes[0].Store())
		c.do(c.Nodes[0], reading{Add: 1})
		c.want(3)
	})
}

func TestEntriesThatArriveDuringAStopDoNotPreventARollback(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		var duringSnapshot atomic.Pointer[func()]
		c := newMeters(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			cfg.Hooks.Disk = func(op raftstore.DiskOp, write func() error) error {
				if op.Kind == "snapshot" {
					if run := duringSnapshot.Swap(nil); run != nil {
						(*run)()
					}
				}
				return write()
			}
		}})
		c.upgrade(counting, c.Nodes[1:]...)
		leader, follower := c.Nodes[2], c.Nodes[1]
		leader.Lead()
		c.do(follower, reading{Add: 1})
		c.want(1)
		duringSnapshot.Store(new(func() {
			for range 30 { // more than the log had at the previous snapshot
				if err := leader.Inside().do(c.Ctx(), reading{Add: 1}); err != nil {
					t.Error(err)
				}
			}
			time.Sleep(100 * time.Millisecond)
		}))
		c.upgrade("first", follower)
		c.want(31)
	})
}

func TestAnOldNodeOutlivesASwitchThatItCannotLoad(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newMeters(t, storetest.Options{Nodes: 5, Tune: snapshotsEachSecond})
		for i, n := range c.Nodes[:4] {
			c.upgrade(counting, n)
			c.do(n, reading{Add: 1})
			time.Sleep(5 * time.Second)
			c.want(i + 1)
		}
	})
}

func TestANewReleaseThatCannotLoadTheStateIsRefused(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newMeters(t, storetest.Options{})
		c.upgrade(counting, c.Nodes...)
		lacking := c.Nodes[2]
		c.upgrade(tenfold, lacking)
		c.do(c.Nodes[0], reading{Add: 1})
		_ = c.Nodes[0].Store().Transfer(c.Ctx(), lacking.ID) // its error depends on when the node stops
		c.Until("the node to stop", func() bool { return lacking.Store().Err() != nil })
		assert.ErrorIs(t, "its failure", lacking.Store().Err(), raftstore.ErrDataLoss)
		lacking.Crash()
		c.want(1)
	})
}

func TestAStateThatCannotBeStoredDoesNotBlockAnUpgrade(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newMeters(t, storetest.Options{})
		c.do(c.Nodes[0], reading{Add: 1, Spoil: true})
		c.upgrade("second", c.Nodes[2], c.Nodes[1], c.Nodes[0])
		c.want(1)
	})
}

func TestASlowVoterDoesNotHoldUpAWinnerWithAnExactState(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		var delay atomic.Int64
		c := newMeters(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			if cfg.NodeID == "n3" {
				cfg.Hooks.BeforeApply = func(raftstore.Entry) { time.Sleep(time.Duration(delay.Load())) }
			}
		}})
		c.Nodes[2].Stop()
		for range 100 {
			c.do(c.Nodes[0], reading{Add: 1})
		}
		c.want(100)
		c.Nodes[1].Stop()
		c.Nodes[0].Stop()
		delay.Store(int64(200 * time.Millisecond))
		began := time.Now()
		for _, n := range c.Nodes {
			c.builds.Store(n.ID, tenfold)
			n.Start()
		}
		c.do(c.Nodes[0], reading{Add: 1})
		if took := time.Since(began); took > 3*time.Second {
			t.Errorf("the first command took %v", took)
		}
		delay.Store(0)
		c.want(110)
	})
}

func TestALeaderWhoseStateIsLockedGivesWayInsteadOfSwitching(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newStores(t, storetest.Options{})
		stuck := c.Nodes[0]
		c.buy(stuck, paidPurchase(1))
		c.rollOut(rightRelease, c.Nodes[2])
		release := make(chan struct{})
		go func() { _ = stuck.Inside().Read(t.Context(), func(*store) { <-release }) }()
		time.Sleep(time.Millisecond)
		go func() { _ = stuck.Inside().Wait(t.Context(), func(*store) bool { return false }) }() // keeps further readers out
		c.install(rightRelease, c.Nodes[1])
		time.Sleep(5 * time.Second)
		_, err := c.Nodes[1].Inside().Do(within(t, 15*time.Second), firstRelease().buy.Command(paidPurchase(2)))
		assert.ErrorIs(t, "the command that only the stuck node may answer", err, raftstore.ErrOutcomeUnknown)
		assert.Contains(t, c.warnings(c.Nodes[1:]...), waitProblem)
		close(release)
		c.want("bought paid", "bought paid")
	})
}

func TestACanaryWaitsForTheOtherNodesIfTheyStopTogether(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newMeters(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			cfg.Hooks.Disk = func(op raftstore.DiskOp, write func() error) error {
				if op.Kind == "snapshot" { // the nodes still vote while they take their snapshots
					time.Sleep(time.Second)
				}
				return write()
			}
		}})
		old := c.Nodes[:2]
		c.upgrade(tenfold, c.Nodes[2])
		c.do(old[0], reading{Add: 1})
		time.Sleep(2 * time.Second)
		var stops sync.WaitGroup
		for _, n := range old {
			stops.Go(n.Stop)
		}
		stops.Wait()
		for _, n := range old {
			c.builds.Store(n.ID, tenfold)
			n.Start()
		}
		time.Sleep(15 * time.Second)
		c.want(1)
	})
}

func TestARollbackStaysPossibleAfterSeveralStops(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newMeters(t, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.TrailingLogs = 1 }})
		n := c.Nodes[0]
		c.do(n, reading{Add: 1})
		assert.NoError(t, n.Store().SaveSnapshot(c.Ctx(), io.Discard)) // it compacts the log
		for range 3 {
			c.upgrade(counting, n)
			c.do(n, reading{Add: 1})
		}
		c.upgrade("first", n)
		accept(t, n.Store())
		c.want(4)
	})
}

func TestARollbackReplaysOnlyTheCommandsOfTheLatestRelease(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newMeters(t, OneNode)
		n := c.Nodes[0]
		c.do(n, reading{Add: 1})
		assert.NoError(t, n.Store().SaveSnapshot(c.Ctx(), io.Discard))
		for _, build := range []string{tenfold, both, tenfold} {
			c.do(n, reading{Add: 1})
			c.upgrade(build, n)
		}
		accept(t, n.Store())
		c.want(22)
	})
}

func TestTheStopOfACanaryHaltsNoOldNodeOfEitherPlatform(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newMeters(t, storetest.Options{})
		canary := c.Nodes[2]
		c.Nodes[1].Lead()
		c.upgrade("arm64", c.Nodes[0])
		c.upgrade(counting, canary)
		canary.Lead()
		c.do(canary, reading{Add: 1})
		canary.Stop()
		time.Sleep(10 * time.Second)
		assert.NoError(t, errors.Join(c.Nodes[0].Store().Err(), c.Nodes[1].Store().Err()))
		accept(t, c.Nodes[0].Store()) // they cannot load its state
		c.want(1)
	})
}

func TestAWinnerWaitsForTheBacklogOfTheOnlyExactVoter(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		var delay atomic.Int64
		c := newMeters(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			if cfg.NodeID == "n2" {
				cfg.Hooks.BeforeApply = func(raftstore.Entry) { time.Sleep(time.Duration(delay.Load())) }
			}
		}})
		slow := c.Nodes[1]
		c.upgrade(tenfold, c.Nodes[2])
		slow.Stop()
		for range 100 {
			c.do(c.Nodes[0], reading{Add: 1})
		}
		c.Nodes[0].Crash()
		delay.Store(int64(100 * time.Millisecond))
		slow.Start()
		time.Sleep(30 * time.Second)
		assert.Equal(t, "the sum", assert.Must(slow.Inside().sum(c.Ctx())), 100)
	})
}

func TestACleanStopDoesNotVouchForRecordsThatAPowerFailureHasCost(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newStores(t, storetest.Options{})
		c.buy(c.Nodes[0], paidPurchase(1))
		c.snapshot(c.Nodes...)
		c.buy(c.Nodes[0], paidPurchase(2))
		for _, n := range c.Nodes {
			n.Crash()
		}
		for _, n := range c.Nodes { // alone, so it cannot catch up
			c.deleteRecords(n)
			n.Start()
			n.Stop()
		}
		c.start(renamedRelease, c.Nodes...)
		c.wantWait(c.Nodes[0])
	})
}
