package fsm

import (
	"cmp"
	"math"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworkid"
)

// This file maintains the two indexes that quotas are applied to: the usage of each account, and the groups of queued
// drivers. Neither is part of a snapshot. Apply updates them step by step, whereas Restore rebuilds them from the
// records in another order, and both must arrive at exactly the same values.

// Account is a queue or a user: something that holds resources and can have a Quota. Exactly one
// field is set.
type Account struct{ Queue, User string }

// String returns "queue 'name'" or "user name".
func (a Account) String() string {
	if a.User != "" {
		return "user " + a.User
	}
	return "queue '" + a.Queue + "'"
}

// defaultQueue is the name of the queue of drivers that name none.
const defaultQueue = "default"

// accountsOf returns the accounts of a queue and a user, leaving out either if its name is empty.
func accountsOf(queue, user string) []Account {
	all := make([]Account, 0, 2)
	if queue != "" {
		all = append(all, Account{Queue: queue})
	}
	if user != "" {
		all = append(all, Account{User: user})
	}
	return all
}

// Accounts returns the driver's queue and, if it is known, its user.
func (d *Driver) Accounts() []Account { return accountsOf(cmp.Or(d.Queue, defaultQueue), d.User) }

// Accounts returns the accounts that the application's executors count for: those of its driver in
// cluster mode, or else the queue that it names and the user who registered it. Only hosted applications have any.
func (a *App) Accounts() []Account { return accountsOf(a.Owner.GetQueue(), a.Owner.GetUser()) }

// AppOwner says whose application it is. It must not be changed.
type AppOwner = fsmpb.AppOwner

// Usage is what an account holds, or what a launch adds to that. Like Mesos, it counts cores in
// thousandths, so that sums don't depend on their order.
type Usage struct {
	Running     int     // launched drivers
	Cores       float64 // the cores of launched drivers
	TotalCores  float64 // the cores of launched drivers, and of the executors and tasks that the nodes have launched
	TotalMemMiB int64   // the memory of everything that TotalCores counts
}

// maxMemMiB bounds the memory that one record counts for, so that sums can't overflow.
const maxMemMiB = 1 << 40

// UsageOf returns the usage of an executor or a task.
func UsageOf(cores float64, memMiB int64) Usage {
	return Usage{TotalCores: thousandths(min(cores, maxCPUs)), TotalMemMiB: min(memMiB, maxMemMiB)}
}

// thousandths rounds cores to three decimal places.
func thousandths(cores float64) float64 { return math.Round(cores*1000) / 1000 }

// Plus returns the sum.
func (u Usage) Plus(o Usage) Usage { return u.plus(o, 1) }

// plus returns u + times*o. Rounding after each step keeps errors from accumulating, so subtracting what was added
// restores u exactly.
func (u Usage) plus(o Usage, times int) Usage {
	// Determinism: the float64 conversions keep the compiler from fusing the multiplication with the addition. Only
	// some processors do that, and they would round differently from the others.
	return Usage{
		Running:     u.Running + times*o.Running,
		Cores:       thousandths(u.Cores + float64(float64(times)*o.Cores)),
		TotalCores:  thousandths(u.TotalCores + float64(float64(times)*o.TotalCores)),
		TotalMemMiB: u.TotalMemMiB + int64(times)*o.TotalMemMiB,
	}
}

// Usage returns what the driver itself holds while it is launched.
func (d *Driver) Usage() Usage {
	u := UsageOf(d.Cores, d.MemMiB)
	u.Running, u.Cores = 1, u.TotalCores
	return u
}

// usage returns what a live executor or task holds. An executor has Cores, and a task has CPUs.
func (e *Executor) usage() Usage { return UsageOf(float64(e.Cores)+e.CPUs, e.MemMiB) }

// charge adds u to the usage of the accounts, or subtracts it if times is -1. Whatever is charged must later be
// subtracted with the same accounts and usage. An account that holds nothing has no entry.
func (t *trees) charge(accounts []Account, u Usage, times int) {
	for _, a := range accounts {
		if sum := t.usageOf(a).plus(u, times); sum == (Usage{}) {
			t.usage.Delete(accountUsage{Account: a})
		} else {
			t.usage.Set(accountUsage{a, sum})
		}
	}
}

// accountUsage is an entry of trees.usage.
type accountUsage struct {
	Account
	Usage
}

// accountBefore orders queues before users, and each by name.
func accountBefore(a, b accountUsage) bool {
	return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Queue, b.Queue)) < 0
}

func (t *trees) usageOf(a Account) Usage {
	found, _ := t.usage.Get(accountUsage{Account: a})
	return found.Usage
}

