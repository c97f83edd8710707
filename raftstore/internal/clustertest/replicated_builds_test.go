package clustertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// These tests use the store of replicated_logic_test.go, and follow the rules in ../build/DESIGN.md.

// renamedRelease changes only the state, so no recorded outcome gives it away. It lacks both Since and a higher version.
func renamedRelease() *storeRelease { return releaseOf(2, storeLogic{name: "*"}) }

// otherPlatform is firstRelease as another build.
func otherPlatform() *storeRelease {
	r := firstRelease()
	r.build = "arm64"
	return r
}

// start starts stopped nodes with a release.
func (c *stores) start(release func() *storeRelease, nodes ...*storeNode) {
	for _, n := range nodes {
		c.releases[n.ID] = release()
		n.Start()
	}
}

// upgrade stops one node at a time cleanly, and starts it with a release.
func (c *stores) upgrade(release func() *storeRelease, nodes ...*storeNode) {
	for _, n := range nodes {
		n.Stop()
		c.start(release, n)
		time.Sleep(3 * time.Second)
	}
}

// warnings returns what the running nodes say about themselves.
func (c *stores) warnings(nodes ...*storeNode) (text string) {
	for _, n := range nodes {
		for _, m := range n.Store().Status().Members {
			if m.ID == n.ID {
				text += m.Warning + m.Problem
			}
		}
	}
	return text
}

// watchFrom starts a watcher on n, and returns a function that ends it and says what it has seen.
func (c *stores) watchFrom(n *storeNode, index uint64) (end func() (purchases int, err error)) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var done sync.WaitGroup
	var seen int
	var failure error
	done.Go(func() {
		for change, err := range n.Inside().Watch(ctx, index) {
			failure = err
			for _, a := range change.Commands {
				if a.Command.Kind() == "buy" {
					seen++
				}
			}
		}
	})
	return func() (int, error) {
		cancel()
		done.Wait()
		if errors.Is(failure, context.Canceled) {
			failure = nil
		}
		return seen, failure
	}
}

func TestAfterAStopOfAllNodesAnyChangeKeepsHistory(t *testing.T) {
	for name, tc := range map[string]struct {
		release func() *storeRelease
		later   string
	}{
		"the state": {renamedRelease, "bought* paid*"},
		"messages":  {forgetfulRelease, "free"},
	} {
		t.Run(name, func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				c := newStores(t, storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.BackgroundSnapshots = true }})
				c.buy(c.Nodes[0], freePurchase(1))
				c.Nodes[2].Stop()
				c.buy(c.Nodes[0], freePurchase(2))
				c.Nodes[0].Stop()
				c.Nodes[1].Stop()
				c.start(tc.release, c.Nodes...)
				c.buy(c.Nodes[2], freePurchase(3))
				c.want("bought paid", "bought paid", tc.later)
				assert.Equal(t, "the warnings", c.warnings(c.Nodes...), "")
			})
		})
	}
}

func TestAStopOfAllNodesLeavesNoStateInTheLog(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newStores(t, OneNode)
		n := c.Nodes[0]
		c.buy(n, freePurchase(1))
		before := n.Store().Status().LastIndex
		c.upgrade(renamedRelease, n)
		assert.Equal(t, "the new entries, which are two no-op entries and the switch", n.Store().Status().LastIndex-before, 3)
		c.want("bought paid")
	})
}

// crashFollowersAndStopLeader leaves only n1 with a snapshot of a purchase.
func crashFollowersAndStopLeader(c *stores) {
	c.buy(c.Nodes[0], paidPurchase(1))
	c.Nodes[1].Crash()
	c.Nodes[2].Crash()
	c.Nodes[0].Stop()
}

