package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// checkGroups checks that the groups and the allowances each hold every queued driver once.
func checkGroups(t fataler, v *View) {
	grouped := 0
	v.Groups(func(d *Driver, size int) bool {
		for grouped += size; d != nil; d, size = v.NextInGroup(d), size-1 {
			known, _ := v.Driver(d.ID)
			if known != d {
				t.Fatalf("driver %s in a group: got the record %+v, want the current one, %+v", d.ID, d, known)
			}
			if d.State != DriverQueued {
				t.Fatalf("the state of %s in a group: got %s, want %s", d.ID, d.State, DriverQueued)
			}
		}
		if size != 0 {
			t.Fatalf("the size of a group is off by %d", size)
		}
		return true
	})
	b := v.Backlog()
	for _, n := range b.Held {
		b.Shared += n
	}
	waiting := 0
	v.Waiting(func(d *Driver) bool {
		if !d.Held() {
			waiting++
		}
		return true
	})
	if grouped != waiting || b.Shared != waiting {
		t.Fatalf("%d drivers are queued, %d in groups, %d in allowances; want equal numbers", waiting, grouped, b.Shared)
	}
}

// fill submits drivers until one is refused. It returns how many were accepted, and the refusal.
func (n *node) fill(queue, user string) (accepted int, refusal string) {
	for ; ; accepted++ {
		if r := n.do(fsmpb.NumberSubmitDriver,
			&fsmpb.SubmitDriver{IdPrefix: "d-", Queue: queue, User: user, Cores: 1, MemMib: 1024}); r.DriverId == "" {
			wantCode(n.t, r.Code, CodeQueueFull)
			return accepted, r.Message
		}
	}
}

func TestHeldDriversHaveTheirOwnAllowance(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.MaxDrivers = 5 })
	n.quota(&Quota{User: "ann", Running: 1})
	n.quota(&Quota{Queue: "etl", TotalCores: 1})
	n.quota(&Quota{Queue: "night", Paused: true})
	for _, c := range []struct {
		queue, user string
		accepted    int
		refusal     string
	}{
		{"etl", "ann", 1 + 5, "the --running limit of user ann holds back 5 drivers"},
		{"etl", "bob", 5, "the --total-cores limit of queue 'etl' holds back 5 drivers"},
		{"night", "ann", 5, "the pause of queue 'night' holds back 5 drivers"},
		{"", "bob", 5 - 1, queueFull}, // one of ann's only waits for an agent
	} {
		if accepted, refusal := n.fill(c.queue, c.user); accepted != c.accepted || !strings.HasPrefix(refusal, queueFull) || !strings.Contains(refusal, c.refusal) {
			t.Errorf("%s in %q: %d accepted, then %q; want %d, then %q with %q", c.user, c.queue, accepted, refusal, c.accepted, queueFull, c.refusal)
		}
	}
	b := restored(t, snapshot(t, n.s)).View().Backlog()
	if b.Shared != 5 || !maps.Equal(b.Held, map[Account]int{ann: 5, etl: 5, {Queue: "night"}: 5}) {
		t.Errorf("backlog %+v, want 5 shared, and 5 held each for ann, etl and night", b)
	}
}

func TestAnotherQueuesBacklogDoesNotLockOut(t *testing.T) {
	for name, c := range map[string]struct {
		set          uint32
		fairShares   bool
		etl, another int // how many drivers and scheduled runs each queue gets after the default one is full
	}{
		"a queue with a guarantee":       {set: CommandVersion, etl: 5},
		"any queue with fair shares":     {set: CommandVersion, fairShares: true, etl: 5, another: 5},
		"unless the entries are earlier": {set: commandset.QueueBacklogSince - 1, fairShares: true},
	} {
		t.Run(name, func(t *testing.T) {
			n := subscribed(t)
			n.set = c.set
			n.policy(func(p *Policy) { p.MaxDrivers, p.FairShares = 5, c.fairShares })
			n.quota(&Quota{Queue: "etl", GuaranteedCores: 2})
			n.fill("", "ann")
			for queue, want := range map[string]int{"etl": c.etl, "another": c.another} {
				accepted, _ := n.fill(queue, "bob")
				assert.Equal(t, "the drivers accepted in "+queue, accepted, want)
			}
		})
	}
}

