package planner

import (
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// limit is the room under the limit of a queue or a user, or outside the firm guarantees, during one plan.
type limit struct {
	account fsm.Account // zero for the room outside the firm guarantees
	quota   *fsm.Quota
	used    fsm.Usage // with the plan's launches
	claimed fsm.Usage
	claims  []part
	lent    fsm.Usage // as in a pool

	jobs   int  // launched drivers that get their executors from the nodes
	inTurn bool // a queued driver has claimed room here

	holdings []*holding // see holdingsUnder
}

// part is what a job claims in one place.
type part struct {
	job   *job
	usage fsm.Usage
}

// limitOf returns the limit of an account, or nil.
func (p *planning) limitOf(a fsm.Account) *limit {
	l, found := p.accounts[a]
	if !found && a != (fsm.Account{}) {
		if q := p.View.QuotaOf(a); q != nil {
			l = &limit{account: a, quota: q, used: p.View.Usage(a).Plus(p.Uncommitted.finalUsage[a])}
		}
		p.accounts[a] = l
	}
	return l
}

// limitsOf returns the limits of a job, the narrowest first.
func (p *planning) limitsOf(o owner) []*limit {
	if !p.View.HasQuotas() {
		return nil
	}
	all, found := p.owners[o]
	if !found {
		all = []*limit{p.limitOf(fsm.Account{User: o.user}), p.limitOf(fsm.Account{Queue: o.queue}), p.firm}
		all = slices.DeleteFunc(all, func(l *limit) bool { return l == nil })
		p.owners[o] = all
	}
	return all
}

func (p *planning) isPaused(queue string) bool {
	l := p.limitOf(fsm.Account{Queue: queue})
	return l != nil && l.quota.Paused
}

// usageOf returns what launches add to an account.
func usageOf(launches ...launch) (sum fsm.Usage) {
	for i := range launches {
		u := launches[i].Usage()
		if launches[i].driver {
			u.Running, u.Cores = 1, u.TotalCores
		}
		sum = sum.Plus(u)
	}
	return sum
}

func minus(a, b fsm.Usage) fsm.Usage {
	return a.Plus(fsm.Usage{Running: -b.Running, Cores: -b.Cores, TotalCores: -b.TotalCores, TotalMemMiB: -b.TotalMemMiB})
}

// under returns how much of what a job needs counts toward a limit.
func (p *planning) under(l *limit, j *job, needs fsm.Usage) fsm.Usage {
	if l == p.firm {
		return p.outsideGuarantee(j, needs)
	}
	return needs
}

func (l *limit) isExceededBy(needs fsm.Usage) fsm.Limit {
	return l.used.Plus(l.claimed).Exceeds(l.quota, needs)
}

// isTooSmall reports whether waiting for an account is of no use. A pause doesn't count.
func (l *limit) isTooSmall(needs fsm.Usage) bool {
	needs.Running = 0
	return l.account != fsm.Account{} && fsm.Usage{}.Exceeds(l.quota, needs) != ""
}

// lacksUnder returns the narrowest limit that has no room for what a job needs, or nil.
func (p *planning) lacksUnder(j *job, needs fsm.Usage) *limit {
	for _, l := range p.limitsOf(j.owner) {
		if l.isExceededBy(p.under(l, j, needs)) != "" {
			return l
		}
	}
	return nil
}

// lacksToLaunch is lacksUnder for a queued driver, and also returns what it needs there. The only job of an account
// cannot cause a deadlock there, so it needs no room for an executor.
func (p *planning) lacksToLaunch(j *job) (*limit, fsm.Usage) {
	for _, l := range p.limitsOf(j.owner) {
		needs := p.under(l, j, usageOf(j.start...))
		if l != p.firm && l.jobs == 0 && len(l.claims) == 0 && !l.isTooSmall(needs) {
			needs = usageOf(j.start[0])
		}
		used := l.used.Plus(l.claimed)
		if j.isPlain() {
			used = minus(used, l.lent)
		}
		if used.Exceeds(l.quota, needs) != "" {
			return l, needs
		}
	}
	return nil, fsm.Usage{}
}

// wouldFitUnder reports whether all limits of a job have room for it, once the work has ended that it waits for.
func (p *planning) wouldFitUnder(j *job) bool {
	return !slices.ContainsFunc(p.limitsOf(j.owner), func(l *limit) bool {
		return !p.wouldHold(l, l.quota, j, p.under(l, j, usageOf(j.start...)))
	})
}

// wouldHold is wouldFitUnder for one limit, with this quota.
func (p *planning) wouldHold(l *limit, quota *fsm.Quota, j *job, needs fsm.Usage) bool {
	s, used := search{planning: p, job: j, reach: mayEnd}, l.used.Plus(l.claimed)
	if used.Exceeds(quota, needs) == "" {
		return true
	}
	for _, h := range p.holdingsUnder(l) {
		if s.waitsFor(h) {
			used = minus(used, usageOf(launch{Need: Need{Size: h.Size}, driver: h.kind == aDriver}))
		}
	}
	return used.Exceeds(quota, needs) == ""
}

func (p *planning) holdingsUnder(l *limit) []*holding {
	p.readHoldings()
	for _, h := range p.holdings[p.sorted:] {
		for _, under := range p.limitsOf(h.owner) {
			if under != p.firm || h.fixed && !p.guarantees[h.queue].firm {
				under.holdings = append(under.holdings, h)
			}
		}
	}
	p.sorted = len(p.holdings)
	return l.holdings
}

// claimUnder keeps room for a job under its limits, up to the last one, or under all if that is nil.
func (p *planning) claimUnder(j *job, needs fsm.Usage, last *limit) {
	limits := p.limitsOf(j.owner)
	if last != nil {
		limits = limits[:slices.Index(limits, last)+1]
	}
	for _, l := range slices.Backward(limits) { // what counts outside a firm guarantee depends on the queue's claims so far
		usage := p.under(l, j, needs)
		l.claimed, l.claims = l.claimed.Plus(usage), append(l.claims, part{j, usage})
	}
	j.Usage, j.limits = j.Usage.Plus(needs), limits
	p.changes++
	if !j.hasClaim {
		j.hasClaim, p.claimants = true, append(p.claimants, j)
	}
}

// isWithinLimits reports whether the accounts of a job still have the room that it has claimed.
func (j *job) isWithinLimits() bool {
	return !slices.ContainsFunc(j.limits, func(l *limit) bool {
		return l.account != fsm.Account{} && minus(l.used.Plus(l.claimed), j.Usage).Exceeds(l.quota, j.Usage) != ""
	})
}