func TestStartingNodesWaitForTheOneWithTheNewestSnapshot(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newStores(t, storetest.Options{})
		c.buy(c.Nodes[0], freePurchase(2)) // the replay of the crashed nodes contradicts its record
		crashFollowersAndStopLeader(c)
		release := func() *storeRelease { return releaseOf(3, newLogic) }
		c.start(release, c.Nodes[1:]...)
		time.Sleep(6 * time.Second)
		c.start(release, c.Nodes[0])
		c.want("bought paid", "bought paid")
		assert.Equal(t, "the warnings", c.warnings(c.Nodes...), "")
	})
}

func TestARollingUpgradeAndItsRollbackEachTakeEffectAtOnePoint(t *testing.T) {
	for _, order := range [][]int{{0, 1, 2}, {1, 0, 2}, {2, 1, 0}} {
		t.Run(fmt.Sprint(order), func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				c := newStores(t, storetest.Options{})
				_, err := c.Nodes[0].Inside().DoWithKey(c.Ctx(), "key", firstRelease().buy.Command(paidPurchase(0)))
				assert.NoError(t, err)
				want := []string{"bought paid"}
				for _, release := range []func() *storeRelease{renamedRelease, firstRelease} {
					for _, i := range order {
						c.upgrade(release, c.Nodes[i])
						c.buy(c.Nodes[i], paidPurchase(len(want)))
						c.snapshot(c.Nodes...)
						notes := c.notes(c.Leader())
						want = append(want, notes[len(notes)-1])
					}
				}
				assert.Equal(t, "the purchase after the majority's upgrade", want[2], "bought* paid*")
				_, err = c.Nodes[0].Inside().DoWithKey(c.Ctx(), "key", firstRelease().buy.Command(paidPurchase(0)))
				assert.NoError(t, err)
				c.want(want...)
				assert.Equal(t, "the warnings", c.warnings(c.Nodes...), "")
			})
		})
	}
}

func TestAWinnerOfAnotherBuildHandsOver(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newStores(t, storetest.Options{})
		old, upgraded := c.Nodes[1], c.Nodes[2]
		c.upgrade(renamedRelease, upgraded)
		old.Crash() // it misses the purchase, so only the upgraded node can win
		c.buy(upgraded, paidPurchase(1))
		c.Nodes[0].Crash()
		old.Start()
		c.buy(upgraded, paidPurchase(2))
		assert.Equal(t, "the leader", c.Leader().ID, old.ID)
		assert.Elements(t, "the notes", c.notes(old), []string{"bought paid", "bought paid"})
	})
}

func TestTheLastNodeOfABuildHandsItsStateOnWhenItStops(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newStores(t, storetest.Options{})
		c.upgrade(renamedRelease, c.Nodes[1])
		c.upgrade(func() *storeRelease { return releaseOf(2, storeLogic{name: "+"}) }, c.Nodes[2]) // no build has a majority
		c.buy(c.Nodes[0], paidPurchase(1))
		c.Nodes[0].Stop()
		for _, n := range c.Nodes[1:] {
			assert.Elements(t, "the notes of "+n.ID, c.notes(n), []string{"bought paid"})
		}
		assert.Equal(t, "the warnings", c.warnings(c.Nodes[1:]...), "")
	})
}

func TestAFollowerThatStopsDoesNotRelyOnALeaderThatHasJustLostPower(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newStores(t, storetest.Options{Nodes: 5})
		leader, follower := c.Nodes[0], c.Nodes[1]
		upgraded := c.Nodes[2:]
		c.upgrade(renamedRelease, upgraded...)
		leader.Lead()
		time.Sleep(3 * time.Second)
		c.buy(leader, paidPurchase(1))
		c.Network.Isolate(leader.Addr)
		follower.Stop()
		time.Sleep(10 * time.Second)
		for _, n := range upgraded {
			assert.Elements(t, "the notes of "+n.ID, c.notes(n), []string{"bought paid"})
		}
	})
}

