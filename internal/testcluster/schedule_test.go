package testcluster_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// client returns a client that knows all nodes.
func clientOf(t *testing.T, c *testcluster.Cluster) *client.Client {
	t.Helper()
	var servers []string
	for _, n := range c.Running() {
		servers = append(servers, n.Inside().RESTURL())
	}
	cl, err := client.New(client.Config{Dialer: c.Loopback, Servers: servers})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

func scheduled(cron string) api.NewSchedule {
	return api.NewSchedule{ScheduleTimes: api.ScheduleTimes{Cron: cron, Keep: 1000, Overlap: schedule.OverlapAllow},
		Submission: api.CreateRequest{
			EnvironmentVariables: map[string]string{}, SparkProperties: map[string]string{
				"spark.app.name": "run", "spark.mesos.dispatcher.command": "true", "spark.driver.cores": "0.1", "spark.driver.memory": "32m", "spark.mesos.driver.memoryOverhead": "0",
			},
		}}
}

// times returns the times of all runs that a node knows.
func timesOf(n *testcluster.Node, name string) (times []int64) {
	v := n.State().View()
	s, found := v.Schedule(name)
	if !found {
		return nil
	}
	for _, id := range s.Runs {
		if d, found := v.Driver(id); found {
			times = append(times, d.Run.TimeMs)
		}
	}
	return times
}

// endedRuns counts the finished runs of schedules.
func endedRuns(n *testcluster.Node) (runs int) {
	n.State().View().Finished(func(d *fsm.Driver) bool {
		if d.Run.Schedule != "" {
			runs++
		}
		return true
	})
	return runs
}

// The leader dies at each step of a run. Each second still has one run, and none is left out.
func TestEachScheduledTimeRunsOnceWhicheverNodeDies(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		c.WaitReady()
		cl := clientOf(t, c)
		seconds := scheduled("@every 1s")
		seconds.Submission.SparkProperties["spark.mesos.dispatcher.command"] = c.Journal.RunFor("run", 0, 0)
		if _, err := cl.SetSchedule(c.Ctx(), "seconds", seconds, ""); err != nil {
			t.Fatal(err)
		}
		for _, place := range []string{dispatcher.FailRunDue, dispatcher.FailRunCommitted, dispatcher.FailRunDue, dispatcher.FailIntentCommitted} {
			before := len(timesOf(c.WaitReady(), "seconds"))
			crashed := c.WaitTriggered(c.Arm(place, testcluster.ActionCrash))
			leader := c.WaitReady()
			c.Until("runs under the next leader", func() bool { return len(timesOf(leader, "seconds")) > before+2 })
			crashed.Start()
		}
		if _, err := clientOf(t, c).PauseSchedule(c.Ctx(), "seconds", "enough"); err != nil { // nodes have new ports after a restart
			t.Fatal(err)
		}
		leader := c.WaitReady()
		times := timesOf(leader, "seconds")
		if !slices.IsSorted(times) || len(slices.Compact(slices.Clone(times))) != len(times) {
			t.Errorf("scheduled times of the runs = %v, want them strictly increasing", times)
		}
		s, _ := leader.State().View().Schedule("seconds")
		if left := (times[len(times)-1]-times[0])/1000 + 1 - int64(len(times)); left > int64(s.Missed) { // the first times may have been missed, too
			t.Errorf("%d seconds have no run, but %d were missed: %v", left, s.Missed, times)
		}
		c.Until("the runs to finish", func() bool { return endedRuns(leader) == len(times) })
		c.Same()
		c.Must(c.Check(leader, true)) // runs for different times may overlap
	})
}

// All nodes are down for three days. Afterwards there is one run, for the latest time.
func TestAScheduleCatchesUpWithOneRunAfterAnOutage(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var away atomic.Int64
		clock := func() time.Time { return time.Now().Add(time.Duration(away.Load())) }
		c := testcluster.New(t, testcluster.Options{Tune: func(d *dispatcher.Config, _ *raftstore.Config) { d.Clock = clock }})
		c.WaitReady()
		minute := scheduled("* * * * *")
		if _, err := clientOf(t, c).SetSchedule(c.Ctx(), "minutes", minute, ""); err != nil {
			t.Fatal(err)
		}
		next := func(n *testcluster.Node) int64 {
			s, ok := n.State().View().Schedule("minutes")
			if !ok {
				return 0 // a follower has not applied it yet
			}
			return s.NextMs
		}
		for _, n := range c.Nodes() {
			c.Until("the next time", func() bool { return next(n) > 0 })
		}
		runs := len(timesOf(c.Leader(), "minutes"))
		for _, n := range c.Nodes() {
			n.Crash()
		}
		away.Store(int64(72 * time.Hour))
		back := clock()
		for _, n := range c.Nodes() {
			n.Start()
		}
		leader := c.WaitReady()
		c.Until("the run", func() bool { return len(timesOf(leader, "minutes")) > runs && next(leader) > clock().UnixMilli() })
		times := timesOf(leader, "minutes")
		if len(times) > runs+2 { // the second run is that of a new minute
			t.Errorf("the number of runs: got %d, want at most %d", len(times), runs+2)
		} else if time.UnixMilli(times[runs]).Before(back.Add(-time.Minute)) {
			t.Errorf("the first new run: got the time %v, want at most a minute before %v", time.UnixMilli(times[runs]), back)
		}
		if s, _ := leader.State().View().Schedule("minutes"); s.Missed != 1000 {
			t.Errorf("%d missed", s.Missed)
		}
	})
}

