package fsm

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// blockedCases has the ways in which the queue can be full for many users at once.
var blockedCases = map[string][]*Quota{
	"no quotas":      nil,
	"limited users":  {{User: AnyUser, Running: 1000}},
	"a queue's room": {{User: AnyUser, Running: 1000}, {Queue: "default", TotalCores: 1e6}},
	"a paused queue": {{Queue: "default", Paused: true}},
}

// withBlockedUsers returns a node whose queue is full, with a blocked schedule for each user.
func withBlockedUsers(t testing.TB, users int, quotas []*Quota) *node {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.MaxDrivers = 3 })
	for _, q := range quotas {
		n.quota(q)
	}
	n.fill("", "ann")
	for i := range users {
		s := newSchedule(fmt.Sprint("user", i), schedule.OverlapAllow)
		s.Driver.User = s.Name
		n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s})
		n.ok(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: s.Name, TimesMs: []int64{startMs}})
	}
	return n
}

// makeRoom kills a queued driver, so that a run starts, and blocks another run of the same schedule.
func (n *node) makeRoom() {
	first, _ := n.s.records.waiting.Min()
	n.kill(first.ID)
	started, _ := n.s.records.waiting.Max()
	n.now++
	n.ok(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: started.Run.Schedule, TimesMs: []int64{n.now}})
}

func BenchmarkBlockedSchedules(b *testing.B) {
	for name, quotas := range blockedCases {
		n := withBlockedUsers(b, 2000, quotas)
		for entry, apply := range map[string]func(){"refused": func() { n.fill("", "ann") }, "room": n.makeRoom} {
			b.Run(name+"/"+entry, func(b *testing.B) {
				n.t = b
				b.ReportAllocs()
				for b.Loop() {
					apply()
				}
			})
		}
	}
}

func TestBlockedSchedulesAreNotCheckedAgainForEachEntry(t *testing.T) {
	for name, quotas := range blockedCases {
		allocations := func(users int) float64 {
			n := withBlockedUsers(t, users, quotas)
			return testing.AllocsPerRun(20, func() {
				n.fill("", "ann")
				n.makeRoom()
			})
		}
		if few, many := allocations(30), allocations(300); many > few+100 {
			t.Errorf("%s: %v allocations with 30 blocked schedules, and %v with 300; want at most 100 more", name, few, many)
		}
	}
}

// naiveFirstUnblocked is the definition of firstUnblocked.
func naiveFirstUnblocked(t *txn) (first *Schedule) {
	refusal := countedAdmission(&View{records: t.records.copy(), scalars: t.scalars})
	t.records.schedules.Scan(func(_ string, s *Schedule) bool {
		if s.Blocked && refusal(s.group()) == "" && (first == nil || startsBefore(s, first)) {
			first = s
		}
		return true
	})
	return first
}

// checkedEntry does what Apply does with a command, and compares each choice of a blocked schedule with the
// definition. It returns the number of choices.
func checkedEntry[C any](n *node, apply func(*txn, C) *fsmpb.Result, c C) (chosen int) {
	n.index++
	t := &txn{State: n.s, index: n.index, timeMs: n.now, clockMs: n.logMs(), set: n.set}
	apply(t, c)
	for ; t.records.blocked.Len() > 0; chosen++ {
		got, want := t.firstUnblocked(), naiveFirstUnblocked(t)
		if got != want {
			n.t.Fatalf("entry %d starts %+v, want %+v", n.index, got, want)
		}
		if got == nil {
			break
		}
		t.startRuns(got.Name)
	}
	return chosen
}

