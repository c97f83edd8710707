package planner

import (
	"fmt"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// This file explains why a job has no room. A plan records no reasons, because it passes over most of a long queue.
// Plan.WaitOf finds the reason for one driver on request, with the same tests that decide a launch.

// WaitCause says where a job lacks room.
type WaitCause int

// The causes of a wait.
const (
	NoWait        WaitCause = iota // the job has room, or the agents are simply full
	AccountLimit                   // the limit of its queue or user, or a pause
	FirmGuarantee                  // outside the firm guarantees of other queues
	MesosQuota                     // the quota of a role
	OtherRoles                     // Mesos keeps the free room for the guarantees of other roles
	ClaimedRoom                    // the free room is claimed
	FirstExecutor                  // the driver has room, but its first executor does not
	LaterTurn                      // with fair shares, other jobs get room first
)

// Wait says why a job has no room. The zero value has the cause NoWait.
type Wait struct {
	Cause WaitCause
	// BlockedBy is the claim without which there would be room, if there is one.
	BlockedBy *Claim
	// PendingFirstExecutors counts the launched drivers whose first executors take room there.
	PendingFirstExecutors int
	// AvoidsAgents means that a driver waits for other agents than those on which it has failed.
	AvoidsAgents bool
	// Exclusion is one that keeps a driver or its first executor off an agent that could run it, if any.
	Exclusion *fsm.AgentExclusion

	// The figures of the limit or the Mesos quota, if one is the cause. Used includes the pending first executors.
	Account     fsm.Account
	Role        string
	Quota       *fsm.Quota
	Used, Needs fsm.Usage

	firmQueues string    // the names of the queues with firm guarantees
	turn       string    // whose turn it is, for LaterTurn
	notLent    bool      // Allowance.MaxBorrowable is what holds the job back
	claimed    fsm.Usage // the part of Used that is left to other jobs, in an Allowance
}

// String describes a wait without its figures.
func (w Wait) String() string {
	var reason string
	separator := ", and "
	switch w.Cause {
	case FirmGuarantee:
		reason = "too little room is left for drivers and first executors outside the firm guarantees of " + w.firmQueues
		if w.notLent {
			reason = "the firm guarantees of " + w.firmQueues + " lend nothing on agents with a reservation for its role"
		}
	case LaterTurn:
		reason = "no agent has room that is not claimed, and " + w.turn
	case OtherRoles:
		reason = "Mesos keeps free room for the quota guarantees of other roles"
	case MesosQuota:
		reason = fmt.Sprintf("Mesos role '%s' is near its quota", w.Role)
	case AccountLimit:
		reason = w.Account.String() + " is near its limit"
	default:
		reason, separator = "the free room is claimed", ": "
	}
	if w.BlockedBy != nil {
		reason += separator + "it is the turn of " + w.BlockedBy.String()
	}
	return reason
}

// WaitOf returns why the plan has no room for a driver, which need not be in the queue. It repeats the steps that a
// plan takes for one driver, with only the claims that go before that driver.
func (p *Plan) WaitOf(d *fsm.Driver, n *DriverNeeds) Wait {
	p.mu.Lock()
	defer p.mu.Unlock()
	j := p.planning.queuedJob(d, n)
	defer p.planning.withoutLaterClaims(j)()
	w := p.planning.waitOf(j)
	w.AvoidsAgents = len(j.driverLaunch().failed) > 0
	w.Exclusion = p.planning.barringExclusion(j)
	return w
}

// withoutLaterClaims takes back the claims that don't bind a queued job: its own, and all that follow in the order of
// precedence. The caller must call restore, and must hold Plan.mu until then.
func (p *planning) withoutLaterClaims(j *job) (restore func()) {
	claimants := p.claimants
	firstLater := slices.IndexFunc(claimants, func(c *job) bool {
		isOwn := c.Driver == j.Driver && j.Driver != ""
		byAge := p.shares == nil || c.owner == j.owner
		return isOwn || (c.Stage == StageQueued && byAge && !LaunchesBefore(c.queued, j.queued))
	})
	if firstLater < 0 {
		return func() {}
	}
	later, savedLimits := make(map[*job]bool), make(map[*limit]limit)
	for _, c := range claimants[firstLater:] {
		later[c] = true
		p.unapply(&c.option)
		p.reindexAll(&c.option)
		for _, l := range c.limits {
			savedLimits[l] = *l
		}
	}
	for l := range savedLimits {
		l.claims = slices.DeleteFunc(slices.Clone(l.claims), func(c usageClaim) bool {
			if later[c.job] {
				l.claimed = subtractUsage(l.claimed, c.usage)
			}
			return later[c.job]
		})
	}
	p.claimants = claimants[:firstLater]
	return func() {
		p.claimants = claimants
		for _, c := range claimants[firstLater:] {
			p.apply(&c.option)
			p.reindexAll(&c.option)
		}
		for l, old := range savedLimits {
			l.claims, l.claimed = old.claims, old.claimed
		}
	}
}

// waitOf returns the first reason why a queued job cannot be launched. It checks the job's limits, then the Mesos
// quotas, and then the agents.
func (p *planning) waitOf(j *job) Wait {
	if l, needs := p.exceededLimitForLaunch(j); l != nil {
		w := Wait{
			Cause: AccountLimit, Account: l.account, Quota: l.quota, Used: l.used, Needs: needs,
		}
		if l == p.firmLimit {
			w.Cause, w.firmQueues = FirmGuarantee, p.firmQueues()
		}
		w.findBlocker(l.claims)
		return w
	}
	if p.roomToLaunch(j, false /* onOffer */) != nil {
		return Wait{}
	}
	for _, led := range p.quotas {
		if w := p.quotaWait(led, j); w.Cause != NoWait {
			return w
		}
	}
	// The agents lack room: for the executor if the driver alone would fit, and otherwise for the driver. Look for the
	// claims on the agents whose free room would do.
	w := Wait{Cause: FirstExecutor}
	wanted := &j.required[len(j.required)-1]
	if (&search{planning: p, job: j}).find(j.required[:1]) == nil {
		w.Cause, wanted = NoWait, &j.required[0]
	}
	for _, c := range p.claimants {
		if !slices.ContainsFunc(c.placements, func(pl placement) bool { return pl.agent != nil && wanted.fitsFreeRoom(pl.agent) }) {
			continue
		}
		if w.Cause == NoWait {
			w.Cause = ClaimedRoom
		}
		if c.awaitsFirstExecutor() {
			w.PendingFirstExecutors++
		} else {
			w.BlockedBy = c.Claim
		}
	}
	return w
}

// awaitsFirstExecutor reports whether a job is a launched driver that claims its first executor.
func (j *job) awaitsFirstExecutor() bool { return j.Stage == StageRunning && j.Driver != "" }

// fitsFreeRoom reports whether a launch would fit an agent if nothing were claimed there.
func (l *launch) fitsFreeRoom(led *ledger) bool {
	a := led.agent
	return led.free(l.OfferScope).Contains(l.Size) && l.Constraints.Match(a.Attributes) && l.isMet(a, a.Resources) && !l.avoids(a)
}

// findBlocker accounts for the claims under the limit or the quota of w. It adds the pending first executors to Used.
// If the job would fit beside those, the first other claim is what blocks it.
func (w *Wait) findBlocker(claims []usageClaim) {
	for _, c := range claims {
		if c.job.awaitsFirstExecutor() {
			w.Used = w.Used.Plus(c.usage)
			w.PendingFirstExecutors++
		}
	}
	i := slices.IndexFunc(claims, func(c usageClaim) bool { return !c.job.awaitsFirstExecutor() })
	if i >= 0 && w.Used.Exceeds(w.Quota, w.Needs) == "" {
		w.BlockedBy = claims[i].job.Claim
	}
}

// toWait returns the Wait of a job that lacks room under the quota, of which this much is used.
func (q *quota) toWait(used room.Size) Wait {
	w := Wait{Cause: MesosQuota, Role: q.role, Quota: q.limit.Quota(), Used: used.Usage()}
	if q.leftover {
		w.Cause = OtherRoles
	}
	return w
}

// quotaWait returns why the ledger of a Mesos quota has no room for a job, or a zero Wait if it has room.
func (p *planning) quotaWait(led *ledger, j *job) Wait {
	var counted []launch
	for _, l := range p.launchesToPlace(j) {
		if slices.Contains(p.quotasOf(l.Role), led) {
			counted = append(counted, l)
		}
	}
	w := led.quota.toWait(led.quota.foreign.Plus(led.ours))
	w.Needs = usageOf(counted...)
	if w.Used.Plus(led.assigned.Usage()).Exceeds(w.Quota, w.Needs) == "" {
		return Wait{}
	}
	var claims []usageClaim
	for _, c := range p.claimants {
		for _, pl := range c.placements {
			if slices.Contains(pl.ledgers, led) {
				claims = append(claims, usageClaim{c, pl.Usage()})
			}
		}
	}
	w.findBlocker(claims)
	return w
}
