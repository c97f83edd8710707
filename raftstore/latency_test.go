package raftstore_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// medianOf has independent callers, who pause for up to six syncs between their calls. It returns a number of syncs.
func medianOf(callers int, syncTime time.Duration, before, call func()) float64 {
	const calls = 15
	times := make([]time.Duration, callers*calls)
	var all sync.WaitGroup
	for caller := range callers {
		all.Go(func() {
			dice := rand.New(rand.NewPCG(uint64(caller), 0))
			for i := range calls {
				time.Sleep(time.Duration(dice.Int64N(int64(6 * syncTime))))
				before()
				began := time.Now()
				call()
				times[caller*calls+i] = time.Since(began)
			}
		})
	}
	all.Wait()
	slices.Sort(times)
	return float64(times[len(times)/2]) / float64(syncTime)
}

// Messages and computing take no time here, so only syncs and timers count.
func TestLatenciesInSyncs(t *testing.T) {
	for _, syncTime := range []time.Duration{200 * time.Microsecond, 2 * time.Millisecond, 10 * time.Millisecond} {
		t.Run(fmt.Sprint(syncTime), func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) { checkLatencies(t, syncTime) })
		})
	}
}

func checkLatencies(t *testing.T, syncTime time.Duration) {
	c := storetest.Replicate(t, func(sum *int, n int) (int, error) {
		*sum += n
		return *sum, nil
	}, lan(storetest.Options{}))
	leader, follower := c.Leader().Inside(), c.Others(c.Leader())[0].Inside()
	for _, n := range c.Nodes {
		n.Disk.Slow(syncTime)
	}
	ctx := t.Context()
	must := func(n int, err error) int {
		assert.ErrorIs(t, "a call", err, nil)
		return n
	}
	check := func(what string, most float64, callers int, before, call func()) {
		if got := medianOf(callers, syncTime, before, call); got > most {
			t.Errorf("%s takes %.2f syncs, want at most %.2f", what, got, most)
		}
	}
	nothing := func() {}
	write := func() { must(leader.Do(ctx, 1)) }
	var sum int
	forward := func() { sum = must(follower.Do(ctx, 1)) }

	check("a write", 1, 1, nothing, write)
	check("a follower's write", 1, 1, nothing, forward)
	check("a write among 32 callers", 1.7, 32, nothing, write)
	check("a follower's read after a write", 0, 1, forward, func() { must(0, follower.Read(ctx, func(*int) {})) })
	untilOffer := max(float64(2*time.Millisecond)/float64(syncTime)-1, 0)
	check("a follower's watcher", untilOffer, 1, forward, func() { must(0, follower.Wait(ctx, func(n *int) bool { return *n >= sum })) })

	var writers sync.WaitGroup
	defer writers.Wait()
	for range 8 {
		writers.Go(func() {
			for range 100 {
				write()
			}
		})
	}
	check("a read on a busy leader", 0, 2, nothing, func() { must(0, leader.Read(ctx, func(*int) {})) })
	behindSync := 0.0
	if syncTime < time.Millisecond {
		behindSync = 1
	}
	check("a busy follower's read after a write", behindSync, 1, forward, func() { must(0, follower.Read(ctx, func(*int) {})) })
}
