package fsm

import (
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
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

// countBacklog fills each quota with queued drivers, group by group. Those that don't fit are held back. The user comes
// first, so that a limited user can't use up the allowance of a queue, unless that queue is paused.
// Apply gets the same result from allowances.
func (t *trees) countBacklog() Backlog {
	b := Backlog{Shared: t.grouped.Len(), Held: map[Account]int{}}
	if t.quotas.Len() == 0 {
		return b
	}
	queues, users := map[string]*limitedAccount{}, map[string]*limitedAccount{}
	find := func(known map[string]*limitedAccount, name string, account Account) *limitedAccount {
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
	t.groups.Scan(func(g group) bool {
		each, n := g.head().room(), g.size
		queue := find(queues, g.queue, Account{Queue: g.queue})
		if !queue.paused() {
			n = take(find(users, g.user, Account{User: g.user}), each, n)
		}
		take(queue, each, n)
		return true
	})
	return b
}

// limitedAccount is an account whose quota is being filled with queued drivers.
type limitedAccount struct {
	Account
	quota *Quota // may be nil
	usage Usage  // if all of them were launched that the quota allows
	held  int    // the others
}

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

// take counts n drivers of the same size, and returns how many of them the quota allows.
func (a *limitedAccount) take(each Usage, n int) (fit int) {
	fit, _ = a.usage.room(a.quota, each, n)
	a.held += n - fit
	if fit > 0 {
		a.usage = a.usage.plus(each, fit)
	}
	return fit
}

// queueFull is Spark's wording.
const queueFull = "Already reached maximum submission size"

// admit returns nil, or why one more driver of a group is not accepted.
func (t *txn) admit(k groupKey) *fsmpb.Result {
	refusal, byGroup := t.admission()
	if !byGroup {
		return refusal
	}
	a := t.records.currentAllowances(int(t.scalars.policy.MaxDrivers))
	switch used, by, limit := a.allowanceOf(&t.records, k); {
	case used < a.size:
		return nil
	case limit == "":
		return refuse(CodeQueueFull, queueFull)
	default:
		return refuse(CodeQueueFull, "%s: %s holds back %d drivers, which is all that spark.mesos.maxDrivers allows; "+
			"submit again later, kill some of them, or ask an operator to lift it", queueFull, limit.of(by), used)
	}
}

// admission returns nil, or why no driver is accepted. If byGroup is set, the allowances decide instead.
func (t *txn) admission() (refusal *fsmpb.Result, byGroup bool) {
	switch fw, p := t.scalars.framework, t.scalars.policy; {
	case fw.State == FrameworkRemoved || fw.State == FrameworkTornDown:
		return refuse(CodeNotReady, "Scheduler is not ready to take requests: the framework is %s; "+
			"an operator can go on with 'ha-dispatcher cluster reset-framework'", fw.State), false
	case fw.State == FrameworkNew, fw.Retired:
		return refuse(CodeNotReady, "Scheduler is not ready to take requests"), false
	case t.records.counts().Limited(p) < int(p.MaxDrivers):
		return nil, false
	case t.set < commandset.SharingSince || p.MaxDriversCountsLaunched:
		return refuse(CodeQueueFull, queueFull), false
	case t.records.quotas.Len() > 0:
		return nil, true
	case t.records.grouped.Len() < int(p.MaxDrivers): // runs that have given way don't count
		return nil, false
	default:
		return refuse(CodeQueueFull, queueFull), false
	}
}

// allowances is the Backlog that Apply keeps from one entry to the next, with the blocked schedules that it has room for. It
// follows from the records, and is not part of a snapshot. After a write, it recounts only the users and queues concerned.
// A user's count visits their groups. That of a queue, which may have thousands of users, goes through a lineup.
type allowances struct {
	size   int // of each allowance
	users  map[string]*userBacklog
	queues map[string]*queueBacklog
	held   int // by all accounts

	// Blocked schedules whose run would fit the allowance of its user or its queue, and those that need the shared one.
	// The last two have only the first schedule of each queue.
	forUser, forQueue, forShared scheduleLineup

	// What has been written since the last count.
	dropped     bool // too much, or a quota; nothing else is set then
	written     []groupKey
	maxWritten  int
	staleUsers  []*userBacklog
	staleQueues []*queueBacklog
}

// userBacklog is a user with queued drivers or blocked schedules. Drivers without a user share one that has no quota.
type userBacklog struct {
	limitedAccount
	stale  bool
	groups []*groupBacklog // in their order
}

// queueBacklog is a queue with queued drivers or blocked schedules.
type queueBacklog struct {
	limitedAccount
	stale  bool
	groups int

	// What the users' quotas let through.
	drivers   lineup[groupKey]
	schedules scheduleLineup

	forQueue, forShared *Schedule // its items in these lineups of allowances
}

// groupBacklog is a group that has queued drivers, or for which schedules are blocked.
type groupBacklog struct {
	groupKey
	in      *queueBacklog
	each    Usage
	queued  int
	blocked *Schedule // the first to start a run

	passed          int       // its item in the queue's drivers
	forUser, onward *Schedule // its items in allowances.forUser and in the queue's schedules
}

// unusedWrites is how many writes the allowances outlast unused, beyond one for each group and blocked schedule.
// By then, counting from scratch costs no more than catching up.
const unusedWrites = 1000

// currentAllowances returns the allowances for Apply, which needs them only with quotas, and once Policy.MaxDrivers drivers are queued.
func (t *trees) currentAllowances(size int) *allowances {
	if a := t.allowances; a == nil || a.dropped || a.size != size {
		t.keepAllowances(size)
	}
	t.allowances.recount(t)
	return t.allowances
}

// keepAllowances starts with allowances for which every group has just been written.
func (t *trees) keepAllowances(size int) {
	a := &allowances{size: size, users: map[string]*userBacklog{}, queues: map[string]*queueBacklog{}}
	t.groups.Scan(func(g group) bool {
		a.written = append(a.written, g.groupKey)
		return true
	})
	t.blocked.Scan(func(s *Schedule) bool {
		a.written = append(a.written, s.group())
		return true
	})
	t.allowances = a
	t.groups.onWrite = func(g group) { a.groupChanged(g.groupKey) }
	t.blockedGrouped.onWrite = func(s *Schedule) { a.groupChanged(s.group()) }
	t.usage.onWrite = func(u accountUsage) { a.usageChanged(u.Account) }
	t.quotas.onWrite = a.drop
}

func (a *allowances) drop() { *a = allowances{dropped: true} }

func (a *allowances) groupChanged(k groupKey) {
	if len(a.written) < a.maxWritten {
		a.written = append(a.written, k)
	} else {
		a.drop()
	}
}

func (a *allowances) usageChanged(of Account) {
	if of.User != "" {
		a.markUser(a.users[of.User])
	} else {
		a.markQueue(a.queues[of.Queue])
	}
}

// markUser has a user recounted, unless it is nil.
func (a *allowances) markUser(u *userBacklog) {
	if u != nil && !u.stale {
		u.stale, a.staleUsers = true, append(a.staleUsers, u)
	}
}

// markQueue has a queue recounted, unless it is nil.
func (a *allowances) markQueue(q *queueBacklog) {
	if q != nil && !q.stale {
		q.stale, a.staleQueues = true, append(a.staleQueues, q)
	}
}

// recount catches up with the records. Each step marks what the next one has to visit.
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
	a.written, a.maxWritten = nil, unusedWrites+t.groups.Len()+t.blocked.Len()
	a.staleUsers, a.staleQueues = nil, nil
}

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
		u.groups = slices.Insert(u.groups, i, &groupBacklog{groupKey: k, in: q, each: k.head().room()})
		q.groups++
	}
	stored, _ := t.groups.Get(group{groupKey: k})
	u.groups[i].queued, u.groups[i].blocked = stored.size, t.firstBlockedIn(k)
	a.markUser(u)
}