func TestABlockedScheduleOfAGuaranteedQueueWaitsOnlyForThatQueue(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.MaxDrivers = 1 })
	n.quota(&Quota{Queue: "etl", GuaranteedCores: 2})
	n.fill("", "ann")
	s := newSchedule("nightly", schedule.OverlapAllow)
	s.Driver.Queue = "etl"
	n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s})
	n.ok(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "nightly", TimesMs: []int64{startMs, startMs + 1, startMs + 2}})
	assert.Equal(t, "the runs at first", len(n.schedule("nightly").Runs), 1)
	n.launch(n.schedule("nightly").Runs[0])
	assert.Equal(t, "the runs after a launch", len(n.schedule("nightly").Runs), 2)
}

func TestAnotherQueuesLaunchedDriversDoNotLockOutAGuaranteedQueue(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.MaxDrivers, p.MaxDriversCountsLaunched = 1, true })
	n.quota(&Quota{Queue: "etl", GuaranteedCores: 2})
	submit := func(queue string) *fsmpb.Result {
		return n.do(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "d-", Queue: queue})
	}
	n.launch(n.submit(nil))
	assert.Equal(t, "the refusal in another queue", submit("ml").Message, queueFull)
	n.set = commandset.QueueBacklogSince - 1
	assert.Equal(t, "the refusal of an earlier entry", submit("etl").Message, queueFull)
	n.set = commandset.QueueBacklogSince
	own := submit("etl")
	wantCode(t, own.Code, CodeOK)
	assert.Equal(t, "the refusal in etl", submit("etl").Message,
		queueFull+" in queue 'etl', which has all the waiting drivers that spark.mesos.maxDrivers allows")

	s := newSchedule("nightly", schedule.OverlapAllow)
	s.Driver.Queue = "etl"
	n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s})
	n.ok(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "nightly", TimesMs: []int64{startMs}})
	assert.Equal(t, "the runs at first", len(n.schedule("nightly").Runs), 0)
	n.launch(own.DriverId)
	assert.Equal(t, "the runs after the queue's own driver has been launched", len(n.schedule("nightly").Runs), 1)
}

func TestARefusalInAGuaranteedQueueNamesItsCause(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.MaxDrivers = 2 })
	n.quota(&Quota{Queue: "etl", GuaranteedCores: 2})
	n.quota(&Quota{User: "ann", Running: 1})
	n.fill("", "bob")
	_, refusal := n.fill("etl", "ann")
	assert.Contains(t, refusal, queueFull+": the --running limit of user ann holds back 2 drivers")
	_, refusal = n.fill("etl", "bob")
	assert.Equal(t, "the refusal of a user without a limit", refusal,
		queueFull+" in queue 'etl', which has all the waiting drivers that spark.mesos.maxDrivers allows")
}

func TestAWeightIsKeptUntilItIsCleared(t *testing.T) {
	n := subscribed(t)
	weight := func() float64 { return restored(t, snapshot(t, n.s)).View().Quota("etl", "").GetWeight() }
	n.set = commandset.FairSharesSince - 1
	n.quota(&Quota{Queue: "etl", Running: 1, Weight: 3})
	assert.Equal(t, "the weight after an earlier entry", weight(), 0)
	n.set = commandset.FairSharesSince
	n.quota(&Quota{Queue: "etl", Weight: 3})
	n.quota(&Quota{Queue: "etl", Running: 2})
	assert.Equal(t, "the weight after another change", weight(), 3)
	n.ok(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &Quota{Queue: "etl"}, ClearWeight: true})
	assert.Equal(t, "whether a quota is left", n.s.HasQuotas(), false)
	for _, q := range []*Quota{{Queue: "etl", Weight: -1}, {User: "ann", Weight: 1}} {
		wantCode(t, n.do(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: q}).Code, CodeMalformed)
	}
}

func TestEarlierEntriesHaveOneAllowance(t *testing.T) {
	n := subscribed(t)
	n.set = commandset.SharingSince - 1
	n.quota(&Quota{Queue: "night", Paused: true})
	n.fill("night", "ann")
	if accepted, refusal := n.fill("", "bob"); accepted != 0 || refusal != queueFull {
		t.Errorf("%d accepted, then %q; want 0, then %q", accepted, refusal, queueFull)
	}
}

