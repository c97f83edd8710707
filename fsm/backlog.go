package fsm

import (
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/state/commandset"
)

// Backlog divides the queued drivers among the allowances, each of which is Policy.MaxDrivers.
type Backlog struct {
	// Shared counts the drivers that only wait for agents. Everybody shares this allowance.
	Shared int
	// Held counts the drivers that a limit or a pause holds back, by the account that has it.
	Held map[Account]int
}

// Backlog returns how the allowances are used. The result must not be changed. With quotas, the first call
// visits each group; see Groups.
func (v *View) Backlog() Backlog {
	v.countBacklog.Do(func() { v.backlog = v.records.countBacklog().Backlog })
	return v.backlog
}

// backlog is a Backlog with the figures that decide on one more driver.
type backlog struct {
	Backlog
	queues, users map[string]*limitedAccount // nil for those without a quota
}

// limitedAccount is an account with a quota.
type limitedAccount struct {
	Account
	quota *Quota
	usage Usage // if all queued drivers were launched that the quota allows
}

// countBacklog fills each quota with queued drivers, group by group. Those that don't fit are held back.
func (t *trees) countBacklog() *backlog {
	b := &backlog{Backlog{Shared: t.grouped.Len(), Held: map[Account]int{}}, map[string]*limitedAccount{}, map[string]*limitedAccount{}}
	if t.quotas.Len() == 0 {
		return b
	}
	t.groups.Scan(func(g group) bool {
		each, n := g.head().room(), g.size
		for _, a := range b.limiting(t, g.groupKey) {
			if a == nil {
				continue
			}
			fit, _ := a.usage.room(a.quota, each, n)
			if fit < n {
				b.Held[a.Account] += n - fit
				b.Shared -= n - fit
			}
			if n = fit; n == 0 {
				break
			}
			a.usage = a.usage.plus(each, n)
		}
		return true
	})
	return b
}

// limiting returns the user and the queue of a group. Each is nil if it can't hold the group back. The user comes
// first, so that a limited user can't use up the allowance of a queue, unless that queue is paused.
func (b *backlog) limiting(t *trees, k groupKey) [2]*limitedAccount {
	find := func(known map[string]*limitedAccount, name string, account Account) *limitedAccount {
		a, found := known[name]
		if !found {
			if q := t.quotaOf(account); q != nil {
				a = &limitedAccount{account, q, t.usageOf(account)}
			}
			known[name] = a
		}
		return a
	}
	queue := find(b.queues, k.queue, Account{Queue: k.queue})
	if k.user == "" || queue != nil && queue.quota.Paused {
		return [2]*limitedAccount{nil, queue}
	}
	return [2]*limitedAccount{find(b.users, k.user, Account{User: k.user}), queue}
}

// allowanceOf returns how many drivers use the allowance that one more driver of a group would count against.
// Unless that is the shared one, it also returns the account and the limit that would hold the driver back.
func (b *backlog) allowanceOf(t *trees, k groupKey) (used int, by Account, limit Limit) {
	for _, a := range b.limiting(t, k) {
		if a == nil {
			continue
		}
		if limit = a.usage.Exceeds(a.quota, k.head().room()); limit != "" {
			return b.Held[a.Account], a.Account, limit
		}
	}
	return b.Shared, Account{}, ""
}

// backlogVersion changes with each write to a tree that countBacklog reads.
func (t *trees) backlogVersion() uint64 {
	return t.groups.writes + t.grouped.writes + t.usage.writes + t.quotas.writes
}

// currentBacklog returns the backlog for Apply, which needs it only once Policy.MaxDrivers drivers are queued.
func (t *trees) currentBacklog() *backlog { return t.backlog.get(t.backlogVersion(), t.countBacklog) }

// queueFull is Spark's wording.
const queueFull = "Already reached maximum submission size"

// admit returns nil, or why one more driver of a group is not accepted.
func (t *txn) admit(k groupKey) *fsmpb.Result {
	refusal, byGroup := t.admission()
	if !byGroup {
		return refusal
	}
	switch used, by, limit := t.records.currentBacklog().allowanceOf(&t.records, k); {
	case used < int(t.scalars.policy.MaxDrivers):
		return nil
	case limit == "":
		return refuse(CodeQueueFull, queueFull)
	default:
		return refuse(CodeQueueFull, "%s: %s holds back %d drivers, which is all that spark.mesos.maxDrivers allows; "+
			"submit again later, kill some of them, or ask an operator to lift it", queueFull, limit.of(by), used)
	}
}

// admission returns nil, or why no driver is accepted. If byGroup is set, the backlog decides instead.
func (t *txn) admission() (refusal *fsmpb.Result, byGroup bool) {
	switch fw, p := t.scalars.framework, t.scalars.policy; {
	case fw.State == FrameworkRemoved || fw.State == FrameworkTornDown:
		return refuse(CodeNotReady, "Scheduler is not ready to take requests: the framework is %s; "+
			"an operator can go on with 'ha-dispatcher cluster reset-framework'", fw.State), false
	case fw.State == FrameworkNew, fw.Retired:
		return refuse(CodeNotReady, "Scheduler is not ready to take requests"), false
	case t.records.counts().Limited(p) < int(p.MaxDrivers):
		return nil, false
	case t.set >= commandset.SharingSince && !p.MaxDriversCountsLaunched:
		return nil, true
	default:
		return refuse(CodeQueueFull, queueFull), false
	}
}
