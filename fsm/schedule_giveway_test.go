package fsm

import (
	"math/rand/v2"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
)

func submittedBy(user string) func(*fsmpb.SubmitDriver) {
	return func(c *fsmpb.SubmitDriver) { c.User = user }
}

// While the backfill's run is queued, its owner's limit would hold back the regular run, which then has an
// allowance of its own. Once the backfill gives way, the regular run needs the shared allowance, which is full.
func TestABackfillGivesWayToARunThatThenFindsNoRoom(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.MaxDrivers = 2 })
	n.quota(&Quota{User: AnyUser, Running: 1})
	task := n.launch(n.submit(submittedBy("eve")))
	n.submit(submittedBy("eve"))
	s := newSchedule("nightly", OverlapQueue)
	s.Driver.User = "bob"
	n.ok(NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s})
	n.ok(NumberAdvanceSchedule, &fsmpb.AdvanceSchedule{Name: "nightly", Revision: n.schedule("nightly").Revision, NextMs: n.now + minuteMs})
	backfill := n.backfill("nightly", 1).DriverId
	n.submit(submittedBy("ann"))
	n.status(task, TaskFinished)

	if run := n.advance("nightly"); run != "" {
		t.Fatalf("%s was submitted to a full queue", run)
	}
	due := n.schedule("nightly").QueuedMs
	for _, d := range n.launchable() { // this fails for a backfill that is still held
		n.status(n.launch(d.ID), TaskFinished)
	}
	if d, _ := n.s.Driver(backfill); d.State != DriverFinished {
		t.Errorf("the backfill's run is %s, want %s", d.State, DriverFinished)
	}
	if times := n.runAll(); len(times) != 1 || times[0] != due {
		t.Errorf("runs for %v, want one for %d", times, due)
	}
}

// Whatever happens to schedules in a full queue with limits, Apply returns, and no run is left behind.
func TestNoScheduleStallsInAFullQueueWithLimits(t *testing.T) {
	for seed := range uint64(40) {
		dice := rand.New(rand.NewPCG(seed, 0))
		one := func(of ...string) string { return of[dice.IntN(len(of))] }
		n, names := subscribed(t), []string{"ann", "bob"}
		n.policy(func(p *Policy) { p.MaxDrivers = 1 + dice.Int32N(3) })
		for _, name := range names {
			s := newSchedule(name, one(Overlaps...))
			s.Driver.User = name
			n.ok(NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s})
			n.ok(NumberAdvanceSchedule, &fsmpb.AdvanceSchedule{Name: name, Revision: n.schedule(name).Revision, NextMs: n.now + minuteMs})
		}
		for step := range int64(100) {
			switch name := one(names...); dice.IntN(6) {
			case 0:
				n.quota(&Quota{User: one("ann", "bob", "eve", AnyUser), Running: dice.Uint32N(2)})
			case 1:
				n.do(NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "driver-", User: one("ann", "eve", ""), Cores: 1, MemMib: 1024})
			case 2:
				n.do(NumberRunSchedule, &fsmpb.RunSchedule{Name: name, TimesMs: []int64{step + 1}, Kind: string(RunBackfill)})
			case 3:
				n.do(NumberAdvanceSchedule, n.due(name))
			default:
				if queued := n.launchable(); len(queued) > 0 {
					n.do(NumberKillDriver, &fsmpb.KillDriver{DriverId: queued[dice.IntN(len(queued))].ID})
				}
			}
		}
		for queued := n.launchable(); len(queued) > 0; queued = n.launchable() {
			n.do(NumberKillDriver, &fsmpb.KillDriver{DriverId: queued[0].ID})
		}
		for _, name := range names {
			ms, _ := n.schedule(name).firstWaiting()
			if ms != 0 {
				t.Errorf("seed %d: the queue has nothing to launch: got %s waiting, want no waiting time: %+v",
					seed, name, n.schedule(name))
			}
			if n.s.Counts().Waiting != 0 {
				t.Errorf("seed %d: the waiting drivers: got %v, want 0", seed, n.s.Counts().Waiting)
			}
		}
	}
}

// waitingBehindQueuedRun returns a node with a full queue, in which a regular run is due and the queued run that
// start has submitted is ahead of it. Killing other makes room.
func waitingBehindQueuedRun(t *testing.T, start func(*node) string) (n *node, ahead, other string) {
	n = subscribed(t)
	n.policy(func(p *Policy) { p.MaxDrivers = 2 })
	n.scheduled("nightly", OverlapQueue)
	ahead, other = start(n), n.submit(submittedBy("ann"))
	if run := n.advance("nightly"); run != "" {
		t.Fatalf("%s was submitted to a full queue", run)
	}
	return n, ahead, other
}

// extraRuns submits a run of each kind that gives way.
var extraRuns = map[RunKind]func(*node) string{
	RunBackfill: func(n *node) string { return n.backfill("nightly", 1).DriverId },
	RunAgain: func(n *node) string {
		run := n.advance("nightly")
		n.status(n.launch(run), TaskFailed)
		return n.resubmit(run)
	},
}

func (n *node) wantGivenWay(ahead string) {
	n.t.Helper()
	if runs := n.launchable(); len(runs) != 1 || runs[0].Run.Kind != RunRegular || !n.driver(ahead).Run.Held {
		n.t.Errorf("%s has not given way: %+v, want it held, and only a regular run launchable", ahead, n.schedule("nightly"))
	}
}

func TestAQueuedRunGivesWayAsSoonAsTheQueueHasRoom(t *testing.T) {
	for kind, start := range extraRuns {
		t.Run(string(kind), func(t *testing.T) {
			n, ahead, other := waitingBehindQueuedRun(t, start)
			if !n.schedule("nightly").Blocked {
				t.Error("the run waits for room, but the schedule is not blocked")
			}
			n.s = restored(t, snapshot(t, n.s))
			n.kill(other)
			n.wantGivenWay(ahead)
		})
	}
}

func TestARunThatIsQueuedAgainGivesWay(t *testing.T) {
	for kind, start := range extraRuns {
		t.Run(string(kind), func(t *testing.T) {
			n, ahead, other := waitingBehindQueuedRun(t, start)
			n.policy(func(p *Policy) { p.MaxDrivers = 1 })
			task := n.launch(ahead)
			if n.schedule("nightly").Blocked {
				t.Error("the run waits for one that was launched, but the schedule is blocked")
			}
			n.policy(func(p *Policy) { p.MaxDrivers = 2 })
			n.kill(other)
			n.status(task, TaskDropped)
			n.wantGivenWay(ahead)
		})
	}
}