func (a *allowances) recountUser(t *trees, u *userBacklog) {
	a.held -= u.held
	u.usage, u.held = t.usageOf(u.Account), 0
	for _, g := range u.groups {
		passed := g.queued
		if !g.in.paused() {
			passed = u.take(g.each, g.queued)
		}
		if passed != g.passed {
			g.passed = passed
			g.in.drivers.set(g.groupKey, g.each, passed)
			a.markQueue(g.in)
		}
	}
	a.held += u.held
	u.groups = slices.DeleteFunc(u.groups, func(g *groupBacklog) bool {
		a.placeBlocked(u, g)
		if g.queued > 0 || g.blocked != nil {
			return false
		}
		g.in.groups--
		a.markQueue(g.in)
		return true
	})
	u.stale = false
	if len(u.groups) == 0 {
		delete(a.users, u.User)
	}
}

// placeBlocked leaves a group's blocked schedule to its queue, unless the user's quota would hold the run back.
func (a *allowances) placeBlocked(u *userBacklog, g *groupBacklog) {
	var forUser, onward *Schedule
	switch {
	case g.blocked == nil:
	case g.in.paused() || u.limitFor(g.each) == "":
		onward = g.blocked
	case u.held < a.size:
		forUser = g.blocked
	}
	a.forUser.replace(&g.forUser, forUser)
	if onward != g.onward {
		g.in.schedules.replace(&g.onward, onward)
		a.markQueue(g.in)
	}
}

