package raftstore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

type tallyMember = storetest.Node[*tallyNode]

func lanTimers(cfg *raftstore.Config) { cfg.Profile = raftstore.LAN }

// bumpTimes executes commands, and returns the index from which a watcher would continue after them.
func bumpTimes(t *testing.T, n *tallyMember, times int) uint64 {
	t.Helper()
	for range times {
		do(t, n.Inside(), bump{Name: "a"})
	}
	index, err := n.Inside().ReadWithIndex(within(t, time.Minute), func(*tallies) {})
	assert.ErrorIs(t, "the read", err, nil)
	return index
}

func recoverTallies(t *testing.T, survivors ...*tallyMember) {
	t.Helper()
	var peers []raftstore.Peer
	for _, n := range survivors {
		peers = append(peers, raftstore.Peer{ID: n.ID, Addr: n.Addr})
	}
	for _, n := range survivors {
		assert.ErrorIs(t, "the recovery", raftstore.RecoverPeers(n.Dir, "", raftstore.MachineFor(n.Config(), (*tallies).apply), peers), nil)
	}
}

func eachMember(nodes []*tallyMember, f func(*tallyMember)) {
	for _, n := range nodes {
		f(n)
	}
}

func firstChange(t *testing.T, n *tallyMember, after uint64) (change raftstore.Change[bump, int], err error) {
	t.Helper()
	for change, err = range n.Inside().Watch(within(t, time.Minute), after) {
		break
	}
	return change, err
}

// wantFreshIndexes checks that the nodes refuse some indexes, and agree on their own. It returns the latest of those.
func wantFreshIndexes(t *testing.T, nodes []*tallyMember, refused ...uint64) uint64 {
	t.Helper()
	for _, n := range nodes {
		bumpTimes(t, n, 0)
	}
	from := bumpTimes(t, nodes[0], 0)
	to := bumpTimes(t, nodes[0], 1)
	for _, n := range nodes {
		if change, err := firstChange(t, n, from); err != nil || change.Index != to || to >= 1<<45 {
			t.Fatalf("after index %d, %s yields %d, %v; want %d, and far less than 2^53", from, n.ID, change.Index, err, to)
		}
		read, err := n.Store().Linearize(t.Context())
		st := n.Store().Status()
		if got := [...]uint64{read, n.Store().AppliedIndex(), st.Applied, st.Commit, st.LastIndex}; got != [...]uint64{to, to, to, to, to} {
			t.Errorf("%s reports the indexes %d, %v; want %d", n.ID, got, err, to)
		}
		for _, index := range refused {
			if change, err := firstChange(t, n, index); !errors.Is(err, raftstore.ErrTooFarBehind) {
				t.Errorf("%s continues after the old index %d with %d, %v", n.ID, index, change.Index, err)
			}
		}
	}
	return to
}

func TestAWatcherCannotContinueAcrossARecovery(t *testing.T) {
	for _, count := range []int{1, 2} {
		t.Run(fmt.Sprint(count), func(t *testing.T) {
			inBothFormats(t, func(t *testing.T, f dataFormat) {
				c := tallyCluster(t, lanTimers, f.set)
				early := bumpTimes(t, c.Nodes[0], 1)
				end := bumpTimes(t, c.Nodes[0], 1)
				c.Nodes[0].Crash()
				lost := bumpTimes(t, c.Nodes[1], 12)
				eachMember(c.Running(), (*tallyMember).Crash)
				survivors := c.Nodes[:count]
				recoverTallies(t, survivors...)
				eachMember(survivors, (*tallyMember).Start)
				bumpTimes(t, survivors[0], 20)

				joiner := c.Add()
				c.Try("a join", func(ctx context.Context) error {
					return survivors[0].Store().Join(ctx, raftstore.Peer{ID: joiner.ID, Addr: joiner.Addr}, true)
				})
				wantFreshIndexes(t, c.Running(), 0, early, end, lost)
			})
		})
	}
}

