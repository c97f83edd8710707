package planner

import (
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// This file keeps a plan within the limits of queues and users, and within the room outside the firm guarantees. These
// count in fsm.Usage, because an account can also limit its drivers. Agents and Mesos quotas have a ledger instead.

// limit accounts for the room under the limit of a queue or a user, or outside the firm guarantees, during one plan.
// A job has room there if used + claimed + its need does not exceed quota.
type limit struct {
	account fsm.Account // zero for the room outside the firm guarantees
	quota   *fsm.Quota
	used    fsm.Usage    // by running work, grants, and the drivers that the plan launches without a claim
	claimed fsm.Usage    // the sum of claims
	claims  []usageClaim // in the order of precedence

	releasing fsm.Usage // the part of used that is terminating; only set after readHoldings, and only for an account
	contested bool      // an application wants more executors under this limit; see contested.go
	awaited   room.Size // a lower bound for the needs of the drivers that it holds back without a claim, if it is contested
	numEarly  int       // how many drivers have claimed room here through claimContested

	numJobs        int  // launched drivers that get their executors from the nodes
	hasQueuedClaim bool // a job of the last stage that exceeds this limit has claimed room here, so no other may

	holdings []*holding // see holdingsUnder
}

// usageClaim is what a job claims under one limit or quota.
type usageClaim struct {
	job   *job
	usage fsm.Usage
}

// limitOf returns the limit of an account, or nil if it has none. Limits are created on demand.
func (p *planning) limitOf(a fsm.Account) *limit {
	l, found := p.accountLimits[a]
	if !found && a != (fsm.Account{}) {
		if q := p.View.QuotaOf(a); q != nil {
			l = &limit{account: a, quota: q, used: p.View.Usage(a).Plus(p.Uncommitted.finalUsage[a])}
		}
		p.accountLimits[a] = l
	}
	return l
}

// limitsOf returns the limits that apply to an owner's jobs, the narrowest first: the user's, the queue's, and the room
// outside the firm guarantees.
func (p *planning) limitsOf(o owner) []*limit {
	if !p.View.HasQuotas() {
		return nil
	}
	limits, found := p.ownerLimits[o]
	if !found {
		limits = []*limit{p.limitOf(fsm.Account{User: o.user}), p.limitOf(fsm.Account{Queue: o.queue}), p.firmLimit}
		limits = slices.DeleteFunc(limits, func(l *limit) bool { return l == nil })
		p.ownerLimits[o] = limits
	}
	return limits
}

// isPaused reports whether an operator has paused a queue.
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

// subtractUsage returns a - b.
func subtractUsage(a, b fsm.Usage) fsm.Usage {
	return a.Plus(fsm.Usage{
		Running: -b.Running, Cores: -b.Cores, TotalCores: -b.TotalCores, TotalMemMiB: -b.TotalMemMiB,
	})
}

// usageUnder returns how much of what a job needs counts toward a limit. For an account, that is all of it.
func (p *planning) usageUnder(l *limit, j *job, needs fsm.Usage) fsm.Usage {
	if l == p.firmLimit {
		return p.outsideGuarantee(j, needs)
	}
	return needs
}

// isExceededBy returns the kind of limit that needs would exceed on top of what is used and claimed, or "" if there is
// room.
func (l *limit) isExceededBy(needs fsm.Usage) fsm.Limit {
	return l.used.Plus(l.claimed).Exceeds(l.quota, needs)
}

// isTooSmall reports whether needs would exceed an account's limit even if the account held nothing, so that waiting is
// of no use. A pause doesn't count.
func (l *limit) isTooSmall(needs fsm.Usage) bool {
	needs.Running = 0
	return l.account != fsm.Account{} && fsm.Usage{}.Exceeds(l.quota, needs) != ""
}

// exceededLimit returns the narrowest limit that has no room for what a job needs, or nil.
func (p *planning) exceededLimit(j *job, needs fsm.Usage) *limit {
	for _, l := range p.limitsOf(j.owner) {
		if l.isExceededBy(p.usageUnder(l, j, needs)) != "" {
			return l
		}
	}
	return nil
}

// exceededLimitForLaunch is exceededLimit for the launch of a queued driver, and also returns what the job needs under
// that limit. The only job of an account cannot cause a deadlock there, so it needs no room for its executor.
func (p *planning) exceededLimitForLaunch(j *job) (*limit, fsm.Usage) {
	for _, l := range p.limitsOf(j.owner) {
		needs := p.usageUnder(l, j, usageOf(j.required...))
		if l != p.firmLimit && l.numJobs == 0 && len(l.claims) == 0 && !l.isTooSmall(needs) {
			needs = usageOf(j.required[0])
		}
		if l.used.Plus(l.claimed).Exceeds(l.quota, needs) != "" {
			return l, needs
		}
	}
	return nil, fsm.Usage{}
}

// wouldFitLimits reports whether all limits of a job would have room for its next launches, once the work has ended
// that the job expects to end after waiting since sinceMs.
func (p *planning) wouldFitLimits(j *job, sinceMs int64) bool {
	return !slices.ContainsFunc(p.limitsOf(j.owner), func(l *limit) bool {
		return !p.wouldFitLimit(l, l.quota, j, sinceMs, p.usageUnder(l, j, usageOf(j.next()...)))
	})
}

// wouldFitLimit is wouldFitLimits for one limit. It compares with quota instead of l.quota, so that a caller can pass a
// guarantee.
func (p *planning) wouldFitLimit(l *limit, quota *fsm.Quota, j *job, sinceMs int64, needs fsm.Usage) bool {
	used := l.used.Plus(l.claimed)
	if used.Exceeds(quota, needs) == "" {
		return true
	}
	for _, h := range p.holdingsUnder(l) {
		if p.expectsEnd(j, sinceMs, h) {
			used = subtractUsage(used, h.usage())
		}
	}
	return subtractUsage(used, l.releasing).Exceeds(quota, needs) == ""
}

// holdingsUnder returns the holdings that count toward a limit. It first sorts those that are new since its last call
// into their limits. Outside the firm guarantees, only the non-preemptible work of other queues counts.
func (p *planning) holdingsUnder(l *limit) []*holding {
	p.readHoldings()
	for _, h := range p.holdings[p.numUnderLimits:] {
		for _, under := range p.limitsOf(h.owner) {
			if under != p.firmLimit || (h.nonPreemptible && !p.guarantees[h.queue].firm) {
				under.holdings = append(under.holdings, h)
			}
		}
	}
	p.numUnderLimits = len(p.holdings)
	return l.holdings
}

// claimUnder claims needs for a job under its limits, from the narrowest up to and including last, or under all if last
// is nil. Every claim passes through here, which is what makes its job a claimant of the plan.
func (p *planning) claimUnder(j *job, needs fsm.Usage, last *limit) {
	limits := p.limitsOf(j.owner)
	if last != nil {
		limits = limits[:slices.Index(limits, last)+1]
	}
	// Widest first, because what counts outside a firm guarantee depends on the queue's claims before this one.
	for _, l := range slices.Backward(limits) {
		usage := p.usageUnder(l, j, needs)
		l.claimed = l.claimed.Plus(usage)
		l.claims = append(l.claims, usageClaim{j, usage})
	}
	j.Usage = j.Usage.Plus(needs)
	j.limits = limits
	p.shares.charge(j.owner, needs)
	p.version++
	if !j.hasClaim {
		j.hasClaim = true
		p.claimants = append(p.claimants, j)
	}
}

// isWithinLimits reports whether the accounts of a job still have the room that it has claimed. A tentative grant may
// have taken it.
func (j *job) isWithinLimits() bool {
	return !slices.ContainsFunc(j.limits, func(l *limit) bool {
		return l.account != fsm.Account{} && subtractUsage(l.used.Plus(l.claimed), j.Usage).Exceeds(l.quota, j.Usage) != ""
	})
}