// chargeExecutor calls charge for an executor and the accounts of its application, which must already be stored.
func (t *trees) chargeExecutor(e *Executor, times int) {
	if a, found := t.apps.Get(e.AppID); found {
		t.charge(a.Accounts(), e.usage(), times)
	}
}

// chargeAgentExecutors calls charge for some of a fine-grained application's Mesos executors.
func (t *trees) chargeAgentExecutors(a *App, list []*AgentExecutor, times int) {
	for _, x := range list {
		t.charge(a.Accounts(), UsageOf(x.Cpus, x.MemMib), times)
	}
}

// withOwner returns a copy of a hosted application with its Owner set, or a itself if it has one or cannot have one.
// queue is the queue that the application names, if any. An application that an earlier release registered had no
// accounts, so all that it holds is charged here. The caller must therefore store the result.
func (t *txn) withOwner(a *App, queue string) *App {
	if a.Owner != nil || !a.Hosted() || t.set < commandset.SharingSince {
		return a
	}
	next := *a
	next.Owner = &AppOwner{Queue: queue, User: a.RegisteredBy}
	if d, attempt := t.records.driverOfFramework(a.Framework.ID); d != nil {
		next.Owner = &AppOwner{Queue: cmp.Or(d.Queue, defaultQueue), User: d.User, TaskId: attempt.TaskID}
	}
	t.records.charge(next.Accounts(), t.records.usageOfApp(a), 1)
	return &next
}

// driverOfFramework implements View.DriverOfFramework. The framework id of an application in cluster mode contains the
// task id of its driver's attempt, which saves a scan of all drivers.
func (t *trees) driverOfFramework(id string) (*Driver, *Attempt) {
	for task := range frameworkid.TaskIDs(id) {
		d, found := t.driver(DriverOfTask(task))
		if !found {
			continue
		}
		for _, a := range d.Attempts {
			if _, ok := frameworkid.Number(a.FrameworkID, id); ok {
				return d, a
			}
		}
	}
	return nil, nil
}

// DriverOfFramework returns the driver and the attempt to which an application's framework id belongs,
// or nil.
func (v *View) DriverOfFramework(id string) (*Driver, *Attempt) {
	return v.records.driverOfFramework(id)
}

// Usage returns what an account holds.
func (v *View) Usage(a Account) Usage { return v.records.usageOf(a) }

// Usages visits the accounts that hold anything: queues and then users, each sorted by name.
func (v *View) Usages(visit func(Account, Usage) bool) {
	v.records.usage.Scan(func(u accountUsage) bool { return visit(u.Account, u.Usage) })
}

// OutsideQueues returns the total usage of the hosted applications that belong to no queue, and how many of them hold
// anything. It visits their executors.
func (v *View) OutsideQueues() (held Usage, apps int) {
	v.Apps(func(a *App) bool {
		if a.Owner != nil && a.Owner.Queue == "" {
			if u := v.records.usageOfApp(a); u != (Usage{}) {
				held, apps = held.Plus(u), apps+1
			}
		}
		return true
	})
	return held, apps
}

// usageOfApp adds up what an application's live executors, tasks and Mesos executors hold.
func (t *trees) usageOfApp(a *App) (u Usage) {
	for _, x := range a.AgentExecutors {
		u = u.Plus(UsageOf(x.Cpus, x.MemMib))
	}
	t.liveOf(a.ID, func(e *Executor) bool {
		u = u.Plus(e.usage())
		return true
	})
	return u
}

// A group is the set of queued drivers with the same queue, user and size, without those that are Held. Quotas treat
// them all alike, so code that applies quotas looks at each group instead of each driver.
type group struct {
	groupKey
	size  int     // the number of drivers; an empty group is not stored
	first *Driver // in launch order
}

// groupKey is what the drivers of a group have in common.
type groupKey struct {
	queue, user string
	cores       float64
	memMiB      int64
	executor    Usage // the size of the first executor; see Driver.ExecutorCores
}

// group returns the key of the group that d belongs to while it is queued.
func (d *Driver) group() groupKey {
	executor := Usage{TotalCores: d.ExecutorCores, TotalMemMiB: d.ExecutorMemMiB}
	return groupKey{cmp.Or(d.Queue, defaultQueue), d.User, d.Cores, d.MemMiB, executor}
}

// group returns the group of the schedule's runs.
func (s *Schedule) group() groupKey { return groupOf(s.Driver) }