func TestAWatcherCannotContinueInAnotherRecoveryOfTheSameData(t *testing.T) {
	for _, count := range []int{1, 2} {
		t.Run(fmt.Sprint(count), func(t *testing.T) {
			inBothFormats(t, func(t *testing.T, f dataFormat) {
				c := tallyCluster(t, lanTimers, f.set, func(cfg *raftstore.Config) { cfg.LogStore = raftstore.Bolt })
				seen := []uint64{bumpTimes(t, c.Nodes[0], 1)}
				c.Applied()
				eachMember(c.Nodes, (*tallyMember).Crash)
				survivors, copies := c.Nodes[:count], t.TempDir()+"/"
				for _, n := range survivors {
					assert.ErrorIs(t, "the copy", os.CopyFS(copies+n.ID, os.DirFS(n.Dir)), nil)
				}
				for _, commands := range []int{5, 15} {
					recoverTallies(t, survivors...)
					eachMember(survivors, (*tallyMember).Start)
					bumpTimes(t, survivors[0], commands)
					seen = append(seen, wantFreshIndexes(t, survivors, seen...))
					for _, n := range survivors {
						n.Crash()
						assert.ErrorIs(t, "going back", errors.Join(os.RemoveAll(n.Dir), os.CopyFS(n.Dir, os.DirFS(copies+n.ID))), nil)
					}
				}
			})
		})
	}
}

func TestAWatcherContinuesAcrossARestartOfRecoveredNodes(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f dataFormat) {
		c := tallyCluster(t, lanTimers, f.set)
		bumpTimes(t, c.Nodes[0], 1)
		c.Applied()
		eachMember(c.Nodes, (*tallyMember).Crash)
		recoverTallies(t, c.Nodes...)
		eachMember(c.Nodes, (*tallyMember).Start)
		index := bumpTimes(t, c.Nodes[0], 1)
		eachMember(c.Nodes, (*tallyMember).Crash)
		eachMember(c.Nodes, (*tallyMember).Start)
		bumpTimes(t, c.Nodes[0], 1)
		_, err := firstChange(t, c.Nodes[0], index)
		assert.ErrorIs(t, "the watch", err, nil)
	})
}

// The indexes decide the election, and release 0.6.0 may recover some of the survivors.
func TestSurvivorsKeepTheirIndexesHoweverOftenEachIsRecovered(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{})
		c.Leader().Propose([]byte("before"))
		c.Applied()
		for _, n := range c.Nodes {
			n.Crash()
		}
		var skips []uint64
		for i, n := range c.Nodes {
			assert.ErrorIs(t, "more entries", raftstore.AppendOffline(n.Dir, "more", 3-i), nil)
			before, err := raftstore.Inspect(n.Dir, "")
			assert.ErrorIs(t, "the inspection", err, nil)
			for range i + 1 {
				assert.ErrorIs(t, "the recovery", raftstore.RecoverPeers(n.Dir, "", &list{}, peersOf(c.Nodes)), nil)
			}
			after, err := raftstore.Inspect(n.Dir, "")
			assert.ErrorIs(t, "the inspection", err, nil)
			skips = append(skips, after.SnapshotIndex-before.LastIndex)
		}
		if [3]uint64(skips) != [3]uint64{} {
			t.Errorf("the nodes have skipped %d indexes, want none", skips)
		}
	})
}

func TestAWatcherCannotContinueAcrossAMove(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f dataFormat) {
		c := tallyCluster(t, lanTimers, f.set)
		bumpTimes(t, c.Nodes[0], 1)
		var seen []uint64
		for range 2 {
			var archive bytes.Buffer
			assert.ErrorIs(t, "the backup", c.Leader().Store().SaveSnapshot(c.Ctx(), &archive), nil)
			lost := bumpTimes(t, c.Nodes[0], 12)
			seen = append(seen, lost)
			eachMember(c.Nodes, (*tallyMember).Crash)

			c = tallyCluster(t, lanTimers, f.set)
			bumpTimes(t, c.Nodes[0], 1)
			assert.ErrorIs(t, "the restore", c.Leader().Store().RestoreSnapshot(c.Ctx(), &archive), nil)
			bumpTimes(t, c.Nodes[0], 25)
			if index := wantFreshIndexes(t, c.Nodes, seen...); index < lost+999e9 {
				t.Errorf("the indexes go from %d to %d, want a long way forward", lost, index)
			}
		}
		assert.ErrorIs(t, "a snapshot on one node", c.Nodes[0].Store().SaveSnapshot(c.Ctx(), io.Discard), nil)
		eachMember(c.Nodes, (*tallyMember).Crash)
		eachMember(c.Nodes, (*tallyMember).Start)
		wantFreshIndexes(t, c.Nodes, seen...)
	})
}