// Whoever leads, runs start when most clocks say so, and none of them early or twice.
func TestScheduledRunsStayInOrderUnderLeadersWithWrongClocks(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		by := map[string]time.Duration{"n1": 0, "n2": 5 * time.Minute, "n3": -4 * time.Second}
		c := testcluster.New(t, testcluster.Options{Tune: func(d *dispatcher.Config, r *raftstore.Config) {
			d.Clock = func() time.Time { return time.Now().Add(by[r.NodeID]) }
		}})
		right, ahead, behind := c.Node(0), c.Node(1), c.Node(2)
		right.Lead()
		c.WaitReady()
		cl := clientOf(t, c)
		if _, err := cl.SetSchedule(c.Ctx(), "seconds", scheduled("@every 1s"), ""); err != nil {
			t.Fatal(err)
		}
		for _, leader := range []*testcluster.Node{right, ahead, behind} {
			leader.Lead()
			c.WaitReady()
			known := len(timesOf(leader, "seconds"))
			c.Until("more runs", func() bool { return len(timesOf(leader, "seconds")) > known+2 })
			times := timesOf(leader, "seconds")
			if !slices.IsSorted(times) || len(slices.Compact(slices.Clone(times))) != len(times) {
				t.Errorf("scheduled times of the runs = %v, want them strictly increasing", times)
			}
			// A leader measures the other clocks over the network, so its estimate can be slightly ahead.
			if time.UnixMilli(times[len(times)-1]).After(time.Now().Add(500 * time.Millisecond)) {
				t.Errorf("the last run is for %v, want a time in the past", time.UnixMilli(times[len(times)-1]))
			}
		}
		c.Until("the clock to be reported", func() bool {
			list, err := cl.Cluster(c.Ctx())
			return err == nil && slices.ContainsFunc(list.Nodes, func(n api.ClusterNode) bool { return n.Warning != "" })
		})
	})
}

// Everybody's nightly job is due at once, and there is room for a few.
func TestManySchedulesThatAreDueTogetherEachRunOnce(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		const schedules = 60
		var away atomic.Int64
		conf := map[string]string{"spark.mesos.maxDrivers": "10"}
		c := testcluster.New(t, testcluster.Options{Conf: conf, Tune: func(d *dispatcher.Config, _ *raftstore.Config) {
			d.Clock = func() time.Time { return time.Now().Add(time.Duration(away.Load())) }
		}})
		leader := c.WaitReady()
		cl := clientOf(t, c)
		daily := scheduled("0 0 * * *")
		daily.Overlap = schedule.OverlapForbid
		for i := range schedules {
			if _, err := cl.SetSchedule(c.Ctx(), fmt.Sprintf("s%02d", i), daily, ""); err != nil {
				t.Fatal(err)
			}
		}
		c.Until("the next times", func() bool {
			known := 0
			leader.State().View().Schedules(func(s *fsm.Schedule) bool {
				if s.NextMs > 0 {
					known++
				}
				return true
			})
			return known == schedules
		})
		away.Store(int64(24 * time.Hour))
		c.Until("the nodes to agree on the time", func() bool {
			return !slices.ContainsFunc(c.Nodes(), func(n *testcluster.Node) bool {
				return slices.ContainsFunc(n.Store().Status().Members, func(m raftstore.Member) bool { return m.ClockAhead.Abs() > time.Hour })
			})
		})
		leader.Crash() // the next one looks at its clock at once
		next := c.WaitReady()
		c.Until("all runs", func() bool { return endedRuns(next) == schedules })
		next.State().View().Schedules(func(s *fsm.Schedule) bool {
			if len(s.Runs) != 1 || s.Skipped+s.Missed > 0 {
				t.Errorf("schedule = %+v, want 1 run and none skipped or missed", s)
			}
			return true
		})
	})
}