func (a *allowances) recountQueue(t *trees, q *queueBacklog) {
	a.held -= q.held
	q.usage, q.held = t.usageOf(q.Account), 0
	q.drivers.root.fill(&q.limitedAccount)
	a.held += q.held

	forQueue, _ := q.schedules.root.first(func(_, most Usage) bool { return q.held < a.size && q.limitFor(most) != "" })
	forShared, _ := q.schedules.root.first(func(least, _ Usage) bool { return q.limitFor(least) == "" })
	a.forQueue.replace(&q.forQueue, forQueue)
	a.forShared.replace(&q.forShared, forShared)
	q.stale = false
	if q.groups == 0 {
		delete(a.queues, q.Queue)
	}
}

// shared returns how many drivers use the shared allowance.
func (a *allowances) shared(t *trees) int { return t.grouped.Len() - a.held }

// account returns an account as it has been counted.
func (a *allowances) account(t *trees, of Account) limitedAccount {
	if u := a.users[of.User]; u != nil && of.Queue == "" {
		return u.limitedAccount
	}
	if q := a.queues[of.Queue]; q != nil {
		return q.limitedAccount
	}
	return t.limitedAccount(of)
}

// allowanceOf returns how many drivers use the allowance that one more driver of a group would count against.
// Unless that is the shared one, it also returns the account and the limit that would hold the driver back.
func (a *allowances) allowanceOf(t *trees, k groupKey) (used int, by Account, limit Limit) {
	need, queue := k.head().room(), a.account(t, Account{Queue: k.queue})
	if !queue.paused() {
		user := a.account(t, Account{User: k.user})
		if limit = user.limitFor(need); limit != "" {
			return user.held, user.Account, limit
		}
	}
	if limit = queue.limitFor(need); limit != "" {
		return queue.held, queue.Account, limit
	}
	return a.shared(t), Account{}, ""
}

// lineup is an ordered list of items that each stand for some drivers of one size. It is a treap in which each node
// summarizes its subtree, so that a limit can take or skip the whole subtree in one step.
type lineup[K interface{ compare(K) int }] struct {
	root  *lineupNode[K]
	added uint64 // the source of ranks
}

type lineupNode[K any] struct {
	key         K
	each        Usage
	n           int
	all         sizeSummary // of the subtree
	rank        uint64      // at least that of its children
	left, right *lineupNode[K]
}

// sizeSummary summarizes the sizes of some drivers. least and most are taken separately for each part of a Usage.
type sizeSummary struct {
	n                int
	sum, least, most Usage
}

func (s *sizeSummary) add(o *sizeSummary) {
	s.n += o.n
	s.sum = s.sum.Plus(o.sum)
	s.least = Usage{min(s.least.Running, o.least.Running), min(s.least.Cores, o.least.Cores),
		min(s.least.TotalCores, o.least.TotalCores), min(s.least.TotalMemMiB, o.least.TotalMemMiB)}
	s.most = Usage{max(s.most.Running, o.most.Running), max(s.most.Cores, o.most.Cores),
		max(s.most.TotalCores, o.most.TotalCores), max(s.most.TotalMemMiB, o.most.TotalMemMiB)}
}