func TestTheFirstUnblockedScheduleFollowsEveryChange(t *testing.T) {
	random, n := rand.New(rand.NewPCG(3, 4)), subscribed(t)
	n.policy(func(p *Policy) { p.MaxDrivers = 3 })
	oneOf := func(names ...string) string { return names[random.IntN(len(names))] }
	submission := func() *fsmpb.SubmitDriver {
		return &fsmpb.SubmitDriver{
			IdPrefix: "d-", Queue: oneOf("", "etl", "night"), User: oneOf("", "ann", "bob", "eve"),
			Cores: float64(1 + random.IntN(2)), MemMib: 1024, ExecutorCores: float64(2 * random.IntN(2)),
		}
	}
	chosen, entries := 0, testutil.Sample(4000, 10_000)
	for range entries {
		name, v := fmt.Sprint("s", random.IntN(30)), n.s.View()
		var queued []*Driver
		v.Waiting(func(d *Driver) bool { queued = append(queued, d); return true })
		switch step := random.IntN(100); {
		case step < 2:
			q := &Quota{Running: random.Uint32N(3), TotalCores: float64(random.IntN(8)), Paused: random.IntN(8) == 0}
			if q.User = oneOf("", "", "", "ann", "bob", AnyUser); q.User == "" {
				q.Queue = oneOf("default", "etl")
				q.GuaranteedCores = float64(random.IntN(2))
			}
			chosen += checkedEntry(n, applySetQuota, &fsmpb.SetQuota{Quota: q})
		case step < 3:
			p := DefaultPolicy()
			p.MaxDrivers, p.MaxDriversCountsLaunched = random.Int32N(6), random.IntN(10) == 0
			p.FairShares = random.IntN(2) == 0
			if random.IntN(2) == 0 {
				p.MaxDrivers = v.Policy().MaxDrivers
			}
			chosen += checkedEntry(n, applySetPolicy, p)
		case step < 4: // another set's rules, or a node that starts from scratch
			if random.IntN(2) == 0 {
				(&txn{State: n.s, set: 10}).firstUnblocked()
			} else if random.IntN(4) == 0 {
				n.s.records.resetAllowances(allowanceRules{})
			}
		case step < 10:
			c := &fsmpb.SetSchedule{Schedule: newSchedule(name, oneOf(schedule.OverlapAllow, schedule.OverlapQueue))}
			c.Schedule.Driver = submission()
			if old, found := v.Schedule(name); found {
				c.Revision = old.Revision
			}
			chosen += checkedEntry(n, applySetSchedule, c)
		case step < 13:
			chosen += checkedEntry(n, applyGiveSchedule, &fsmpb.GiveSchedule{Name: name, Owner: oneOf("ann", "bob")})
		case step < 15:
			chosen += checkedEntry(n, applyDeleteSchedule, &fsmpb.DeleteSchedule{Name: name})
		case step < 50:
			chosen += checkedEntry(n, applyRunSchedule, &fsmpb.RunSchedule{Name: name, TimesMs: []int64{startMs + random.Int64N(20)}})
		case step < 55 || len(queued) == 0:
			chosen += checkedEntry(n, applySubmitDriver, submission())
		case step < 65:
			chosen += checkedEntry(n, applyKillDriver, &fsmpb.KillDriver{DriverId: queued[random.IntN(len(queued))].ID})
		case step < 85:
			n.tryLaunch(queued[random.IntN(len(queued))].ID)
		default:
			if id, _, found := v.records.active.GetAt(random.IntN(3)); found {
				n.status(id, fsmpb.TaskFinished)
			}
		}
		if s := naiveFirstUnblocked(&txn{State: n.s, set: n.set}); s != nil {
			t.Fatalf("after entry %d, there is room for a run of %+v; want it started", n.index, s)
		}
	}
	if chosen < entries/50 {
		t.Errorf("only %d choices were compared, want at least %d", chosen, entries/50)
	}
}

func TestAScheduleIsUnblockedWhenExecutorsUseUpItsLimit(t *testing.T) {
	n := withBlockedUsers(t, 2, []*Quota{{User: "user1", TotalCores: 4}})
	checkedEntry(n, func(tx *txn, executor Usage) *fsmpb.Result {
		tx.records.charge([]Account{{User: "user1"}}, executor, 1)
		return ok()
	}, UsageOf(4, 1024))
	if s := n.schedule("user1"); s.Blocked || len(s.Runs) != 1 || !n.schedule("user0").Blocked {
		t.Errorf("user1: %d runs, blocked %t; user0: blocked %t; want 1 run and only user0 blocked",
			len(s.Runs), s.Blocked, n.schedule("user0").Blocked)
	}
}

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
	s := newSchedule("nightly", schedule.OverlapQueue)
	s.Driver.User = "bob"
	n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s})
	n.ok(fsmpb.NumberAdvanceSchedule,
		&fsmpb.AdvanceSchedule{Name: "nightly", Revision: n.schedule("nightly").Revision, NextMs: n.now + minuteMs})
	backfill := n.backfill("nightly", 1).DriverId
	n.submit(submittedBy("ann"))
	n.status(task, fsmpb.TaskFinished)

	if run := n.advance("nightly"); run != "" {
		t.Fatalf("%s was submitted to a full queue", run)
	}
	due := n.schedule("nightly").queuedMs()
	for _, d := range n.launchable() { // this fails for a backfill that is still held
		n.status(n.launch(d.ID), fsmpb.TaskFinished)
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
			s := newSchedule(name, one(schedule.Overlaps...))
			s.Driver.User = name
			n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s})
			n.ok(fsmpb.NumberAdvanceSchedule, &fsmpb.AdvanceSchedule{Name: name, Revision: n.schedule(name).Revision, NextMs: n.now + minuteMs})
		}
		for step := range int64(100) {
			switch name := one(names...); dice.IntN(6) {
			case 0:
				n.quota(&Quota{User: one("ann", "bob", "eve", AnyUser), Running: dice.Uint32N(2)})
			case 1:
				n.do(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "driver-", User: one("ann", "eve", ""), Cores: 1, MemMib: 1024})
			case 2:
				n.do(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: name, TimesMs: []int64{step + 1}, Kind: string(fsmpb.RunBackfill)})
			case 3:
				n.do(fsmpb.NumberAdvanceSchedule, n.due(name))
			default:
				if queued := n.launchable(); len(queued) > 0 {
					n.do(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: queued[dice.IntN(len(queued))].ID})
				}
			}
		}
		for queued := n.launchable(); len(queued) > 0; queued = n.launchable() {
			n.do(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: queued[0].ID})
		}
		for _, name := range names {
			ms := n.schedule(name).firstWaiting().Ms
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
	n.scheduled("nightly", schedule.OverlapQueue)
	ahead, other = start(n), n.submit(submittedBy("ann"))
	if run := n.advance("nightly"); run != "" {
		t.Fatalf("%s was submitted to a full queue", run)
	}
	return n, ahead, other
}

