package fsm

import "cmp"

// blockedGroups keeps the verdicts on the groups of blocked schedules from one entry to the next, so that an entry
// only judges the groups whose accounts it has changed. It is part of the backlog, and is dropped with that
// when a quota changes.
type blockedGroups struct {
	allowance int
	groups    map[groupKey]*blockedGroup
	count     [verdicts]int                      // of groups
	limited   map[Account]map[*blockedGroup]bool // by the accounts that can hold them back
	changed   map[Account]bool                   // those of limited that must classify their groups again
}

// blockedGroup stands for the blocked schedules whose runs are in the same group.
type blockedGroup struct {
	first       *Schedule // to start a run
	need        Usage
	user, queue verdict
}

func (g *blockedGroup) verdict() verdict { return cmp.Or(g.user, g.queue) }

// firstUnblocked returns the blocked schedule that is the first to start a run, of those whose run would be
// accepted now, or nil. It only searches the groups if there is one.
func (t *txn) firstUnblocked() (first *Schedule) {
	refusal, byGroup := t.admission()
	if refusal != nil {
		return nil
	}
	b, allowance := t.records.currentBacklog(), int(t.scalars.policy.MaxDrivers)
	blocked := b.currentBlocked(&t.records, allowance)
	accepted := [verdicts]bool{usesShared: !byGroup || b.sharedHasRoom(&t.records, allowance), usesOwn: true, ownIsFull: !byGroup}
	if byGroup && blocked.count[usesOwn] == 0 && (blocked.count[usesShared] == 0 || !accepted[usesShared]) {
		return nil
	}
	for _, g := range blocked.groups { //lint:ordered startsBefore is a total order
		if accepted[g.verdict()] && (first == nil || startsBefore(g.first, first)) {
			first = g.first
		}
	}
	return first
}

// currentBlocked returns the groups with their current verdicts. The backlog must have been recounted.
func (b *backlog) currentBlocked(t *trees, allowance int) *blockedGroups {
	if b.blocked == nil || b.blocked.allowance != allowance {
		b.blocked = &blockedGroups{
			allowance: allowance, groups: map[groupKey]*blockedGroup{},
			limited: map[Account]map[*blockedGroup]bool{}, changed: map[Account]bool{},
		}
		t.blocked.Scan(func(s *Schedule) bool {
			if b.blocked.groups[s.group()] == nil {
				b.blocked.add(s, b.limiting(t, s.group()))
			}
			return true
		})
	}
	if len(b.blocked.changed) > 0 {
		for a := range b.blocked.changed { //lint:ordered each account sets only its own verdicts
			b.blocked.reclassify(b.limitedAccountOf(t, a))
		}
		b.blocked.changed = map[Account]bool{} // clear would keep the size of the largest change
	}
	return b.blocked
}

// reclassify updates an account's verdicts.
func (b *blockedGroups) reclassify(a *limitedAccount) {
	for g := range b.limited[a.Account] { //lint:ordered each group is judged on its own
		b.count[g.verdict()]--
		if a.User != "" {
			g.user, _ = a.classify(g.need, b.allowance)
		} else {
			g.queue, _ = a.classify(g.need, b.allowance)
		}
		b.count[g.verdict()]++
	}
}

// accountChanged has an account classify its groups again. b may be nil.
func (b *blockedGroups) accountChanged(a Account) {
	if b != nil && b.limited[a] != nil {
		b.changed[a] = true
	}
}

// blockedChanged tells the backlog that a schedule was added to the blocked ones, or removed from them.
func (t *trees) blockedChanged(s *Schedule) {
	b, k := t.backlog, s.group()
	if b == nil || b.blocked == nil {
		return
	}
	b.blocked.remove(k)
	t.blocked.Ascend(&Schedule{Driver: s.Driver}, func(first *Schedule) bool {
		if first.group() == k {
			b.blocked.add(first, b.limiting(t, k))
		}
		return false
	})
}

// add adds the group of a schedule. An account that is stale judges it again after its recount.
func (b *blockedGroups) add(first *Schedule, limiting [2]*limitedAccount) {
	g := &blockedGroup{first: first, need: first.group().head().room()}
	g.user, _ = limiting[0].classify(g.need, b.allowance)
	g.queue, _ = limiting[1].classify(g.need, b.allowance)
	b.groups[first.group()] = g
	b.count[g.verdict()]++
	for _, a := range limiting {
		if a == nil {
			continue
		}
		if b.limited[a.Account] == nil {
			b.limited[a.Account] = map[*blockedGroup]bool{}
		}
		b.limited[a.Account][g] = true
	}
}

func (b *blockedGroups) remove(k groupKey) {
	g := b.groups[k]
	if g == nil {
		return
	}
	delete(b.groups, k)
	b.count[g.verdict()]--
	for _, a := range accountsOf(k.queue, k.user) {
		if delete(b.limited[a], g); len(b.limited[a]) == 0 {
			delete(b.limited, a)
			delete(b.changed, a)
		}
	}
}
