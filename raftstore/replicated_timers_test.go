package raftstore_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestTimersFireOnceAndInOrderWhoeverLeads(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := tallyCluster(t)
		for _, b := range []bump{
			{Name: "moved", In: time.Second}, {Name: "moved", In: 21 * time.Second}, {Name: "b", In: 20 * time.Second}, {Name: "a", In: 10 * time.Second},
			{Name: "canceled", In: time.Second}, {Name: "canceled", Cancel: true}, {Name: "", In: time.Second},
		} {
			do(t, c.Nodes[1].Inside(), b)
		}
		c.Leader().Crash()
		wantOrder(t, c.Leader().Inside())
		assert.ErrorIs(t, "the first timer", c.Leader().Inside().Wait(c.Ctx(), func(s *tallies) bool { return len(s.Order) > 0 }), nil)
		before := c.Leader().Store().AppliedIndex()
		time.Sleep(3 * time.Second)
		if after := c.Leader().Store().AppliedIndex(); after > before+1 {
			t.Errorf("the log grew from %d to %d while no timer was due, want no growth", before, after)
		}
		restartFromSnapshots(c)
		time.Sleep(20 * time.Second)
		wantOrder(t, c.Nodes[0].Inside(), "a", "b", "moved")
		c.Same()
	})
}

func TestTimersFireOnceIfTheLeaderDiesWhileItFiresThem(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c, _ := unchecked(t, (*tallies).apply, 3, func(cfg *raftstore.Config) {
			cfg.Version = 2
			cfg.Setup = raftstore.SetupWith((*tallies).init)
		})
		leader := c.Leader()
		names := make([]string, 600)
		var wg sync.WaitGroup
		for i := range names {
			names[i] = fmt.Sprintf("%03d", i)
			wg.Go(func() {
				leader.Inside().Do(t.Context(), bump{Name: names[i], In: time.Second + time.Duration(i/100)*time.Millisecond})
			})
		}
		wg.Wait()
		assert.ErrorIs(t, "the first timer", leader.Inside().Wait(c.Ctx(), func(s *tallies) bool { return len(s.Order) > 0 }), nil)
		leader.Crash()
		time.Sleep(10 * time.Second)
		c.Leader().Inside().Read(c.Ctx(), func(s *tallies) {
			if got := slices.Sorted(slices.Values(s.Order)); !slices.Equal(got, names) {
				t.Errorf("%d timers fired %d times, want %d once each", len(s.Counts), len(got), len(names))
			}
		})
	})
}

func TestACommandDoesNotOvertakeATimerThatIsDue(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var ahead atomic.Int64
		n := tallyCluster(t, func(cfg *raftstore.Config) {
			cfg.Clock = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		}).Nodes[0].Inside()
		do(t, n, bump{Name: "expire", In: time.Hour})
		ahead.Store(int64(2 * time.Hour))
		do(t, n, bump{Name: "pay"})
		wantOrder(t, n, "expire", "pay")
	})
}

func TestTimersAndKeysWaitForTheLastMemberButNotForLaterUpgrades(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		versions := map[string]uint32{}
		c := upgradingCluster(t, versions)
		upgrade := func(version uint32, nodes ...*storetest.Node[*tallyNode]) {
			for _, n := range nodes {
				c.Applied()
				n.Stop()
				versions[n.ID] = version
				n.Start()
			}
			c.Nodes[0].Lead()
			time.Sleep(3 * time.Second)
		}
		try := func(name string, wantTimer, wantKey error) {
			t.Helper()
			_, err := c.Nodes[0].Inside().DoWithKey(c.Ctx(), name, bump{Name: name + " key"})
			assert.ErrorIs(t, name+" key", err, wantKey)
			_, err = c.Nodes[0].Inside().Do(c.Ctx(), bump{Name: name + " timer", In: time.Millisecond})
			assert.ErrorIs(t, name+" timer", err, wantTimer)
			time.Sleep(time.Second)
		}
		upgrade(2, c.Nodes[:2]...)
		try("early", raftstore.ErrResultLost, raftstore.ErrTooOld)
		upgrade(2, c.Nodes[2])
		upgrade(3, c.Nodes[0])
		try("first", nil, nil)
		c.Nodes[2].Crash()
		upgrade(4, c.Nodes[0])
		try("later", nil, nil)
		wantKeyed(t, c.Nodes[0].Inside(), "first", "first key", 1, nil)
		wantOrder(t, c.Nodes[1].Inside(), "first key", "first timer", "later key", "later timer")
	})
}