func TestANodeThatIsRolledBackAfterAnUpgradeHasTheLeadersState(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newStores(t, storetest.Options{Tune: snapshotsEachSecond})
		canary := c.Nodes[2]
		c.upgrade(renamedRelease, canary)
		c.buy(canary, paidPurchase(1))
		time.Sleep(5 * time.Second)
		c.upgrade(firstRelease, canary)
		assert.Elements(t, "the notes of the follower", c.notes(canary), []string{"bought paid"})
		assert.Equal(t, "the leader", c.Leader().ID, "n1")
		c.want("bought paid")
	})
}

func TestBuildsThatDifferForEverWarnAndWaitForTheLeader(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newStores(t, storetest.Options{})
		first := c.Nodes[0]
		c.upgrade(otherPlatform, c.Nodes[1:]...)
		first.Lead()
		c.buy(first, paidPurchase(1))
		last := first.Store().Status().LastIndex
		time.Sleep(time.Minute)
		assert.Equal(t, "the last index after a minute", first.Store().Status().LastIndex, last)
		assert.Equal(t, "the build of n2", first.Store().Status().Members[1].Build, "arm64")

		assert.Contains(t, c.warnings(first), "Config.Build")

		first.Crash()
		c.wantWait(c.Nodes[1], "start n1")
		first.Start()
		c.want("bought paid")
	})
}

func TestASwitchKeepsTheLogTimeAndTheWatchersOfAnUnchangedState(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newStores(t, storetest.Options{})
		same, changed := c.Nodes[1], c.Nodes[2]
		c.upgrade(otherPlatform, same)
		c.upgrade(renamedRelease, changed)
		index := same.Store().AppliedIndex()
		endSame, endChanged := c.watchFrom(same, index), c.watchFrom(changed, index)
		c.buy(same, paidPurchase(1))
		time.Sleep(30 * time.Second)
		before := same.Inside().Now()
		same.Lead()
		if after := same.Inside().Now(); after.Before(before) {
			t.Errorf("the log time went back from %v to %v", before, after)
		}
		c.buy(same, paidPurchase(2))

		seen, err := endSame()
		assert.NoError(t, err)
		assert.Equal(t, "the purchases that the watcher has seen", seen, 2)
		changed.Lead()
		_, err = endChanged()
		assert.ErrorIs(t, "the watcher of the state that was replaced", err, raftstore.ErrTooFarBehind)
		assert.Equal(t, "the restores", same.Store().Status().Restores, 1) // of its own snapshot
	})
}

func TestAWatcherThatHasSeenTheLastCommandContinuesAfterARestart(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newStores(t, storetest.Options{})
		n := c.Nodes[0]
		c.buy(n, paidPurchase(1))
		index := n.Store().AppliedIndex()
		c.Nodes[1].Lead() // adds entries without commands
		c.upgrade(firstRelease, n)
		endBehind, end := c.watchFrom(n, index-1), c.watchFrom(n, index)
		c.buy(n, paidPurchase(2))
		seen, err := end()
		assert.NoError(t, err)
		assert.Equal(t, "the purchases that the watcher has seen", seen, 1)
		_, err = endBehind()
		assert.ErrorIs(t, "the watcher that has missed a command", err, raftstore.ErrTooFarBehind)
	})
}

func TestBetweenBuildsVerifyAndBackupsTrustTheOneInForce(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newStores(t, storetest.Options{})
		c.upgrade(renamedRelease, c.Nodes[1:]...)
		c.Nodes[0].Lead()
		c.buy(c.Nodes[0], paidPurchase(1))
		v := assert.Must(c.Nodes[1].Store().Verify(c.Ctx()))
		for i, m := range v.Members {
			assert.Equal(t, m.ID+" differs", m.Differs, i > 0)
			assert.Equal(t, m.ID+" runs another build", m.OtherBuild, i > 0)
		}
		assert.Contains(t, c.Nodes[0].Store().Status().Members[1].Problem, "finish the upgrade")

		var archive bytes.Buffer
		assert.NoError(t, c.Nodes[1].Store().SaveSnapshot(c.Ctx(), &archive))
		c.buy(c.Nodes[0], paidPurchase(2))
		assert.NoError(t, c.Nodes[2].Store().RestoreSnapshot(c.Ctx(), &archive))
		assert.Equal(t, "the problems after the switch", c.warnings(c.Nodes...), "")
		c.want("bought paid")
	})
}

