package raftstore

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// countEmptyAppends counts those to n2, without heartbeats. The followers take this long to store an entry.
func (g *rig) countEmptyAppends(store time.Duration) *atomic.Int64 {
	count := new(atomic.Int64)
	g.n3.play(storesAfter(func() { time.Sleep(store) }))
	g.n2.play(script{append: func(q *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) {
		if len(q.Entries) > 0 {
			time.Sleep(store)
		} else if q.PrevLogEntry > 0 {
			count.Add(1)
		}
	}})
	return count
}

func TestEmptyAppendsOfAnIdleLeader(t *testing.T) {
	asLeader(t, func(g *rig) {
		time.Sleep(5 * time.Second)
		count := g.countEmptyAppends(0)
		time.Sleep(10 * time.Second)
		g.must(count.Load() <= 10, "%d empty appends in 10 seconds, want at most one a second", count.Load())
	})
}

func TestEmptyAppendsOfABusyLeader(t *testing.T) {
	type load struct {
		store time.Duration
		most  int64
	}
	cases := map[string]load{"fast disks": {300 * time.Microsecond, 1}, "slow disks": {50 * time.Millisecond, 51}}
	eachCase(t, asLeader, cases, func(g *rig, c load) {
		count := g.countEmptyAppends(c.store)
		for range 50 {
			g.want("a command", g.do("a"), nil)
		}
		g.must(count.Load() <= c.most, "%d empty appends for 50 commands, want at most %d", count.Load(), c.most)
	})
}