// groupOf returns the group that the driver of a submission would join.
func groupOf(c *fsmpb.SubmitDriver) groupKey {
	executor := Usage{TotalCores: c.ExecutorCores, TotalMemMiB: c.ExecutorMemMib}
	return groupKey{cmp.Or(c.Queue, defaultQueue), c.User, c.Cores, c.MemMib, executor}
}

// pivot returns a dummy driver with the group's accounts and size, which is ordered before all drivers of the group.
func (k groupKey) pivot() *Driver {
	return &Driver{
		Queue: k.queue, User: k.user, Cores: k.cores, MemMiB: k.memMiB, Priority: math.Inf(1),
		ExecutorCores: k.executor.TotalCores, ExecutorMemMiB: k.executor.TotalMemMiB,
	}
}

// requiredRoom returns the room that a driver needs within its limits: its own usage, and that of its first executor.
func (d *Driver) requiredRoom() Usage { return d.UsageWith(d.ExecutorCores, d.ExecutorMemMiB) }

// UsageWith returns the usage of a launched driver together with one executor of this size.
func (d *Driver) UsageWith(cores float64, memMiB int64) Usage {
	return d.Usage().Plus(UsageOf(cores, memMiB))
}

// compare orders groups by queue, user and size. UnpausedGroups relies on the queue coming first.
func (k groupKey) compare(o groupKey) int {
	if k == o {
		return 0
	}
	return cmp.Or(cmp.Compare(k.queue, o.queue), cmp.Compare(k.user, o.user),
		cmp.Compare(k.cores, o.cores), cmp.Compare(k.memMiB, o.memMiB),
		cmp.Compare(k.executor.TotalCores, o.executor.TotalCores), cmp.Compare(k.executor.TotalMemMiB, o.executor.TotalMemMiB))
}

func groupBefore(a, b group) bool { return a.compare(b.groupKey) < 0 }

// launchesBeforeByGroup orders drivers by group, and within a group in launch order.
func launchesBeforeByGroup(a, b *Driver) bool {
	if c := a.group().compare(b.group()); c != 0 {
		return c < 0
	}
	return launchesBefore(a, b)
}

// enqueue adds a queued driver to waiting and, unless it is Held, to its group.
func (t *trees) enqueue(d *Driver) {
	t.waiting.Load(d) // like Set, but faster at the end, where most drivers go
	if d.Held() {
		return
	}
	g := t.groupOf(d)
	if _, replaced := t.grouped.Load(d); !replaced {
		g.size++
	}
	if g.first == nil || !launchesBefore(g.first, d) {
		g.first = d
	}
	t.groups.Set(g)
}

// dequeue undoes enqueue. d must be the version that was enqueued.
func (t *trees) dequeue(d *Driver) {
	t.waiting.Delete(d)
	if _, found := t.grouped.Delete(d); !found {
		return
	}
	g := t.groupOf(d)
	g.size--
	if g.size == 0 {
		t.groups.Delete(g)
		return
	}
	if g.first.Seq == d.Seq {
		g.first = t.nextInGroup(d)
	}
	t.groups.Set(g)
}

// groupOf returns the group of a driver, which may be empty.
func (t *trees) groupOf(d *Driver) group {
	g, _ := t.groups.Get(group{groupKey: d.group()})
	g.groupKey = d.group()
	return g
}

// Groups visits each group of queued drivers that have the same queue, user and size, with its
// first driver in launch order and its size. A limit that holds back one of them holds back all. Drivers that are
// Held are in no group, and count against no allowance.
func (v *View) Groups(visit func(first *Driver, size int) bool) {
	v.records.groups.Scan(func(g group) bool { return visit(g.first, g.size) })
}

// UnpausedGroups is like Groups, but skips each paused queue in one step.
func (v *View) UnpausedGroups(visit func(first *Driver, size int) bool) {
	it := asSet(v.records.groups.orderedSet).Iter()
	defer it.Release()
	for more := it.First(); more; {
		g := it.Item()
		if v.Quota(g.queue, "").GetPaused() {
			// Appending a zero byte gives the smallest name after this queue's.
			more = it.Seek(group{groupKey: groupKey{queue: g.queue + "\x00"}})
		} else {
			more = visit(g.first, g.size) && it.Next()
		}
	}
}

// NextInGroup returns the queued driver of the same group that follows d in launch order, or nil.
func (v *View) NextInGroup(d *Driver) *Driver { return v.records.nextInGroup(d) }

func (t *trees) nextInGroup(d *Driver) (next *Driver) {
	t.grouped.Ascend(d, func(o *Driver) bool {
		if o.Seq == d.Seq {
			return true
		}
		if o.group() == d.group() {
			next = o
		}
		return false
	})
	return next
}