// set adds or replaces an item, or removes it if n is 0.
func (l *lineup[K]) set(key K, each Usage, n int) { l.root = l.setIn(l.root, key, each, n) }

func (l *lineup[K]) setIn(at *lineupNode[K], key K, each Usage, n int) *lineupNode[K] {
	if at == nil {
		if n == 0 {
			return nil
		}
		l.added++
		return (&lineupNode[K]{key: key, each: each, n: n, rank: scramble(l.added)}).summarized()
	}
	switch order := key.compare(at.key); {
	case order < 0:
		at.left = l.setIn(at.left, key, each, n)
		if top := at.left; top != nil && top.rank > at.rank {
			at.left = top.right
			top.right = at.summarized()
			at = top
		}
	case order > 0:
		at.right = l.setIn(at.right, key, each, n)
		if top := at.right; top != nil && top.rank > at.rank {
			at.right = top.left
			top.left = at.summarized()
			at = top
		}
	case n == 0:
		return at.left.followedBy(at.right)
	default:
		at.each, at.n = each, n
	}
	return at.summarized()
}

// scramble is the mixing function of SplitMix64.
func scramble(x uint64) uint64 {
	x *= 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// followedBy joins two subtrees, either of which may be nil.
func (x *lineupNode[K]) followedBy(y *lineupNode[K]) *lineupNode[K] {
	switch {
	case x == nil:
		return y
	case y == nil:
		return x
	case x.rank > y.rank:
		x.right = x.right.followedBy(y)
		return x.summarized()
	default:
		y.left = x.followedBy(y.left)
		return y.summarized()
	}
}

// summarized updates the summary of x from those of its children, and returns x.
func (x *lineupNode[K]) summarized() *lineupNode[K] {
	x.all = sizeSummary{x.n, Usage{}.plus(x.each, x.n), x.each, x.each}
	if x.left != nil {
		x.all.add(&x.left.all)
	}
	if x.right != nil {
		x.all.add(&x.right.all)
	}
	return x
}

// fill has the same effect as a.take for each item of the subtree in order. It returns how many nodes it has visited.
func (x *lineupNode[K]) fill(a *limitedAccount) (visited int) {
	switch {
	case x == nil:
		return 0
	case a.limitFor(x.all.sum) == "":
		a.usage = a.usage.Plus(x.all.sum)
	case a.limitFor(x.all.least) != "":
		a.held += x.all.n
	default:
		visited = x.left.fill(a)
		a.take(x.each, x.n)
		visited += x.right.fill(a)
	}
	return visited + 1
}

// first returns the key of the subtree's first item that is wanted. wanted gets the bounds of some sizes,
// and reports whether any size between them is wanted.
func (x *lineupNode[K]) first(wanted func(least, most Usage) bool) (key K, found bool) {
	if x == nil || !wanted(x.all.least, x.all.most) {
		return key, false
	}
	if key, found = x.left.first(wanted); found {
		return key, true
	}
	if wanted(x.each, x.each) {
		return x.key, true
	}
	return x.right.first(wanted)
}

// scheduleLineup has blocked schedules in the order in which they start runs, with the sizes of these runs.
type scheduleLineup struct{ lineup[*Schedule] }

// replace replaces the schedule in item with next, both there and in the lineup. Either may be nil.
func (l *scheduleLineup) replace(item **Schedule, next *Schedule) {
	if *item == next {
		return
	}
	if *item != nil {
		l.set(*item, Usage{}, 0)
	}
	if next != nil {
		l.set(next, next.group().head().room(), 1)
	}
	*item = next
}

// compare orders schedules in a lineup. It also compares the groups, because a schedule that changes its group may be added
// for the new one before it is removed for the old one.
func (s *Schedule) compare(o *Schedule) int { //nolint:unused // lineup calls it through its type parameter
	switch {
	case startsBefore(s, o):
		return -1
	case startsBefore(o, s):
		return 1
	}
	return s.group().compare(o.group())
}

// first returns the first schedule, or nil.
func (l *scheduleLineup) first() *Schedule {
	s, _ := l.root.first(func(_, _ Usage) bool { return true })
	return s
}
