package fsm

import (
	"cmp"
	"math"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/frameworkid"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file maintains the usage of each account, which quotas are applied to. Usage is not part of a snapshot. Apply
// updates it step by step, whereas Restore rebuilds it from the records in another order, and both must arrive at
// exactly the same values.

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

// minus returns the difference.
func (u Usage) minus(o Usage) Usage { return u.plus(o, -1) }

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

// chargeOp says whether a charge is made or undone. Its value is the factor for the amount.
type chargeOp int

const (
	addCharge    chargeOp = 1
	removeCharge chargeOp = -1
)

// charge adds u to the usage of the accounts, or subtracts it, according to op. Whatever is charged must later be
// subtracted with the same accounts and usage. An account that holds nothing has no entry.
func (t *trees) charge(accounts []Account, u Usage, op chargeOp) {
	for _, a := range accounts {
		if sum := t.usageOf(a).plus(u, int(op)); sum == (Usage{}) {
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

// usageOf returns what an account holds, which is zero if it has no entry.
func (t *trees) usageOf(a Account) Usage {
	found, _ := t.usage.Get(accountUsage{Account: a})
	return found.Usage
}

// chargeExecutor calls charge for an executor and the accounts of its application, which must already be stored.
func (t *trees) chargeExecutor(e *Executor, op chargeOp) {
	if a, found := t.apps.Get(e.AppID); found {
		t.charge(a.Accounts(), e.usage(), op)
	}
}

// chargeAgentExecutors calls charge for some of a fine-grained application's Mesos executors.
func (t *trees) chargeAgentExecutors(a *App, list []*AgentExecutor, op chargeOp) {
	for _, x := range list {
		t.charge(a.Accounts(), UsageOf(x.Cpus, x.MemMib), op)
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
	t.records.charge(next.Accounts(), t.records.usageOfApp(a), addCharge)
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
			if _, belongs := frameworkid.Number(a.FrameworkID, id); belongs {
				return d, a
			}
		}
	}
	return nil, nil
}

// DriverOfFramework returns the driver and the attempt to which an application's framework id belongs,
// or nil.
func (v *View) DriverOfFramework(id string) (*Driver, *Attempt) {
	d, a := v.records.driverOfFramework(id)
	if _, shown := ifShown(v, d, d != nil); !shown {
		return nil, nil
	}
	return d, a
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
	for a := range v.Apps {
		if a.Owner != nil && a.Owner.Queue == "" {
			if u := v.records.usageOfApp(a); u != (Usage{}) {
				held = held.Plus(u)
				apps++
			}
		}
	}
	return held, apps
}

// usageOfApp adds up what an application's live executors, tasks and Mesos executors hold.
func (t *trees) usageOfApp(a *App) (sum Usage) {
	t.heldBy(a, func(u Usage, _ int64) { sum = sum.Plus(u) })
	return sum
}

// heldBy visits an application's live executors, tasks and Mesos executors, with what each has held since its launch.
func (t *trees) heldBy(a *App, visit func(u Usage, sinceMs int64)) {
	for _, x := range a.AgentExecutors {
		visit(UsageOf(x.Cpus, x.MemMib), x.SinceMs)
	}
	for e := range t.liveOf(a.ID) {
		visit(e.usage(), e.LaunchedMs)
	}
}

// UsageWith returns the usage of a launched driver together with one executor of this size.
func (d *Driver) UsageWith(cores float64, memMiB int64) Usage {
	return d.Usage().Plus(UsageOf(cores, memMiB))
}
