package clustertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestAWatcherContinuesOnAnotherNodeWithoutGapOrRepetition(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := TallyCluster(t)
		leader := c.Leader()
		other := c.Others(leader)[0].Inside()
		const writers, each = 10, 20
		var wg sync.WaitGroup
		defer wg.Wait()
		for range writers {
			wg.Go(func() {
				for range each {
					other.Do(t.Context(), Bump{Name: "a"})
					time.Sleep(time.Millisecond)
				}
			})
		}
		time.Sleep(3 * time.Millisecond)
		total := 0
		index, err := leader.Inside().ReadWithIndex(c.Ctx(), func(s *tallies) { total = *s.Total })
		assert.ErrorIs(t, "read", err, nil)
		for _, n := range []*tallyNode{leader.Inside(), other} {
			for change, err := range n.Watch(c.Ctx(), index) {
				if index = change.Index; err != nil {
					assert.ErrorIs(t, "watch", err, raftstore.ErrClosed)
				}
				for _, e := range change.Commands {
					if total++; e.Result != total || e.Command.Now.IsZero() {
						t.Fatalf("got %+v, want the result %d and a time", e, total)
					}
				}
				if total == writers*each {
					return
				}
				if leader.Up() {
					leader.Crash()
				}
			}
		}
		t.Errorf("saw %d commands, want %d", total, writers*each)
	})
}

func TestAWatcherGetsOnlyItsTopicsAndLearnsOfARestore(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := TallyCluster(t)
		n := c.Leader().Inside()
		var archive bytes.Buffer
		assert.ErrorIs(t, "save", n.SaveSnapshot(c.Ctx(), &archive), nil)
		for _, b := range []Bump{{Name: "other"}, {Name: ""}, {Name: "a", In: time.Second}} {
			n.Do(c.Ctx(), b)
		}
		var got []string
		for change, err := range n.Watch(c.Ctx(), 0, "a", "") {
			if err != nil {
				assert.ErrorIs(t, "watch", err, raftstore.ErrTooFarBehind)
				break
			}
			e := change.Commands[0]
			if got = append(got, fmt.Sprintf("%s %d %v", e.Command.Name, e.Result, errors.Is(e.Err, errNoName))); len(got) == 3 {
				assert.ErrorIs(t, "restore", n.RestoreSnapshot(c.Ctx(), &archive), nil)
			}
		}
		if want := []string{" 0 true", "a 1 false", "a 2 false"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestTopicsAreRefusedIfTheProgramIsNotPrepared(t *testing.T) {
	c := storetest.Replicate(t, (*account).apply, OneNode)
	var err error
	for _, err = range c.Nodes[0].Inside().Watch(c.Ctx(), 0, "topic") {
		break
	}
	if !strings.Contains(fmt.Sprint(err), "WatchTopics") {
		t.Errorf("got the error %v, want one that names WatchTopics", err)
	}
}

func TestAWatchEndsWithItsProgressAndRefusesAnIndexFromAnotherLog(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		n := TallyCluster(t).Leader().Inside()
		Do(t, n, Bump{Name: "other"})
		applied := n.AppliedIndex()
		for after, want := range map[uint64]error{0: context.DeadlineExceeded, 1000: raftstore.ErrTooFarBehind} {
			for change, err := range n.Watch(within(t, time.Second), after, "quiet") {
				assert.ErrorIs(t, "watch", err, want)
				if change.Index != max(after, applied) {
					t.Errorf("the watch ended at index %d, want %d", change.Index, max(after, applied))
				}
			}
		}
	})
}

type watchEnd struct {
	index uint64
	err   error
}

// watchIdly runs WatchWithLeader for half a minute, with the topic "quiet". It reports the first thing that it gets.
func watchIdly(t *testing.T, n *TallyMember, after uint64) <-chan watchEnd {
	changes, end := n.Inside().WatchWithLeader(within(t, 30*time.Second), after, "quiet"), make(chan watchEnd, 1)
	go func() {
		for change, err := range changes {
			end <- watchEnd{change.Index, err}
			return
		}
	}()
	return end
}