// extraRuns submits a run of each kind that gives way.
var extraRuns = map[RunKind]func(*node) string{
	fsmpb.RunBackfill: func(n *node) string { return n.backfill("nightly", 1).DriverId },
	fsmpb.RunAgain: func(n *node) string {
		run := n.advance("nightly")
		n.status(n.launch(run), fsmpb.TaskFailed)
		return n.resubmit(run)
	},
}

func (n *node) wantGivenWay(ahead string) {
	n.t.Helper()
	if runs := n.launchable(); len(runs) != 1 || runs[0].Run.Kind != fsmpb.RunRegular || !n.driver(ahead).Run.Held {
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
			n.status(task, fsmpb.TaskDropped)
			n.wantGivenWay(ahead)
		})
	}
}

func TestAManualRunOfAPausedScheduleLeavesItsDelayedTimes(t *testing.T) {
	s := &Schedule{Paused: true, Waiting: []WaitingTime{{1000, fsmpb.WaitDelayed}, {2001, fsmpb.WaitRequested}}}
	assert.Equal(t, "the time that runs", s.firstWaiting().Ms, 2001)
	s.dropWaiting(s.firstWaiting())
	assert.Elements(t, "waiting", s.Waiting, []WaitingTime{{1000, fsmpb.WaitDelayed}})
}

func TestManyBlockedSchedulesStartOverSeveralEntries(t *testing.T) {
	n := withBlockedUsers(t, maxRecordsPerEntry+1, nil)
	before := n.s.Counts().Waiting
	n.policy(func(p *Policy) { p.MaxDrivers = 2 * maxRecordsPerEntry })
	assert.Equal(t, "runs after one entry", n.s.Counts().Waiting-before, maxRecordsPerEntry)
	n.kill("nobody")
	assert.Equal(t, "runs after the next", n.s.Counts().Waiting-before, maxRecordsPerEntry+1)
}

// The queue's limit holds back the large run but not the small one, so they use different allowances.
func TestBlockedRunsOfASeparateQueueStartInTheOrderOfTheirTimes(t *testing.T) {
	for _, order := range [][]string{{"small", "large"}, {"large", "small"}} {
		n := subscribed(t)
		n.submit(nil) // uses up the shared allowance
		n.quota(&Quota{Queue: "etl", GuaranteedCores: 1, TotalCores: 2})
		n.policy(func(p *Policy) { p.MaxDrivers = 0 })
		for i, name := range order {
			s := newSchedule(name, schedule.OverlapAllow)
			s.Driver.Queue, s.Driver.Cores = "etl", map[string]float64{"small": 1, "large": 4}[name]
			n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s})
			n.ok(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: name, TimesMs: []int64{startMs + int64(i)}})
		}
		n.policy(func(p *Policy) { p.MaxDrivers = 1 })
		var started []string
		for _, d := range n.launchable()[1:] {
			started = append(started, d.Run.Schedule)
		}
		assert.Elements(t, "runs", started, order)
	}
}