func TestAWatcherLearnsThatItsSurvivorHasGoneBack(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f dataFormat) {
		c := tallyCluster(t, lanTimers, f.set)
		bumpTimes(t, c.Nodes[0], 1)
		c.Applied()
		eachMember(c.Nodes, (*tallyMember).Crash)
		ahead := c.Nodes[2]
		assert.ErrorIs(t, "more entries", raftstore.AppendOffline(ahead.Dir, "more", 12), nil)
		recoverTallies(t, c.Nodes...)
		eachMember(c.Nodes[:2], (*tallyMember).Start)
		bumpTimes(t, c.Nodes[0], 20)
		c.Network.Isolate(ahead.Addr)
		ahead.Start()
		stale := ahead.Store().AppliedIndex()
		time.AfterFunc(time.Second, c.Network.Heal)
		_, err := firstChange(t, ahead, stale)
		assert.ErrorIs(t, "the watch", err, raftstore.ErrTooFarBehind)
		wantFreshIndexes(t, c.Nodes, stale)
	})
}

func TestNodesAgreeOnTheirIndexesAgainAfterARollback(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f dataFormat) {
		c := tallyCluster(t, lanTimers, f.set)
		old := bumpTimes(t, c.Nodes[0], 1)
		c.Applied()
		eachMember(c.Nodes, (*tallyMember).Crash)
		recoverTallies(t, c.Nodes...)
		eachMember(c.Nodes, (*tallyMember).Start)
		index := wantFreshIndexes(t, c.Nodes, old)
		for _, n := range c.Nodes {
			n.Store().LoseOffsets()
			time.Sleep(5 * time.Second)
			index += 2 // one tick, and one command
			if got := wantFreshIndexes(t, c.Nodes, old); got != index {
				t.Fatalf("after the rollback of %s, the index is %d, want %d", n.ID, got, index)
			}
		}
	})
}

func TestEverythingShowsTheSameIndexAfterAMove(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f dataFormat) {
		var archive bytes.Buffer
		assert.ErrorIs(t, "the backup", tallyCluster(t, lanTimers, f.set).Leader().Store().SaveSnapshot(t.Context(), &archive), nil)
		var before, inspected, after atomic.Uint64
		c := tallyCluster(t, lanTimers, f.set, func(cfg *raftstore.Config) {
			cfg.Hooks.BeforeApply = func(e raftstore.Entry) { before.Store(e.Index) }
			cfg.Hooks.AfterApply = func(e raftstore.Entry, _ func() error) { after.Store(e.Index) }
			cfg.Hooks.Inspect = func(call any) {
				inspected.Store(call.(typed.Call).Index)
				call.(typed.Call).Apply()
			}
		})
		n := c.Leader()
		assert.ErrorIs(t, "the restore", n.Store().RestoreSnapshot(c.Ctx(), &archive), nil)
		want := wantFreshIndexes(t, c.Nodes)
		assert.ErrorIs(t, "Wait", n.Inside().Wait(c.Ctx(), func(*tallies) bool { return true }), nil)
		v, err := n.Store().Verify(c.Ctx())
		assert.ErrorIs(t, "Verify and a snapshot", errors.Join(err, n.Store().SaveSnapshot(c.Ctx(), io.Discard)), nil)
		got := map[string]uint64{
			"BeforeApply": before.Load(), "Inspect": inspected.Load(), "AfterApply": after.Load(),
			"Verify": v.Index, "SnapshotAt": n.Store().Status().SnapshotAt,
		}
		for _, n := range append(c.Others(n), n) {
			n.Crash()
			info, err := raftstore.Inspect(n.Dir, "")
			assert.ErrorIs(t, "the inspection", err, nil)
			got["the directory of "+n.ID] = info.LastIndex
		}
		for name, index := range got {
			if index != want {
				t.Errorf("%s has the index %d, want %d", name, index, want)
			}
		}
	})
}