func TestABlockedScheduleHoldsUpNoOther(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.MaxDrivers = 1 })
	n.quota(&Quota{User: "ann", Paused: true})
	shared := n.submit(nil)
	for i, user := range []string{"ann", "bob", "eve"} {
		s := newSchedule(user, schedule.OverlapAllow)
		s.Driver.User = user
		n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s})
		n.ok(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: user, TimesMs: []int64{startMs + int64(i), startMs + 10 + int64(i)}})
	}
	n.launch(shared)
	n.launch(n.schedule("bob").Runs[0])
	for user, want := range map[string]int{"ann": 1, "bob": 1, "eve": 1} {
		if s := n.schedule(user); len(s.Runs) != want || !s.Blocked {
			t.Errorf("%s has the runs %v, blocked %t; want %d runs and blocked", user, s.Runs, s.Blocked, want)
		}
	}
}

func TestADriverWithoutRoomForItsExecutorIsHeld(t *testing.T) {
	n := subscribed(t)
	n.quota(&Quota{Queue: "etl", TotalCores: 16})
	for range 6 {
		n.submit(func(c *fsmpb.SubmitDriver) { c.Queue, c.ExecutorCores = "etl", 8 })
	}
	b := n.s.View().Backlog()
	assert.Equal(t, "Shared", b.Shared, 1)
	assert.Equal(t, "Held[etl]", b.Held[etl], 5)
}

// countedBacklog is the definition of the backlog. It also returns what each account would hold.
func countedBacklog(v *View) (Backlog, map[Account]Usage) {
	b, added := Backlog{Held: map[Account]int{}, ByQueue: map[string]int{}}, map[Account]Usage{}
	v.Groups(func(d *Driver, n int) bool {
		accounts := d.Accounts()
		if !v.QuotaOf(accounts[0]).GetPaused() {
			slices.Reverse(accounts)
		}
		for _, a := range accounts {
			if _, found := added[a]; !found {
				added[a] = v.Usage(a)
			}
			fit, _ := added[a].countFitting(v.QuotaOf(a), d.requiredRoom(), n)
			if fit < n {
				b.Held[a] += n - fit
			}
			added[a], n = added[a].plus(d.requiredRoom(), fit), fit
		}
		b.Shared += n
		b.ByQueue[d.Accounts()[0].Queue] += n
		return true
	})
	return b, added
}

// checkBacklog compares the backlogs of a View and of Apply with the definition.
func checkBacklog(t fataler, s *State) {
	v := s.View()
	want, usage := countedBacklog(v)
	if got := v.Backlog(); got.Shared != want.Shared || !maps.Equal(got.Held, want.Held) {
		t.Fatalf("the backlog is %+v, want %+v", got, want)
	}
	if got := v.Backlog().ByQueue; v.Policy().FairShares && !maps.Equal(got, want.ByQueue) {
		t.Fatalf("the backlog by queue is %v, want %v", got, want.ByQueue)
	}
	kept := s.records.currentAllowances(allowanceRulesOf(v.Policy(), CommandVersion))
	if got := kept.shared(&s.records); got != want.Shared {
		t.Fatalf("for Apply, %d drivers share an allowance, want %d", got, want.Shared)
	}
	for a, used := range usage {
		if got := kept.account(&s.records, a); got.held != want.Held[a] || got.quota != nil && got.usage != used {
			t.Fatalf("for %s, Apply counts %+v and %d held, want %+v and %d", a, got.usage, got.held, used, want.Held[a])
		}
	}
	users, queues := map[string]bool{}, map[string]bool{}
	for g := range v.records.groups.Scan {
		users[g.user], queues[g.queue] = true, true
	}
	for s := range v.records.blocked.Scan {
		users[s.group().user], queues[s.group().queue] = true, true
	}
	if len(kept.users) != len(users) || len(kept.queues) != len(queues) {
		t.Fatalf("Apply keeps %d users and %d queues, want %d and %d", len(kept.users), len(kept.queues), len(users), len(queues))
	}
}