func TestANodeIsNotPassedOverBecauseTheOthersKeepCrashing(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newStores(t, storetest.Options{})
		sound, upgraded := c.Nodes[0], c.Nodes[1:]
		c.upgrade(renamedRelease, upgraded...)
		sound.Lead()
		time.Sleep(3 * time.Second)
		c.buy(sound, paidPurchase(1))
		for range 3 { // the sound node is handed the leadership each time, and soon loses its quorum
			for _, n := range upgraded {
				n.Crash()
			}
			time.Sleep(time.Second)
			c.start(renamedRelease, upgraded...)
			time.Sleep(1800 * time.Millisecond)
		}
		time.Sleep(10 * time.Second)
		c.want("bought paid")
	})
}

func TestAWinnerThatIsKnownToDifferHandsOverBeforeItActs(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newStores(t, storetest.Options{})
		sound, differing := c.Nodes[1], c.Nodes[2]
		c.rollOut(misnamedRelease, differing)
		c.buy(sound, freePurchase(1))
		c.Until("the node to know that it differs", func() bool { return differing.Store().Status().Members[2].Differs })
		var acted atomic.Bool
		go func() {
			_ = differing.Store().RunWhileLeader(t.Context(), func(context.Context, uint64) error { acted.Store(true); return nil })
		}()
		term := sound.Store().Status().Term
		assert.NoError(t, sound.Store().Transfer(c.Ctx(), differing.ID))
		c.buy(differing, paidPurchase(2))
		assert.Equal(t, "the elections", sound.Store().Status().Term-term, 2)
		assert.Equal(t, "the node has acted", acted.Load(), false)
	})
}

func TestNodesThatFailDuringASwitchKeepHistory(t *testing.T) {
	testutil.Slow(t)
	for _, ending := range []string{"stop", "crash"} {
		for writes := range int32(4) {
			t.Run(fmt.Sprint(ending, " after ", writes, " writes"), func(t *testing.T) {
				InVirtualTime(t, func(t *testing.T) {
					var left atomic.Int32
					left.Store(-1 << 20)
					reached := make(chan struct{})
					c := newStores(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
						isLeader := cfg.NodeID == "n1"
						cfg.Hooks.Disk = func(_ raftstore.DiskOp, write func() error) error {
							if isLeader && left.Add(-1) == -1 {
								close(reached)
							}
							time.Sleep(2 * time.Millisecond)
							return write()
						}
					}})
					leader := c.Nodes[0]
					old := c.Nodes[1]
					upgraded := c.Nodes[2]
					c.upgrade(renamedRelease, upgraded)
					c.buy(leader, paidPurchase(1))
					left.Store(writes)
					var calls sync.WaitGroup
					calls.Go(func() { _ = leader.Store().Transfer(t.Context(), upgraded.ID) }) // it may fail
					<-reached
					if ending == "crash" {
						leader.Crash()
						calls.Wait()
						assert.Elements(t, "the notes", c.notes(c.Leader()), []string{"bought paid"})
						return
					}
					for _, n := range []*storeNode{old, upgraded, leader} {
						calls.Go(n.Stop)
					}
					calls.Wait()
					c.start(renamedRelease, c.Nodes...)
					c.want("bought paid")
				})
			})
		}
	}
}

func TestTheSettingsOfBuildsRejectMistakes(t *testing.T) {
	t.Parallel()
	cfg := raftstore.Config{NodeID: "n1", DataDir: t.TempDir(), BindAddr: "n1", Build: string(slices.Repeat([]byte{'x'}, 65))}
	assert.ErrorContains(t, cfg.Check(), "at most 64 bytes")
	cfg.Build, cfg.MaxSwitchPause = "", -time.Second
	assert.ErrorContains(t, cfg.Check(), "MaxSwitchPause must not be negative")
}
