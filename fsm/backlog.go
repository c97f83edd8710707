package fsm

import (
	"slices"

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
	v.countBacklog.Do(func() { v.backlog = v.records.countBacklog() })
	return v.backlog
}

// countBacklog counts in one pass, without the claims that Apply needs to follow changes.
func (t *trees) countBacklog() Backlog {
	b := Backlog{Shared: t.grouped.Len(), Held: map[Account]int{}}
	if t.quotas.Len() == 0 {
		return b
	}
	var all []*limitedAccount
	open := func(a Account) *limitedAccount {
		s := t.newLimitedAccount(a)
		if s != nil {
			all = append(all, s)
		}
		return s
	}
	var queueName string
	var queue *limitedAccount
	users := map[string]*limitedAccount{"": nil}
	t.groups.Scan(func(g group) bool {
		if g.queue != queueName { // the groups of a queue are adjacent
			queueName, queue = g.queue, open(Account{Queue: g.queue})
		}
		user, known := users[g.user]
		if !known {
			user = open(Account{User: g.user})
			users[g.user] = user
		}
		if queue.paused() {
			user = nil
		}
		if user != nil || queue != nil {
			each := g.head().room()
			queue.take(each, user.take(each, g.size))
		}
		return true
	})
	for _, a := range all {
		if a.held > 0 {
			b.Shared, b.Held[a.Account] = b.Shared-a.held, a.held
		}
	}
	return b
}

// backlog counts the queued drivers that quotas hold back. It follows from the records. Apply keeps it from one
// entry to the next, and recounts only the accounts that have changed.
type backlog struct {
	accounts                map[Account]*limitedAccount // those with a quota and queued drivers
	staleUsers, staleQueues []*limitedAccount
	held                    int            // by all accounts
	blocked                 *blockedGroups // nil until a schedule is blocked
}

// limitedAccount is an account with a quota.
type limitedAccount struct {
	Account
	quota  *Quota
	claims []*claim // in the order of their groups
	usage  Usage    // if all were launched that the quota allows
	held   int
	stale  bool // usage and held must be recounted
}

func (a *limitedAccount) paused() bool { return a != nil && a.quota.Paused }

// take counts n drivers of the same size, and returns how many of them the quota allows. a may be nil.
func (a *limitedAccount) take(each Usage, n int) int {
	if a == nil || n == 0 {
		return n
	}
	fit, _ := a.usage.room(a.quota, each, n)
	if a.held += n - fit; fit > 0 {
		a.usage = a.usage.plus(each, fit)
	}
	return fit
}

// claim is what a group of queued drivers asks of its accounts. The user's quota comes first, so that a limited
// user can't use up the allowance of a queue, unless that queue is paused.
type claim struct {
	driver *Driver // any of the group
	each   Usage
	size   int
	passed int             // how many of them the user's quota allows
	queue  *limitedAccount // nil without a quota
}

// newBacklog returns a backlog in which all accounts are stale.
func (t *trees) newBacklog() *backlog {
	b := &backlog{accounts: make(map[Account]*limitedAccount, min(t.quotas.Len(), t.groups.Len()))}
	if t.quotas.Len() == 0 {
		return b
	}
	var last groupKey
	var limiting [2]*limitedAccount
	t.groups.Scan(func(g group) bool {
		if g.queue != last.queue || g.user != last.user { // the groups of the same accounts are adjacent
			last, limiting = g.groupKey, b.limiting(t, g.groupKey)
		}
		b.put(g, limiting, func(claims []*claim) (int, bool) { return len(claims), false })
		return true
	})
	return b
}

// limiting returns the user and the queue of a group. Each is nil if it can't hold the group back.
func (b *backlog) limiting(t *trees, k groupKey) [2]*limitedAccount {
	queue := b.limitedAccountOf(t, Account{Queue: k.queue})
	if k.user == "" || queue.paused() {
		return [2]*limitedAccount{nil, queue}
	}
	return [2]*limitedAccount{b.limitedAccountOf(t, Account{User: k.user}), queue}
}

// limitedAccountOf returns nil for an account without a quota.
func (b *backlog) limitedAccountOf(t *trees, a Account) *limitedAccount {
	if known := b.accounts[a]; known != nil {
		return known
	}
	return t.newLimitedAccount(a)
}

// newLimitedAccount returns nil for an account without a quota.
func (t *trees) newLimitedAccount(a Account) *limitedAccount {
	if q := t.quotaOf(a); q != nil {
		return &limitedAccount{Account: a, quota: q, usage: t.usageOf(a)}
	}
	return nil
}

// put adds, replaces or removes the claim of a group. find locates it among the claims of an account.
func (b *backlog) put(g group, limiting [2]*limitedAccount, find func([]*claim) (at int, found bool)) {
	if limiting == [2]*limitedAccount{} {
		return
	}
	c := &claim{driver: g.first, each: g.head().room(), size: g.size, passed: g.size, queue: limiting[1]}
	for _, a := range limiting {
		if a == nil {
			continue
		}
		switch at, found := find(a.claims); {
		case !found:
			a.claims = slices.Insert(a.claims, at, c)
		case g.size > 0:
			a.claims[at] = c
		default:
			a.claims = slices.Delete(a.claims, at, at+1)
		}
		b.markStale(a)
	}
}