// countedAdmission is the definition of admit. It returns a function that gives the message of a refusal, or "".
func countedAdmission(v *View) func(groupKey) string {
	b, usage := countedBacklog(v)
	p := v.Policy()
	return func(k groupKey) string {
		if v.Counts().Limited(p) < int(p.MaxDrivers) {
			return ""
		}
		if p.MaxDriversCountsLaunched && !hasGuarantee(v.Quota(k.queue, "")) {
			return queueFull
		}
		accounts := k.pivot().Accounts()
		if !v.QuotaOf(accounts[0]).GetPaused() {
			slices.Reverse(accounts)
		}
		for _, a := range accounts {
			switch limit := cmp.Or(usage[a], v.Usage(a)).Exceeds(v.QuotaOf(a), k.pivot().requiredRoom()); {
			case limit == "":
			case b.Held[a] < int(p.MaxDrivers):
				return ""
			default:
				return fmt.Sprintf("%s: %s holds back %d drivers, which is all that spark.mesos.maxDrivers allows; "+
					"submit again later, kill some of them, or ask an operator to lift it", queueFull, limit.describe(a), b.Held[a])
			}
		}
		if p.FairShares || hasGuarantee(v.Quota(k.queue, "")) {
			if b.ByQueue[k.queue] < int(p.MaxDrivers) {
				return ""
			}
			return fmt.Sprintf("%s in queue '%s', which has all the waiting drivers that spark.mesos.maxDrivers allows", queueFull, k.queue)
		}
		if b.Shared < int(p.MaxDrivers) {
			return ""
		}
		return queueFull
	}
}

func TestTheBacklogFollowsEveryChange(t *testing.T) {
	for _, users := range []int{3, 30} {
		t.Run(fmt.Sprint(users, " users"), func(t *testing.T) { followBacklog(t, users) })
	}
}

func followBacklog(t *testing.T, users int) {
	random, n := rand.New(rand.NewPCG(1, 2)), subscribed(t)
	n.policy(func(p *Policy) { p.MaxDrivers = int32(9 + users) })
	oneOf := func(names ...string) string { return names[random.IntN(len(names))] }
	user := func() string { return fmt.Sprint("user", random.IntN(users)) }
	var live []string
	refusals := 0
	for range testutil.Sample(1500, 4000) {
		switch step := random.IntN(40); {
		case step == 0:
			q := &Quota{User: oneOf("", "", "", user(), user(), AnyUser), Paused: random.IntN(6) == 0}
			scale := 1
			if q.User == "" {
				q.Queue, scale = oneOf("default", "etl"), users/3
				q.GuaranteedCores = float64(random.IntN(2))
			}
			limit := func(most int) int { return random.IntN(2) * random.IntN(most*scale) }
			q.Running, q.Cores = uint32(limit(6)), float64(limit(100))/10
			q.TotalCores, q.TotalMemMib = float64(limit(20)), int64(limit(8000))
			n.quota(q)
		case step == 1 && random.IntN(10) == 0:
			n.s = restored(t, snapshot(t, n.s))
		case step == 2 && random.IntN(5) == 0:
			n.policy(func(p *Policy) { p.MaxDrivers, p.FairShares = int32(9+users), random.IntN(3) == 0 })
		case step < 24 || len(live) == 0:
			c := &fsmpb.SubmitDriver{
				IdPrefix: "d-", Queue: oneOf("", "etl", "night"), User: oneOf("", user(), user(), user()),
				Cores: 0.7 * float64(random.IntN(4)), MemMib: 700 * random.Int64N(3), ExecutorCores: float64(random.IntN(2)),
			}
			want := countedAdmission(n.s.View())(groupOf(c))
			r := n.do(fsmpb.NumberSubmitDriver, c)
			if r.Message != want {
				t.Fatalf("entry %d: %v, want the message %q", n.index, r, want)
			}
			if r.DriverId != "" {
				live = append(live, r.DriverId)
			} else {
				refusals++
			}
		default:
			i := random.IntN(len(live))
			switch id := live[i]; {
			case n.driver(id).State != DriverQueued:
				n.status(id, fsmpb.TaskFinished)
			case step < 30:
				n.tryLaunch(id)
				continue
			default:
				n.kill(id)
			}
			live = slices.Delete(live, i, i+1)
		}
		if random.IntN(3) == 0 { // changes also pile up
			checkBacklog(t, n.s)
		}
	}
	if refusals < 100 {
		t.Errorf("only %d refusals were compared, want at least 100", refusals)
	}
}