func TestAWatcherLearnsThatItsNodeHasLostTheLeader(t *testing.T) {
	testutil.Slow(t)
	for _, fault := range []string{"follower", "leader", "full disk"} {
		t.Run(fault, func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				c := TallyCluster(t, LANTimers)
				n := c.Leader()
				if fault != "leader" {
					n = c.Others(n)[0]
				}
				other := c.Others(n)[0]
				end := watchIdly(t, n, BumpTimes(t, n, 1))
				time.Sleep(5 * time.Second)
				latest := BumpTimes(t, n, 3)
				if fault == "full disk" {
					n.Disk.Fail(syscall.ENOSPC)
				} else {
					c.Network.Isolate(n.Addr)
				}
				began := time.Now()
				Do(t, other.Inside(), Bump{Name: "quiet"})
				got := <-end
				if took := time.Since(began); !errors.Is(got.err, raftstore.ErrNoLeader) || got.index != latest || took > 4100*time.Millisecond {
					t.Fatalf("got %d, %v after %v; want %d and ErrNoLeader within 4 seconds", got.index, got.err, took, latest)
				}
				missed := <-watchIdly(t, other, got.index)
				assert.ErrorIs(t, "continuing on another node", missed.err, nil)

				time.Sleep(5 * time.Second) // the check stops, and must start again
				got = <-watchIdly(t, n, missed.index)
				assert.ErrorIs(t, "a new watcher that is ahead of the node", got.err, raftstore.ErrNoLeader)
				assert.Equal(t, "the index of a new watcher that is ahead of the node", got.index, missed.index)
				if errors.Is(got.err, context.DeadlineExceeded) {
					t.Errorf("a new watcher that is ahead of the node: got the error %v, want one that is not context.DeadlineExceeded",
						got.err)
				}
				_, err := firstChange(t, n, latest)
				assert.ErrorIs(t, "a watcher that has not asked", err, context.DeadlineExceeded)

				c.Network.Heal()
				n.Disk.Heal()
				end = watchIdly(t, n, BumpTimes(t, n, 0))
				time.Sleep(5 * time.Second)
				n.Stop()
				assert.ErrorIs(t, "a watcher after the fault", (<-end).err, raftstore.ErrClosed)
			})
		})
	}
}

func TestAFailoverDoesNotEndAWatch(t *testing.T) {
	for _, profile := range []raftstore.Profile{raftstore.LAN, raftstore.WAN} {
		for name, fault := range map[string]func(*storetest.Network, *TallyMember){
			"crash":     func(_ *storetest.Network, n *TallyMember) { n.Crash() },
			"partition": func(network *storetest.Network, n *TallyMember) { network.Isolate(n.Addr) },
		} {
			t.Run(profile.Name+"/"+name, func(t *testing.T) {
				InVirtualTime(t, func(t *testing.T) {
					c := TallyCluster(t, func(cfg *raftstore.Config) { cfg.Profile = profile })
					leader := c.Leader()
					index, followers := BumpTimes(t, leader, 1), c.Others(leader)
					c.Applied()
					fault(c.Network, leader)
					first, second := watchIdly(t, followers[0], index), watchIdly(t, followers[1], index)
					assert.ErrorIs(t, "one watch", (<-first).err, context.DeadlineExceeded)
					assert.ErrorIs(t, "the other", (<-second).err, context.DeadlineExceeded)
				})
			})
		}
	}
}

func TestAWatcherCannotContinueAcrossARecovery(t *testing.T) {
	for _, count := range []int{1, 2} {
		t.Run(fmt.Sprint(count), func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				c := TallyCluster(t, LANTimers)
				early := BumpTimes(t, c.Nodes[0], 1)
				end := BumpTimes(t, c.Nodes[0], 1)
				c.Nodes[0].Crash()
				lost := BumpTimes(t, c.Nodes[1], 12)
				EachMember(c.Running(), (*TallyMember).Crash)
				survivors := c.Nodes[:count]
				RecoverTallies(t, survivors...)
				EachMember(survivors, (*TallyMember).Start)
				BumpTimes(t, survivors[0], 20)

				joiner := c.Add()
				c.Try("a join", func(ctx context.Context) error {
					return survivors[0].Store().Join(ctx, raftstore.Peer{ID: joiner.ID, Addr: joiner.Addr}, true)
				})
				WantFreshIndexes(t, c.Running(), 0, early, end, lost)
			})
		})
	}
}

