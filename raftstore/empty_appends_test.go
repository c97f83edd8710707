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

func TestACommitIsAnnouncedUnlessTheNextEntryCarriesIt(t *testing.T) {
	withRig(t, func(g *rig) {
		g.config.Hooks.BeforeApply = func(Entry) { time.Sleep(time.Millisecond) }
		g.open()
		g.awaitOffice()
		time.Sleep(time.Second)
		count := g.countEmptyAppends(5 * time.Millisecond)
		first := g.begin(func() error { return g.do("a") })
		last := g.begin(func() error { return g.do("b") })
		g.want("the first command", first(), nil)
		g.must(count.Load() == 0, "%d empty appends although an entry follows", count.Load())
		g.want("the last command", last(), nil)
		g.must(count.Load() == 1, "%d empty appends for the last commit, want 1", count.Load())
	})
}

// The successor seems to lag by one entry, because its acknowledgement waits for the disk of the leader.
func TestAHeldAppendDoesNotDelayAHandover(t *testing.T) {
	withRig(t, func(g *rig) {
		g.config.CommitTimeout = time.Second
		g.open()
		g.awaitOffice()
		g.syncTime.Store(int64(10 * time.Millisecond))
		for range 2 { // the second keeps the first's commit from being announced
			g.begin(func() error { return g.do("a") })
		}
		time.Sleep(5 * time.Millisecond)
		g.begin(func() error { return g.Transfer(g.ctx(), "n2") })
		time.Sleep(10 * time.Millisecond)
		g.must(g.successors() == "n2", "it has handed over to %q, want n2", g.successors())
	})
}