// upgradingCluster runs a release without timers on the nodes that have no version.
func upgradingCluster(t *testing.T, versions map[string]uint32) *storetest.Cluster[*tallyNode] {
	t.Helper()
	return storetest.Start(t, func(ctx context.Context, cfg raftstore.Config) (p storetest.Process[*tallyNode], err error) {
		if cfg.Version = versions[cfg.NodeID]; cfg.Version == 0 {
			old, err := raftstore.Replicate(ctx, cfg, func(*struct{}, bump) (int, error) { return 0, nil })
			return storetest.Process[*tallyNode]{Store: old.Store}, err
		}
		cfg.Setup = raftstore.SetupWith((*tallies).init)
		n, err := raftstore.Replicate(ctx, cfg, (*tallies).apply)
		return storetest.Process[*tallyNode]{Inside: n, Store: n.Store}, err
	}, storetest.Options{})
}

func TestTheFirstCommandAfterAllNodesWereUpgradedTogetherCanSetATimer(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		versions := map[string]uint32{}
		c := upgradingCluster(t, versions)
		c.Applied()
		for _, n := range c.Nodes {
			versions[n.ID] = 2
		}
		restartFromSnapshots(c)
		do(t, c.Nodes[0].Inside(), bump{Name: "a", In: time.Second})
		time.Sleep(2 * time.Second)
		wantOrder(t, c.Nodes[0].Inside(), "a")
	})
}

func TestOnlyWhatIsStoredOfTimersCounts(t *testing.T) {
	type command struct {
		raftstore.Timed
		Set    bool
		Hidden int `json:"-"`
	}
	type state struct {
		Fired  []int
		Timers raftstore.Timers[command]
	}
	inVirtualTime(t, func(t *testing.T) {
		n := storetest.Replicate(t, func(s *state, c command) (int, error) {
			if discarded := *s; c.Set {
				discarded.Timers.Set("discarded", c.Now, command{})
				s.Timers.Set("kept", c.Now, command{Hidden: 1})
			} else {
				s.Fired = append(s.Fired, c.Hidden)
			}
			return 0, nil
		}, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.Version = 2 }}).Nodes[0].Inside()
		do(t, n, command{Set: true})
		time.Sleep(time.Second)
		var fired []int
		if n.Read(t.Context(), func(s *state) { fired = s.Fired }); !slices.Equal(fired, []int{0}) {
			t.Errorf("timers fired with the hidden values %v, want [0]", fired)
		}
	})
}

// The member without timers has a version that would allow them, so only its own word tells that it has none.
func TestTimersWaitForAMemberWithoutThemEvenWhileItIsDown(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := storetest.Start(t, func(ctx context.Context, cfg raftstore.Config) (storetest.Process[*tallyNode], error) {
			if cfg.NodeID == "n3" {
				cfg.Version = 2
				old, err := raftstore.Replicate(ctx, cfg, func(*struct{}, bump) (int, error) { return 0, nil })
				return storetest.Process[*tallyNode]{Store: old.Store}, err
			}
			cfg.Version = 3
			cfg.Setup = raftstore.SetupWith(func(s *tallies) {
				s.init()
				s.Timers.Set("due", time.UnixMilli(1), bump{Name: "due"})
			})
			n, err := raftstore.Replicate(ctx, cfg, (*tallies).apply)
			return storetest.Process[*tallyNode]{Inside: n, Store: n.Store}, err
		}, lan(storetest.Options{}))
		c.Nodes[0].Lead()
		time.Sleep(3 * time.Second)
		assert.ErrorIs(t, "the old member", c.Nodes[2].Store().Err(), nil)
		for _, n := range c.Nodes {
			n.Crash()
		}
		c.Nodes[0].Start()
		c.Nodes[1].Start()
		time.Sleep(3 * time.Second)
		wantOrder(t, c.Leader().Inside())
	})
}
