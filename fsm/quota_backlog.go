package fsm

import (
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file decides whether another driver may be queued. Without quotas, Policy.MaxDrivers simply limits the
// queued drivers. With quotas, the drivers that one account's limit or pause holds back must not fill the backlog for
// everybody else. So each account has an allowance of MaxDrivers for the drivers that it holds back, and all other
// drivers use one shared allowance. Some queues may exceed that, until MaxDrivers of those drivers are their own: the ones
// with a guarantee or, with Policy.FairShares, all. With Policy.MaxDriversCountsLaunched, only the queues with a guarantee
// have allowances, which apply once MaxDrivers drivers are launched.
//
// countBacklog defines how the drivers are divided, by visiting every group. That is too slow to do for each submission, so
// Apply keeps the same counts incrementally, in allowances. quota_treap.go has the ordered lists that it uses.

// Backlog divides the queued drivers among the allowances, each of which is Policy.MaxDrivers.
type Backlog struct {
	// Shared counts the drivers that only wait for agents. Everybody shares this allowance.
	Shared int
	// Held counts the drivers that a limit or a pause holds back, by the account that has it.
	Held map[Account]int
	// ByQueue divides Shared among the queues. It is only set with Policy.FairShares, which limits each of them instead.
	ByQueue map[string]int
}

// Backlog returns how the allowances are used. The result must not be changed. With quotas or fair shares, the first
// call visits each group; see Groups.
func (v *View) Backlog() Backlog {
	v = v.Whole()
	v.backlogOnce.Do(func() { v.backlog = v.records.countBacklog(v.Policy().FairShares) })
	return v.backlog
}

// countBacklog fills each quota with queued drivers, group by group, and counts those that don't fit as held back. The user's
// quota is applied first, so that a limited user can't use up the allowance of a queue, unless that queue is paused.
func (t *trees) countBacklog(byQueue bool) Backlog {
	b := Backlog{Shared: t.grouped.Len(), Held: map[Account]int{}}
	if byQueue {
		b.ByQueue = map[string]int{}
	} else if t.quotas.Len() == 0 {
		return b
	}
	queues, users := map[string]*limitedAccount{}, map[string]*limitedAccount{}
	accountIn := func(known map[string]*limitedAccount, name string, account Account) *limitedAccount {
		a := known[name]
		if a == nil {
			a = new(t.limitedAccount(account))
			known[name] = a
		}
		return a
	}
	take := func(a *limitedAccount, each Usage, n int) (fit int) {
		if fit = a.take(each, n); fit < n {
			b.Held[a.Account] = a.held
			b.Shared -= n - fit
		}
		return fit
	}
	for g := range t.groups.Scan {
		each, n := g.pivot().requiredRoom(), g.size
		queue := accountIn(queues, g.queue, Account{Queue: g.queue})
		if !queue.paused() {
			n = take(accountIn(users, g.user, Account{User: g.user}), each, n)
		}
		if n = take(queue, each, n); byQueue {
			b.ByQueue[g.queue] += n
		}
	}
	return b
}

// limitedAccount is an account whose quota is being filled with queued drivers, as if they were launched.
type limitedAccount struct {
	Account
	quota *Quota // may be nil
	usage Usage  // what it holds, plus the queued drivers that have fit so far
	held  int    // the number of queued drivers that have not fit
}

// limitedAccount returns an account with its quota and its usage, before any queued driver is counted.
func (t *trees) limitedAccount(a Account) limitedAccount {
	if a != (Account{}) { // drivers need not have a user
		if q := t.quotaOf(a); q != nil {
			return limitedAccount{Account: a, quota: q, usage: t.usageOf(a)}
		}
	}
	return limitedAccount{Account: a}
}

func (a *limitedAccount) paused() bool { return a.quota.GetPaused() }

// limitFor returns the limit that leaves no room for more, or "".
func (a *limitedAccount) limitFor(more Usage) Limit { return a.usage.Exceeds(a.quota, more) }

// take counts n drivers of the size each, and returns how many of them the quota allows.
func (a *limitedAccount) take(each Usage, n int) (fit int) {
	fit, _ = a.usage.countFitting(a.quota, each, n)
	a.held += n - fit
	if fit > 0 {
		a.usage = a.usage.plus(each, fit)
	}
	return fit
}

// queueFull is the message with which Spark's dispatcher refuses a submission when its queue is full.
const queueFull = "Already reached maximum submission size"

// admit returns a refusal if one more driver of the group k cannot be queued now, or else nil.
func (t *txn) admit(k groupKey) *fsmpb.Result {
	refusal, byGroup := t.checkBacklog()
	if !byGroup {
		return refusal
	}
	a := t.records.currentAllowances(allowanceRulesOf(t.scalars.policy, t.set))
	queue := a.account(&t.records, Account{Queue: k.queue})
	switch queued, heldBy, limit := a.allowanceOf(&t.records, k); {
	case a.excludes(queue.quota):
		return refuse(CodeQueueFull, queueFull)
	case queued < a.size:
		return nil
	case limit == "" && a.isSeparate(queue.quota): // no colon, which clients take for refusal.HeldBack
		return refuse(CodeQueueFull, "%s in %s, which has all the waiting drivers that spark.mesos.maxDrivers allows", queueFull, queue.Account)
	case limit == "":
		return refuse(CodeQueueFull, queueFull)
	default:
		return refuse(CodeQueueFull, "%s: %s holds back %d drivers, which is all that spark.mesos.maxDrivers allows; "+
			"submit again later, kill some of them, or ask an operator to lift it", queueFull, limit.describe(heldBy), queued)
	}
}

// checkBacklog makes the checks of admit that are the same for all groups. It returns a refusal if no driver can be queued. If
// byGroup is set, the backlog is full as a whole but there are quotas or fair shares, so the allowance of the driver's group decides.
func (t *txn) checkBacklog() (refusal *fsmpb.Result, byGroup bool) {
	switch fw, p := t.scalars.framework, t.scalars.policy; {
	case fw.State == FrameworkRemoved || fw.State == FrameworkTornDown:
		return refuse(CodeNotReady, "Scheduler is not ready to take requests: the framework is %s; "+
			"an operator can go on with 'ha-dispatcher cluster reset-framework'", fw.State), false
	case fw.State == FrameworkNew, fw.Retired:
		return refuse(CodeNotReady, "Scheduler is not ready to take requests"), false
	case t.records.counts().Limited(p) < int(p.MaxDrivers):
		return nil, false
	case p.MaxDriversCountsLaunched && t.set >= commandset.QueueBacklogSince && t.records.quotas.Len() > 0:
		return nil, true
	case t.set < commandset.SharingSince || p.MaxDriversCountsLaunched:
		return refuse(CodeQueueFull, queueFull), false
	case t.records.quotas.Len() > 0 || p.FairShares:
		return nil, true
	case t.records.grouped.Len() < int(p.MaxDrivers): // drivers that are Held don't count
		return nil, false
	default:
		return refuse(CodeQueueFull, queueFull), false
	}
}

// allowanceRules is what the allowances depend on, apart from the records.
type allowanceRules struct {
	size int // the size of each allowance: Policy.MaxDrivers
	// Which queues have a shared allowance of their own.
	perGuaranteedQueue, perQueue bool
	countsLaunched               bool // Policy.MaxDriversCountsLaunched
}

// allowanceRulesOf returns the rules for an entry of a command set.
func allowanceRulesOf(p *Policy, set uint32) allowanceRules {
	return allowanceRules{
		size: int(p.MaxDrivers), countsLaunched: p.MaxDriversCountsLaunched,
		perGuaranteedQueue: set >= commandset.QueueBacklogSince, perQueue: p.FairShares,
	}
}

// excludes reports whether a queue may use no allowance at all. quota may be nil.
func (r allowanceRules) excludes(quota *Quota) bool { return r.countsLaunched && !hasGuarantee(quota) }

// isSeparate reports whether only a queue's own drivers count when it needs the shared allowance. quota may be nil.
func (r allowanceRules) isSeparate(quota *Quota) bool {
	return r.perQueue || (r.perGuaranteedQueue && hasGuarantee(quota))
}

// allowances is the Backlog that Apply keeps from one entry to the next, together with the blocked schedules that it has room
// for. The trees report their writes to it, and recount then visits only the users and queues concerned. Recounting a user
// visits all of the user's groups. A queue may have thousands of users, so it keeps its groups in a sizeTreap.
//
// allowances is a mutable cache, which is part of neither Views nor snapshots, so one node may have it while another
// starts from scratch. Determinism therefore requires that its results after recount depend only on the records, and
// not on the order of the writes that led to them.
type allowances struct {
	allowanceRules
	users  map[string]*userBacklog
	queues map[string]*queueBacklog
	held   int // the number of drivers that all accounts together hold back

	// The blocked schedules whose run would fit the allowance of its user, those whose run would fit that of its queue,
	// and those that need the shared allowance. The last two have only the first such schedule of each queue.
	forUser, forQueue, forShared scheduleTreap

	// What has been written since the last count.
	dropped     bool       // too much was written, or a quota; no other field is set then
	written     []groupKey // may have duplicates
	maxWritten  int        // the length of written at which the allowances are dropped
	staleUsers  []*userBacklog
	staleQueues []*queueBacklog
}

// userBacklog is a user with queued drivers or blocked schedules. Drivers without a user share one that has no quota.
type userBacklog struct {
	limitedAccount
	stale  bool            // it is in allowances.staleUsers
	groups []*groupBacklog // sorted by groupKey
}

// queueBacklog is a queue with queued drivers or blocked schedules.
type queueBacklog struct {
	limitedAccount
	stale  bool // it is in allowances.staleQueues
	groups int  // the number of groupBacklogs that have it as their parent

	// The queued drivers and the blocked schedules that their users' quotas let through.
	drivers   sizeTreap[groupKey]
	schedules scheduleTreap

	forQueue, forShared *Schedule // the queue's current items in allowances.forQueue and allowances.forShared
}

// shared returns how many of the queue's drivers use the shared allowance. q may be nil.
func (q *queueBacklog) shared() int {
	if q == nil || q.drivers.root == nil {
		return 0
	}
	return q.drivers.root.summary.n - q.held
}

// groupBacklog is a group that has queued drivers, or for which schedules are blocked.
type groupBacklog struct {
	groupKey
	parent  *queueBacklog // the group's queue
	each    Usage         // the room that each of its drivers requires
	queued  int           // the number of its drivers
	blocked *Schedule     // the first of its schedules to start a run; may be nil

	passed          int       // how many of queued the user's quota lets through to parent.drivers
	forUser, onward *Schedule // the group's current items in allowances.forUser and in parent.schedules
}

// maxIdleWrites is how many writes the allowances record without being used, beyond one for each group and blocked
// schedule. After that they are dropped, because counting from scratch costs no more than catching up.
const maxIdleWrites = 1000

// currentAllowances returns up-to-date allowances, creating them if necessary. Apply needs them only
// with quotas or fair shares, and only once Policy.MaxDrivers drivers are queued.
func (t *trees) currentAllowances(rules allowanceRules) *allowances {
	if a := t.allowances; a == nil || a.dropped || a.allowanceRules != rules {
		t.resetAllowances(rules)
	}
	t.allowances.recount(t)
	return t.allowances
}

// resetAllowances installs empty allowances in which every group counts as written, so that the next recount counts
// everything. It also subscribes them to the writes of the trees that they depend on.
func (t *trees) resetAllowances(rules allowanceRules) {
	a := &allowances{allowanceRules: rules, users: map[string]*userBacklog{}, queues: map[string]*queueBacklog{}}
	for g := range t.groups.Scan {
		a.written = append(a.written, g.groupKey)
	}
	for s := range t.blocked.Scan {
		a.written = append(a.written, s.group())
	}
	t.allowances = a
	t.groups = watchSet(t.groups, func(g group) { a.groupChanged(g.groupKey) })
	t.blockedGrouped = watchSet(t.blockedGrouped, func(s *Schedule) { a.groupChanged(s.group()) })
	t.usage = watchSet(t.usage, func(u accountUsage) { a.usageChanged(u.Account) })
	t.quotas = watchMap(t.quotas, a.drop)
}

// drop frees the counts, and makes currentAllowances start from scratch.
func (a *allowances) drop() { *a = allowances{dropped: true} }

// groupChanged records a write to a group or to one of its blocked schedules. The write has not happened yet, so the
// group is only read by the next recount.
func (a *allowances) groupChanged(k groupKey) {
	if len(a.written) < a.maxWritten {
		a.written = append(a.written, k)
	} else {
		a.drop()
	}
}

// usageChanged records a write to an account's usage.
func (a *allowances) usageChanged(account Account) {
	if account.User != "" {
		a.markUserStale(a.users[account.User])
	} else {
		a.markQueueStale(a.queues[account.Queue])
	}
}

// markUserStale queues u for the next recount. u is nil for a user with nothing to count.
func (a *allowances) markUserStale(u *userBacklog) {
	if u != nil && !u.stale {
		u.stale = true
		a.staleUsers = append(a.staleUsers, u)
	}
}

// markQueueStale queues q for the next recount. q is nil for a queue with nothing to count.
func (a *allowances) markQueueStale(q *queueBacklog) {
	if q != nil && !q.stale {
		q.stale = true
		a.staleQueues = append(a.staleQueues, q)
	}
}

// recount catches up with the records. The order of the steps matters: reading a group marks its user as stale, and
// recounting a user marks the queues that it affects.
func (a *allowances) recount(t *trees) {
	for _, k := range a.written {
		a.readGroup(t, k)
	}
	for _, u := range a.staleUsers {
		a.recountUser(t, u)
	}
	for _, q := range a.staleQueues {
		a.recountQueue(t, q)
	}
	a.written = nil
	a.maxWritten = maxIdleWrites + t.groups.Len() + t.blocked.Len()
	a.staleUsers, a.staleQueues = nil, nil
}

// readGroup reads the number of drivers and the first blocked schedule of a group from the trees. It creates the
// entries for the group, its user and its queue if they are missing.
func (a *allowances) readGroup(t *trees, k groupKey) {
	u, q := a.users[k.user], a.queues[k.queue]
	if u == nil {
		u = &userBacklog{limitedAccount: t.limitedAccount(Account{User: k.user})}
		a.users[k.user] = u
	}
	if q == nil {
		q = &queueBacklog{limitedAccount: t.limitedAccount(Account{Queue: k.queue})}
		a.queues[k.queue] = q
	}
	i, found := slices.BinarySearchFunc(u.groups, k, (*groupBacklog).compare)
	if !found {
		u.groups = slices.Insert(u.groups, i, &groupBacklog{groupKey: k, parent: q, each: k.pivot().requiredRoom()})
		q.groups++
	}
	stored, _ := t.groups.Get(group{groupKey: k})
	u.groups[i].queued, u.groups[i].blocked = stored.size, t.firstBlockedIn(k)
	a.markUserStale(u)
}

// recountUser fills a user's quota again, and passes the drivers that fit on to their queues. It deletes the groups
// that have become empty, and the user if none is left.
func (a *allowances) recountUser(t *trees, u *userBacklog) {
	a.held -= u.held
	u.usage, u.held = t.usageOf(u.Account), 0
	for _, g := range u.groups {
		passed := g.queued
		if !g.parent.paused() {
			passed = u.take(g.each, g.queued)
		}
		if passed != g.passed {
			g.passed = passed
			g.parent.drivers.set(g.groupKey, g.each, passed)
			a.markQueueStale(g.parent)
		}
	}
	a.held += u.held
	u.groups = slices.DeleteFunc(u.groups, func(g *groupBacklog) bool {
		a.placeBlocked(u, g)
		if g.queued > 0 || g.blocked != nil {
			return false
		}
		g.parent.groups--
		a.markQueueStale(g.parent)
		return true
	})
	u.stale = false
	if len(u.groups) == 0 {
		delete(a.users, u.User)
	}
}

// placeBlocked files a group's first blocked schedule under the account that decides about its run. That is the queue,
// unless the user's quota would hold the run back. Then the schedule goes into forUser if the user's allowance has
// room, and otherwise nowhere.
func (a *allowances) placeBlocked(u *userBacklog, g *groupBacklog) {
	var forUser, onward *Schedule
	switch {
	case g.blocked == nil, a.excludes(g.parent.quota):
	case g.parent.paused() || u.limitFor(g.each) == "":
		onward = g.blocked
	case u.held < a.size:
		forUser = g.blocked
	}
	a.forUser.replace(&g.forUser, forUser)
	if onward != g.onward {
		g.parent.schedules.replace(&g.onward, onward)
		a.markQueueStale(g.parent)
	}
}

// recountQueue fills a queue's quota again. It then finds the queue's first blocked schedule whose run the quota would
// hold back, if the queue's allowance has room for that, and the first whose run would need the shared allowance.
func (a *allowances) recountQueue(t *trees, q *queueBacklog) {
	a.held -= q.held
	q.usage, q.held = t.usageOf(q.Account), 0
	q.drivers.root.fill(&q.limitedAccount)
	a.held += q.held

	forQueue, _ := q.schedules.root.first(func(_, maxSize Usage) bool { return q.held < a.size && q.limitFor(maxSize) != "" })
	forShared, _ := q.schedules.root.first(func(minSize, _ Usage) bool { return q.limitFor(minSize) == "" })
	// In a separate queue, that run does not depend on other queues either.
	if a.isSeparate(q.quota) && forShared != nil && q.shared() < a.size && (forQueue == nil || startsBefore(forShared, forQueue)) {
		forQueue = forShared
	}
	a.forQueue.replace(&q.forQueue, forQueue)
	a.forShared.replace(&q.forShared, forShared)
	q.stale = false
	if q.groups == 0 {
		delete(a.queues, q.Queue)
	}
}

// shared returns how many drivers use the shared allowance.
func (a *allowances) shared(t *trees) int { return t.grouped.Len() - a.held }

// account returns an account as it has been counted. One without queued drivers or blocked schedules is read from the trees.
func (a *allowances) account(t *trees, account Account) limitedAccount {
	if u := a.users[account.User]; u != nil && account.Queue == "" {
		return u.limitedAccount
	}
	if q := a.queues[account.Queue]; q != nil {
		return q.limitedAccount
	}
	return t.limitedAccount(account)
}

// allowanceOf returns how many drivers use the allowance that one more driver of a group would count against.
// Unless that is the shared one, it also returns the account and the limit that would hold the driver back.
func (a *allowances) allowanceOf(t *trees, k groupKey) (queued int, heldBy Account, limit Limit) {
	need, queue := k.pivot().requiredRoom(), a.account(t, Account{Queue: k.queue})
	if !queue.paused() {
		user := a.account(t, Account{User: k.user})
		if limit = user.limitFor(need); limit != "" {
			return user.held, user.Account, limit
		}
	}
	if limit = queue.limitFor(need); limit != "" {
		return queue.held, queue.Account, limit
	}
	if a.isSeparate(queue.quota) {
		return a.queues[k.queue].shared(), Account{}, ""
	}
	return a.shared(t), Account{}, ""
}