// markStale has the account recounted, unless it is nil.
func (b *backlog) markStale(a *limitedAccount) {
	if a == nil || a.stale {
		return
	}
	a.stale, b.accounts[a.Account] = true, a
	if a.User != "" {
		b.staleUsers = append(b.staleUsers, a)
	} else {
		b.staleQueues = append(b.staleQueues, a)
	}
}

// groupChanged tells the backlog the new size of a group.
func (t *trees) groupChanged(g group) {
	b := t.backlog
	if b == nil {
		return
	}
	b.put(g, b.limiting(t, g.groupKey), func(claims []*claim) (int, bool) {
		return slices.BinarySearchFunc(claims, g.groupKey, func(c *claim, k groupKey) int { return c.driver.group().compare(k) })
	})
	if len(b.accounts) > 2*(t.groups.Len()+1) { // some have no drivers left, and nothing has needed a recount
		t.backlog = nil
	}
}

// usageChanged tells the backlog that an account holds more or less than before.
func (t *trees) usageChanged(a Account) {
	if b := t.backlog; b != nil {
		b.markStale(b.accounts[a])
		b.blocked.accountChanged(a)
	}
}

// currentBacklog returns the backlog for Apply.
func (t *trees) currentBacklog() *backlog {
	if t.backlog == nil {
		t.backlog = t.newBacklog()
	}
	t.backlog.recount(t)
	return t.backlog
}

func (b *backlog) recount(t *trees) {
	for _, a := range b.staleUsers { // this can make queues stale
		b.recountAccount(t, a)
	}
	for _, a := range b.staleQueues {
		b.recountAccount(t, a)
	}
	b.staleUsers, b.staleQueues = nil, nil
}

func (b *backlog) recountAccount(t *trees, a *limitedAccount) {
	b.held -= a.held
	a.usage, a.held, a.stale = t.usageOf(a.Account), 0, false
	for _, c := range a.claims {
		n := c.size
		if a == c.queue {
			n = c.passed
		}
		if fit := a.take(c.each, n); a != c.queue && fit != c.passed {
			c.passed = fit
			b.markStale(c.queue)
		}
	}
	b.held += a.held
	b.blocked.accountChanged(a.Account)
	if len(a.claims) == 0 {
		delete(b.accounts, a.Account)
	}
}

// verdict says which allowance one more driver would count against.
type verdict uint8

const (
	usesShared verdict = iota // no quota holds it back
	usesOwn                   // that of an account, which has room
	ownIsFull                 // that of an account, which is used up
	verdicts
)

// classify returns the account's verdict on one more driver, and the limit that would hold it back. a may be nil.
func (a *limitedAccount) classify(need Usage, allowance int) (verdict, Limit) {
	if a == nil {
		return usesShared, ""
	}
	switch limit := a.usage.Exceeds(a.quota, need); {
	case limit == "":
		return usesShared, ""
	case a.held < allowance:
		return usesOwn, limit
	default:
		return ownIsFull, limit
	}
}

func (b *backlog) sharedHasRoom(t *trees, allowance int) bool {
	return t.grouped.Len()-b.held < allowance
}

// admits returns nil, or the refusal of one more driver in a group because its allowance is used up.
func (b *backlog) admits(t *trees, k groupKey, allowance int) *fsmpb.Result {
	need := k.head().room()
	for _, a := range b.limiting(t, k) {
		v, limit := a.classify(need, allowance)
		if v == usesOwn {
			return nil
		}
		if v == ownIsFull {
			return refuse(CodeQueueFull, "%s: %s holds back %d drivers, which is all that spark.mesos.maxDrivers allows; "+
				"submit again later, kill some of them, or ask an operator to lift it", queueFull, limit.of(a.Account), a.held)
		}
	}
	if !b.sharedHasRoom(t, allowance) {
		return refuse(CodeQueueFull, queueFull)
	}
	return nil
}

// queueFull is Spark's wording.
const queueFull = "Already reached maximum submission size"

// admit returns nil, or why one more driver of a group is not accepted.
func (t *txn) admit(k groupKey) *fsmpb.Result {
	refusal, byGroup := t.admission()
	if byGroup {
		return t.records.currentBacklog().admits(&t.records, k, int(t.scalars.policy.MaxDrivers))
	}
	return refusal
}

// admission returns nil, or why no driver is accepted. If byGroup is set, the backlog decides instead.
func (t *txn) admission() (refusal *fsmpb.Result, byGroup bool) {
	switch fw, p := t.scalars.framework, t.scalars.policy; {
	case fw.State == FrameworkRemoved || fw.State == FrameworkTornDown:
		return refuse(CodeNotReady, "Scheduler is not ready to take requests: the framework is %s; "+
			"an operator can go on with 'ha-dispatcher cluster reset-framework'", fw.State), false
	case fw.State == FrameworkNew:
		return refuse(CodeNotReady, "Scheduler is not ready to take requests"), false
	case t.records.counts().Limited(p) < int(p.MaxDrivers):
		return nil, false
	case t.set >= commandset.SharingSince && !p.MaxDriversCountsLaunched:
		return nil, true
	default:
		return refuse(CodeQueueFull, queueFull), false
	}
}
