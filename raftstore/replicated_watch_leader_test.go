package raftstore_test

import (
	"context"
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

type watchEnd struct {
	index uint64
	err   error
}

// watchIdly runs WatchWithLeader for half a minute, with the topic "quiet". It reports the first thing that it gets.
func watchIdly(t *testing.T, n *tallyMember, after uint64) <-chan watchEnd {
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
	for _, fault := range []string{"follower", "leader", "full disk"} {
		t.Run(fault, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				c := tallyCluster(t, lanTimers)
				n := c.Leader()
				if fault != "leader" {
					n = c.Others(n)[0]
				}
				other := c.Others(n)[0]
				end := watchIdly(t, n, bumpTimes(t, n, 1))
				time.Sleep(5 * time.Second)
				latest := bumpTimes(t, n, 3)
				if fault == "full disk" {
					n.Disk.Fail(syscall.ENOSPC)
				} else {
					c.Network.Isolate(n.Addr)
				}
				began := time.Now()
				do(t, other.Inside(), bump{Name: "quiet"})
				got := <-end
				if took := time.Since(began); !errors.Is(got.err, raftstore.ErrNoLeader) || got.index != latest || took > 4100*time.Millisecond {
					t.Fatalf("got %d, %v after %v; want %d and ErrNoLeader within 4 seconds", got.index, got.err, took, latest)
				}
				missed := <-watchIdly(t, other, got.index)
				assert.ErrorIs(t, "continuing on another node", missed.err, nil)

				time.Sleep(5 * time.Second) // the check stops, and must start again
				if got := <-watchIdly(t, n, missed.index); !errors.Is(got.err, raftstore.ErrNoLeader) || got.index != missed.index ||
					errors.Is(got.err, context.DeadlineExceeded) {
					t.Errorf("a new watcher that is ahead of the node got %d, %v", got.index, got.err)
				}
				_, err := firstChange(t, n, latest)
				assert.ErrorIs(t, "a watcher that has not asked", err, context.DeadlineExceeded)

				c.Network.Heal()
				n.Disk.Heal()
				end = watchIdly(t, n, bumpTimes(t, n, 0))
				time.Sleep(5 * time.Second)
				n.Stop()
				assert.ErrorIs(t, "a watcher after the fault", (<-end).err, raftstore.ErrClosed)
			})
		})
	}
}

func TestAFailoverDoesNotEndAWatch(t *testing.T) {
	for _, profile := range []raftstore.Profile{raftstore.LAN, raftstore.WAN} {
		for name, fault := range map[string]func(*storetest.Network, *tallyMember){
			"crash":     func(_ *storetest.Network, n *tallyMember) { n.Crash() },
			"partition": func(network *storetest.Network, n *tallyMember) { network.Isolate(n.Addr) },
		} {
			t.Run(profile.Name+"/"+name, func(t *testing.T) {
				inVirtualTime(t, func(t *testing.T) {
					c := tallyCluster(t, func(cfg *raftstore.Config) { cfg.Profile = profile })
					leader := c.Leader()
					index, followers := bumpTimes(t, leader, 1), c.Others(leader)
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
