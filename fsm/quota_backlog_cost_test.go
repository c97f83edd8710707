package fsm

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// fullQueueCases has the limits of a full queue, for a number of users who each have two drivers within their own.
var fullQueueCases = map[string]func(users int) *Quota{
	"limited users":     func(int) *Quota { return &Quota{Queue: "default"} },
	"a queue with room": func(int) *Quota { return &Quota{Queue: "default", TotalCores: 1e6} },
	"a queue at its limits": func(users int) *Quota {
		return &Quota{Queue: "default", TotalCores: float64(3 * users), TotalMemMib: 1 << 30}
	},
}

// fullQueue is a node whose queue is full of the drivers of limited users.
type fullQueue struct {
	*node
	users, turn int
}

// newFullQueue queues four drivers for each user, and then fills what is left for others. With schedules, each user has one
// that waits for room in another queue.
func newFullQueue(t testing.TB, users int, queue *Quota, schedules bool) *fullQueue {
	c := &fullQueue{node: subscribed(t), users: users}
	c.policy(func(p *Policy) { p.MaxDrivers = int32(2*users + 10) })
	c.quota(&Quota{User: AnyUser, Running: 2})
	c.quota(queue)
	for i := range 4 * users {
		c.ok(fsmpb.NumberSubmitDriver, c.submission(i))
	}
	c.fill("other", "")
	for i := 0; schedules && i < users; i++ {
		s := newSchedule(fmt.Sprint("owner", i), schedule.OverlapAllow)
		s.Driver.Queue, s.Driver.User = "other", s.Name
		c.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s})
		c.ok(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: s.Name, TimesMs: []int64{startMs}})
	}
	return c
}

func (c *fullQueue) submission(turn int) *fsmpb.SubmitDriver {
	user := turn * 7919 % c.users // spread over the trees
	return &fsmpb.SubmitDriver{IdPrefix: "d-", User: fmt.Sprint("user", user), Cores: float64(1 + user%3), MemMib: int64(1024 + user)}
}

func (c *fullQueue) accepted() string {
	c.turn++
	return c.ok(fsmpb.NumberSubmitDriver, c.submission(c.turn)).DriverId
}

func (c *fullQueue) refused() {
	wantCode(c.t, c.do(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "d-", Queue: "other", Cores: 1}).Code, CodeQueueFull)
}

// fullQueueMixes has sequences of entries that leave the queue as full as it was.
var fullQueueMixes = map[string]func(*fullQueue){
	"refuse":       (*fullQueue).refused,
	"submit, kill": func(c *fullQueue) { c.kill(c.accepted()) },
	"submit, launch, submit, end, kill, refuse": func(c *fullQueue) {
		task := c.launch(c.accepted())
		other := c.accepted()
		c.status(task, fsmpb.TaskFinished)
		c.kill(other)
		c.refused()
	},
}

// eachFullQueue visits each mix in each case, with and without schedules that wait for room.
func eachFullQueue(t testing.TB, users int, visit func(name string, c *fullQueue, mix func(*fullQueue))) {
	for _, limits := range slices.Sorted(maps.Keys(fullQueueCases)) {
		for _, schedules := range []bool{false, true} {
			c := newFullQueue(t, users, fullQueueCases[limits](users), schedules)
			for _, mix := range slices.Sorted(maps.Keys(fullQueueMixes)) {
				visit(fmt.Sprintf("%s/schedules=%t/%s", limits, schedules, mix), c, fullQueueMixes[mix])
			}
		}
	}
}

func BenchmarkFullQueue(b *testing.B) {
	eachFullQueue(b, 1000, func(name string, c *fullQueue, mix func(*fullQueue)) {
		b.Run(name, func(b *testing.B) {
			c.t = b
			b.ReportAllocs()
			for b.Loop() {
				mix(c)
			}
		})
	})
}

func TestAFullQueueIsNotCountedAgainForEachEntry(t *testing.T) {
	few := map[string]float64{}
	eachFullQueue(t, 20, func(name string, c *fullQueue, mix func(*fullQueue)) {
		few[name] = testing.AllocsPerRun(20, func() { mix(c) })
	})
	eachFullQueue(t, 300, func(name string, c *fullQueue, mix func(*fullQueue)) {
		if many := testing.AllocsPerRun(20, func() { mix(c) }); many > few[name]+50 {
			t.Errorf("%s: %v allocations with 20 limited users, and %v with 300; want at most 50 more", name, few[name], many)
		}
		checkBacklog(t, c.s)
	})
}

func TestALimitVisitsFewGroupsOfALongLineup(t *testing.T) {
	const users = 10_000
	var l sizeTreap[groupKey]
	for i := range users { // in order, which is the worst for a tree that doesn't balance itself
		k := groupKey{user: fmt.Sprintf("user%05d", i), cores: float64(1 + i%7), memMiB: int64(1024 + i%1000)}
		l.set(k, k.pivot().requiredRoom(), 1+i%2)
	}
	for _, q := range []*Quota{
		{Paused: true}, {Running: users}, {TotalCores: 30_001}, {Cores: 1e6}, {TotalCores: 50_000, TotalMemMib: 1 << 23},
	} {
		if visited := l.root.fill(&limitedAccount{quota: q}); visited > 200 {
			t.Errorf("{%v} visits %d of %d groups, want at most 200", q, visited, users)
		}
	}
}

func TestTheAllowancesAreDroppedWhileTheQueueHasRoom(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.MaxDrivers = 2 })
	n.quota(&Quota{User: AnyUser, Running: 5})
	n.fill("", "ann")
	for d := range n.s.View().Waiting {
		n.kill(d.ID)
	}
	for i := range maxIdleWrites {
		n.kill(n.submit(of("", fmt.Sprint("user", i))))
	}
	assert.Equal(t, "dropped", n.s.records.allowances.dropped, true)
	accepted, _ := n.fill("", "ann")
	assert.Equal(t, "accepted", accepted, 2)
}