func TestAWatcherCannotContinueInAnotherRecoveryOfTheSameData(t *testing.T) {
	for _, count := range []int{1, 2} {
		t.Run(fmt.Sprint(count), func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				c := TallyCluster(t, LANTimers, func(cfg *raftstore.Config) { cfg.LogStore = raftstore.Bolt })
				seen := []uint64{BumpTimes(t, c.Nodes[0], 1)}
				c.Applied()
				EachMember(c.Nodes, (*TallyMember).Crash)
				survivors, copies := c.Nodes[:count], t.TempDir()+"/"
				for _, n := range survivors {
					assert.ErrorIs(t, "the copy", os.CopyFS(copies+n.ID, os.DirFS(n.Dir)), nil)
				}
				for _, commands := range []int{5, 15} {
					RecoverTallies(t, survivors...)
					EachMember(survivors, (*TallyMember).Start)
					BumpTimes(t, survivors[0], commands)
					seen = append(seen, WantFreshIndexes(t, survivors, seen...))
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
	InVirtualTime(t, func(t *testing.T) {
		c := TallyCluster(t, LANTimers)
		BumpTimes(t, c.Nodes[0], 1)
		c.Applied()
		EachMember(c.Nodes, (*TallyMember).Crash)
		RecoverTallies(t, c.Nodes...)
		EachMember(c.Nodes, (*TallyMember).Start)
		index := BumpTimes(t, c.Nodes[0], 1)
		EachMember(c.Nodes, (*TallyMember).Crash)
		EachMember(c.Nodes, (*TallyMember).Start)
		BumpTimes(t, c.Nodes[0], 1)
		_, err := firstChange(t, c.Nodes[0], index)
		assert.ErrorIs(t, "the watch", err, nil)
	})
}

// The indexes decide the election, and release 0.6.0 may recover some of the survivors.
func TestSurvivorsKeepTheirIndexesHoweverOftenEachIsRecovered(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		c.Leader().Propose([]byte("before"))
		c.Applied()
		for _, n := range c.Nodes {
			n.Crash()
		}
		var skips []uint64
		for i, n := range c.Nodes {
			assert.ErrorIs(t, "more entries", appendOffline(n.Dir, "more", 3-i), nil)
			before, err := raftstore.Inspect(n.Dir, "")
			assert.ErrorIs(t, "the inspection", err, nil)
			for range i + 1 {
				assert.ErrorIs(t, "the recovery", raftstore.RecoverPeers(n.Dir, "", &List{}, peersOf(c.Nodes)), nil)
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
	InVirtualTime(t, func(t *testing.T) {
		c := TallyCluster(t, LANTimers)
		BumpTimes(t, c.Nodes[0], 1)
		var seen []uint64
		for range 2 {
			var archive bytes.Buffer
			assert.ErrorIs(t, "the backup", c.Leader().Store().SaveSnapshot(c.Ctx(), &archive), nil)
			lost := BumpTimes(t, c.Nodes[0], 12)
			seen = append(seen, lost)
			EachMember(c.Nodes, (*TallyMember).Crash)

			c = TallyCluster(t, LANTimers)
			BumpTimes(t, c.Nodes[0], 1)
			assert.ErrorIs(t, "the restore", c.Leader().Store().RestoreSnapshot(c.Ctx(), &archive), nil)
			BumpTimes(t, c.Nodes[0], 25)
			if index := WantFreshIndexes(t, c.Nodes, seen...); index < lost+999e9 {
				t.Errorf("the indexes go from %d to %d, want a long way forward", lost, index)
			}
		}
		assert.ErrorIs(t, "a snapshot on one node", c.Nodes[0].Store().SaveSnapshot(c.Ctx(), io.Discard), nil)
		EachMember(c.Nodes, (*TallyMember).Crash)
		EachMember(c.Nodes, (*TallyMember).Start)
		WantFreshIndexes(t, c.Nodes, seen...)
	})
}

func TestAWatcherLearnsThatItsSurvivorHasGoneBack(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := TallyCluster(t, LANTimers)
		BumpTimes(t, c.Nodes[0], 1)
		c.Applied()
		EachMember(c.Nodes, (*TallyMember).Crash)
		ahead := c.Nodes[2]
		assert.ErrorIs(t, "more entries", appendOffline(ahead.Dir, "more", 12), nil)
		RecoverTallies(t, c.Nodes...)
		EachMember(c.Nodes[:2], (*TallyMember).Start)
		BumpTimes(t, c.Nodes[0], 20)
		c.Network.Isolate(ahead.Addr)
		ahead.Start()
		stale := ahead.Store().AppliedIndex()
		time.AfterFunc(time.Second, c.Network.Heal)
		_, err := firstChange(t, ahead, stale)
		assert.ErrorIs(t, "the watch", err, raftstore.ErrTooFarBehind)
		WantFreshIndexes(t, c.Nodes, stale)
	})
}

func TestEverythingShowsTheSameIndexAfterAMove(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		var archive bytes.Buffer
		assert.ErrorIs(t, "the backup", TallyCluster(t, LANTimers).Leader().Store().SaveSnapshot(t.Context(), &archive), nil)
		var before, inspected, after atomic.Uint64
		c := TallyCluster(t, LANTimers, func(cfg *raftstore.Config) {
			cfg.Hooks.BeforeApply = func(e raftstore.Entry) { before.Store(e.Index) }
			cfg.Hooks.AfterApply = func(e raftstore.Entry, _ func() error) { after.Store(e.Index) }
			cfg.Hooks.Inspect = func(call any) {
				inspected.Store(call.(typed.ApplyCall).Index)
				call.(typed.ApplyCall).Apply()
			}
		})
		n := c.Leader()
		assert.ErrorIs(t, "the restore", n.Store().RestoreSnapshot(c.Ctx(), &archive), nil)
		want := WantFreshIndexes(t, c.Nodes)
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
