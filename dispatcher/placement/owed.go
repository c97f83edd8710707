package placement

import (
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/state/query"
)

// debt is an executor that a launched driver still needs.
type debt struct {
	executor *Need
	sinceMs  int64 // in log time
}

// debts is what is owed to the launched drivers that get their executors from the nodes.
type debts struct {
	all      []debt
	blind    bool // a driver is launched whose executor fits no known agent
	launched int  // such drivers, owed an executor or not

	accounts map[fsm.Account]*accountDebts // empty if there are no quotas
}

// accountDebts is the part of the debts that counts under the limits of one account.
type accountDebts struct {
	account
	launched int
	owed     fsm.Usage
	overdue  fsm.Usage // the part of owed whose turn it is, so that all drivers leave room for it
}

// debts reads the debts from the state when they are first needed.
func (d *decision) debts() *debts {
	if d.owing != nil {
		return d.owing
	}
	d.Cache.activeMu.Lock()
	defer d.Cache.activeMu.Unlock()
	d.Cache.updateActive(&d.Situation)
	d.owing = &debts{accounts: make(map[fsm.Account]*accountDebts)}
	var served map[string]bool
	for i, r := range d.Cache.active.rows {
		if a := r.value; a.executor != nil {
			if served == nil {
				served, d.owing.all = d.Cache.servedAttempts(d.View), make([]debt, 0, len(d.Cache.active.rows)-i)
			}
			d.addDebt(r.driver, a.executor, a.sinceMs, !a.killing && !served[a.taskID])
		}
	}
	return d.owing
}

// debtsOf returns the debts of an account. There must be quotas.
func (d *decision) debtsOf(a fsm.Account) *accountDebts {
	of := d.debts().accounts[a]
	if of == nil {
		of = &accountDebts{account: d.quotas.of(a)}
		d.owing.accounts[a] = of
	}
	return of
}

// addDebt counts a launched driver. An executor that fits no agent, or is too large for a limit, is owed
// nothing.
func (d *decision) addDebt(w *fsm.Driver, executor *Need, sinceMs int64, owed bool) {
	if !d.capacity().mayFit(executor) {
		d.owing.blind = d.owing.blind || owed
		return
	}
	accounts, counted := make([]*accountDebts, 0, 2), false
	if d.quotas != nil {
		both := w.Usage().Plus(executor.usage())
		both.Running = 0 // only the size matters
		for _, a := range w.Accounts() {
			of := d.debtsOf(a)
			if (fsm.Usage{}).Exceeds(of.quota, both) != "" {
				return
			}
			accounts, counted = append(accounts, of), counted || of.countsExecutors()
		}
	}
	d.owing.launched++
	onAgents := owed
	for _, of := range accounts {
		if of.launched++; !owed {
			continue
		}
		size := executor.usage()
		of.owed = of.owed.Plus(size)
		if counted {
			// Agents are not set aside for an executor that its limit forbids at the moment.
			onAgents = onAgents && of.usage.Exceeds(of.quota, size) == ""
			if d.HoldAfter > 0 && d.inTurn(time.UnixMilli(sinceMs).Add(d.HoldAfter), longestUnderLimit) {
				of.overdue = of.overdue.Plus(size)
			}
		}
	}
	if onAgents {
		d.owing.all = append(d.owing.all, debt{executor, sinceMs})
	}
}

// servedAttempts reports, by task id, which attempts have had an executor and don't lack one now.
func servedAttempts(v *fsm.View) map[string]bool {
	served := make(map[string]bool)
	var lacking []string
	v.Apps(func(a *fsm.App) bool {
		task := a.Owner.GetTaskId()
		if a.Owner == nil && a.Hosted() { // some member still runs an earlier release
			if _, attempt := v.DriverOfFramework(a.Framework.ID); attempt != nil {
				task = attempt.TaskID
			}
		}
		switch {
		case task == "":
		case !a.Stopped && lacksExecutor(v, a):
			lacking = append(lacking, task)
		case a.Stopped || a.NextNumber > 0:
			served[task] = true
		}
		return true
	})
	for _, task := range lacking { // an attempt may have several applications
		delete(served, task)
	}
	return served
}

// lacksExecutor reports whether an application has no executor although it may need one.
func lacksExecutor(v *fsm.View, a *fsm.App) bool {
	if a.FineGrained {
		return len(a.AgentExecutors) == 0
	}
	lacks := slices.ContainsFunc(a.Totals, func(p *fsm.ProfileTotal) bool { return p.Total > 0 })
	if lacks && a.NextNumber > 0 {
		v.Live(a.ID, func(*fsm.Executor) bool {
			lacks = false
			return false
		})
	}
	return lacks
}

// limitWithoutRoom returns the account whose totals cannot hold a driver beside the executors that are owed,
// and what that would use. A driver with an Executor needs room for that and for all that are owed, unless it is the
// only such driver of the account. Other drivers only leave room for those that are overdue.
func (d *decision) limitWithoutRoom(w *fsm.Driver, need *Need) (a fsm.Account, used fsm.Usage, found bool) {
	if !d.quotas.countExecutors(w) {
		return a, used, false
	}
	for _, a := range slices.Backward(w.Accounts()) {
		of := d.debtsOf(a)
		owed := of.owed
		if need.Executor == nil {
			owed = of.overdue
		}
		used := d.quotas.used(a).Plus(owed)
		if of.launched > 0 && used.Exceeds(of.quota, need.Room(w)) != "" {
			return a, used, true
		}
	}
	return a, used, false
}

// Room returns what a driver needs under its limits, with its first executor.
func (n *Need) Room(w *fsm.Driver) fsm.Usage {
	if n.Executor == nil {
		return w.Usage()
	}
	return w.UsageWith(n.Executor.CPUs, int64(n.Executor.MemMiB))
}

// TooLarge explains why a limit could never hold a driver with this need, or returns "". A driver that could
// never get an executor is not launched, because it would keep its part of the limit for ever.
func (n *Need) TooLarge(v *fsm.View, w *fsm.Driver) string {
	if why := query.TooLarge(v, w.Accounts(), w.Usage(), "the driver"); why != "" || n.Executor == nil {
		return why
	}
	return query.TooLarge(v, w.Accounts(), n.Room(w), "with one executor, the driver")
}
