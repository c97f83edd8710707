package planner

import (
	"cmp"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// This file keeps queued drivers ahead of further executors under a limit. When work ends there, the dispatcher and the applications
// all ask for offers, and Mesos may serve an application first. So if a limit is contested, a driver that fits claims its room under
// that limit at once, and keeps it until its offer has had time to arrive.

// markContested marks the limits on total cores or memory under which an application wants further executors.
func (p *planning) markContested(running []*job) {
	if p.Driver == nil || p.App == nil {
		return
	}
	for _, j := range running {
		for _, l := range p.limitsOf(j.owner) {
			if len(j.extra) > 0 && l != p.firmLimit && (l.quota.TotalCores > 0 || l.quota.TotalMemMib > 0) {
				l.contested, p.anyContested = true, true
			}
		}
	}
}

// claimContested lets a queued job without a claim make one under its limits, if any of them is contested, and if the job needs no more
// than free room and that of terminating work. It reports whether it did. exceeded and needs are the results of exceededLimitForLaunch.
func (p *planning) claimContested(j *job, exceeded *limit, needs fsm.Usage) bool {
	limits := p.limitsOf(j.owner)
	i := slices.IndexFunc(limits, func(l *limit) bool { return l.contested })
	if i < 0 || j.hasClaim || limits[i].numEarly == MaxLookAhead || p.hasForfeitedClaim(j) {
		return false
	}
	if len(p.launchesToPlace(j)) < len(j.required) && p.hasOversized { // it waits for another oversized job to end, not for room
		return false
	}
	p.readHoldings()
	staysExceeded := func(l *limit) bool {
		return subtractUsage(l.used.Plus(l.claimed), l.releasing).Exceeds(l.quota, p.usageUnder(l, j, needs)) != ""
	}
	if exceeded != nil && slices.ContainsFunc(limits, staysExceeded) {
		for _, l := range limits {
			if size := room.OfUsage(needs); l.contested && l.used.Exceeds(l.quota, size.Usage()) != "" {
				l.awaited = cmp.Or(l.awaited, size).Min(size)
			}
		}
		return false
	}
	// Offers may be old, because a job that a limit holds back gets few.
	if (&search{planning: p, job: j, level: reclaimTerminating, ignoreTTL: true}).find(p.launchesToPlace(j)) == nil {
		return false
	}
	prev := cmp.Or(p.previousClaim(j), new(Claim))
	j.freeSinceMs = 0
	if exceeded == nil {
		j.fitsSinceMs = cmp.Or(prev.fitsSinceMs, p.nowMs)
	}
	if exceeded == nil && p.since(j.fitsSinceMs) >= OfferTTL {
		p.out.Jobs[j.key()] = j.Claim // only pass on its timer
		return false
	}
	j.LimitedBy, j.byShare = limits[i].account, p.shares != nil && !prev.keepsPlace()
	p.claimUnder(j, usageOf(j.required...), nil)
	limits[i].numEarly++
	return true
}

// awaitedRoom returns limit.awaited for each contested account whose limit has no room for that amount.
func (p *planning) awaitedRoom() map[fsm.Account]room.Size {
	awaited := make(map[fsm.Account]room.Size)
	for account, l := range p.accountLimits {
		if l != nil && l.contested && l.used.Exceeds(l.quota, l.awaited.Usage()) != "" {
			awaited[account] = l.awaited
		}
	}
	return awaited
}
