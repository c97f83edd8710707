package raftstore

import (
	"bytes"
	"fmt"
	"io"
	"reflect"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

func TestTheLogTimeOfAnotherNodeCountsUnlessItsStateWasReplaced(t *testing.T) {
	const replacedAt = 10
	restored, heard := time.Unix(100, 0), time.Unix(200, 0)
	for applied, want := range map[uint64]time.Time{replacedAt - 1: restored, replacedAt: heard} {
		c := LogClock{Clock: func() time.Time { return time.Unix(1e9, 0) }}
		c.observePeer(heard, applied)
		c.beforeRestore(replacedAt)
		c.Reset(restored)
		first := c.Now()
		c.observePeer(heard, applied)
		if !first.Equal(want) || !c.Now().Equal(want) {
			t.Errorf("with a node at index %d, the log time is %v and then %v, want %v", applied, first, c.Now(), want)
		}
	}
}

func TestTheLogTimeMakesUpForNoneOfSeveralPauses(t *testing.T) {
	now := time.Unix(1e9, 0)
	c := LogClock{Clock: func() time.Time { return now }}
	for i := range uint64(3) {
		before := c.Now()
		c.pause(i+1, before)
		now = now.Add(time.Minute)
		c.resume()
		now = now.Add(time.Second)
		assert.Equal(t, "the log time that has passed", c.Now().Sub(before), time.Second)
	}
}

type stopwatch struct{ Laps int }

type lap struct{ Timed }

// openStopwatch starts the node as a Replicated. logTime executes a command, and returns its time.
func (g *rig) openStopwatch(cfg Config) (logTime func() time.Time) {
	node, err := Replicate(g.ctx(), cfg, func(s *stopwatch, l lap) (time.Time, error) {
		s.Laps++
		return l.Now, nil
	})
	g.want("Replicate", err, nil)
	g.t.Cleanup(node.Crash)
	g.Store = node.Store
	return func() time.Time {
		now, err := node.Do(g.ctx(), lap{})
		g.want("a command", err, nil)
		return now
	}
}

func TestANewLeaderStampsNoCommandBeforeItKnowsTheLogTime(t *testing.T) {
	withRig(t, func(g *rig) {
		var ahead atomic.Int64
		g.config.Clock = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		logTime := g.openStopwatch(g.config)
		g.awaitOffice()
		g.want("a snapshot without a log time", g.SaveSnapshot(g.ctx(), io.Discard), nil)
		first := logTime()
		g.Crash()

		ahead.Store(int64(time.Hour))
		g.play(storesAfter(func() { time.Sleep(LAN.Heartbeat) }))
		logTime = g.openStopwatch(g.config)
		g.until("the election", g.IsLeader)
		g.must(logTime().Sub(first) < time.Minute, "the log time has jumped with the node's clock")
	})
}

func TestALeaderTakesTheLogTimeOnlyFromNodesWithTheSameHistory(t *testing.T) {
	withRig(t, func(g *rig) {
		other := g.config
		other.DataDir, other.Peers = g.t.TempDir(), other.Peers[:1]
		logTime := g.openStopwatch(other)
		later := logTime().Add(time.Hour)
		var archive bytes.Buffer
		g.want("the backup of another cluster", g.SaveSnapshot(g.ctx(), &archive), nil)
		g.Crash()

		logTime = g.openStopwatch(g.config)
		g.awaitOffice()
		hear := func(cluster string) {
			g.n2.play(script{hello: func(h *liveness.Hello) { h.Cluster, h.LogTimeMs = cluster, later.UnixMilli() }})
			g.n2.monitor.RenewHello()
			synctest.Wait()
			g.n2.play(script{})
		}
		hear("other")
		g.must(logTime().Before(later), "it has taken the time of another cluster")
		hear(g.Status().Cluster)
		g.must(!logTime().Before(later), "it has ignored the time of a member")
		g.want("the restore", g.RestoreSnapshot(g.ctx(), &archive), nil)
		g.must(logTime().Before(later), "the time of the replaced state has outlasted the restore")
	})
}

func TestEachVisitsTheRemainingTimersByName(t *testing.T) {
	var timers Timers[int]
	for i, name := range []string{"d", "c", "b", "a"} {
		timers.Set(name, time.UnixMilli(int64(10+i)), i)
	}
	var visited []string
	timers.Each(func(name string, at time.Time, command int) {
		visited = append(visited, fmt.Sprint(name, " ", at.UnixMilli(), " ", at.Location(), " ", command))
		timers.Cancel("c")
	})
	assert.Elements(t, "the timers", visited, []string{"a 13 UTC 3", "b 12 UTC 2", "d 10 UTC 0"})
}

func TestTimersThatWouldNeverFireAreRefused(t *testing.T) {
	type (
		two        struct{ A, B Timers[int] }
		unexported struct{ timers Timers[int] }
		unstored   struct {
			A Timers[int] `json:"-"`
		}
	)
	for _, state := range []any{two{}, unexported{timers: Timers[int]{}}, unstored{}, []Timers[int]{}} {
		_, err := typed.FindTimers(reflect.TypeOf(state), reflect.TypeFor[Timers[int]]())
		assert.ErrorContains(t, err, "would never fire")
	}
}

func TestACommandThatIsAPointerGetsItsTimeUnlessItIsNil(t *testing.T) {
	at := typed.Times{Log: time.UnixMilli(7)}
	var command *Timed
	setTimes(&command, at)
	command = new(Timed)
	setTimes(&command, at)
	assert.Equal(t, "the time", command.Now.UnixMilli(), 7)
}
