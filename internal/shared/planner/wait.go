package planner

import (
	"fmt"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
)

// WaitCause says where a job lacks room.
type WaitCause int

// The causes.
const (
	NoWait        WaitCause = iota // it has room, or only lacks it on the agents
	AccountLimit                   // the limit of its queue or user, or a pause
	FirmGuarantee                  // outside the firm guarantees of other queues
	MesosQuota                     // the quota of a role
	OtherRoles                     // Mesos keeps the free room for the guarantees of other roles
	ClaimedRoom                    // the free room is claimed
	FirstExecutor                  // the driver has room, but its first executor does not
)

// Wait says why a job has no room.
type Wait struct {
	Cause WaitCause
	// BlockedBy is the claim without which there would be room, if there is one.
	BlockedBy *Claim
	// PendingFirstExecutors counts the launched drivers whose first executors take room there.
	PendingFirstExecutors int

	// The figures of a limit or a quota. Used includes the first executors that are owed.
	Account     fsm.Account
	Role        string
	Quota       *fsm.Quota
	Used, Needs fsm.Usage

	firm    string    // the queues with firm guarantees
	notLent bool      // see Allowance.Lent
	claimed fsm.Usage // the part of Used that is left to other jobs, in an Allowance
}

// String describes a wait without its figures.
func (w Wait) String() string {
	var why string
	and := ", and "
	switch w.Cause {
	case FirmGuarantee:
		why = "too little room is left for drivers and first executors outside the firm guarantees of " + w.firm
		if w.notLent {
			why = "the firm guarantees of " + w.firm + " lend nothing on agents with a reservation for its role"
		}
	case OtherRoles:
		why = "Mesos keeps free room for the quota guarantees of other roles"
	case MesosQuota:
		why = fmt.Sprintf("Mesos role '%s' is near its quota", w.Role)
	case AccountLimit:
		why = w.Account.String() + " is near its limit"
	default:
		why, and = "the free room is claimed", ": "
	}
	if w.BlockedBy != nil {
		why += and + "it is the turn of " + w.BlockedBy.String()
	}
	return why
}

// WaitOf returns why the plan has no room for a driver, which need not be in the queue. A plan passes over most of a
// long queue, so this repeats the steps that it takes for one driver.
func (p *Plan) WaitOf(w *fsm.Driver, n *DriverNeeds) Wait {
	p.mu.Lock()
	defer p.mu.Unlock()
	j := p.planning.queuedJob(w, n)
	defer p.planning.withoutLaterClaims(j)()
	return p.planning.waitOf(j)
}

// withoutLaterClaims takes back the claims that don't bind a queued job, until the result is called.
func (p *planning) withoutLaterClaims(j *job) (restore func()) {
	all := p.claimants
	first := slices.IndexFunc(all, func(c *job) bool {
		return c.Driver == j.Driver && j.Driver != "" || c.Stage == StageQueued && !LaunchesBefore(c.queued, j.queued)
	})
	if first < 0 {
		return func() {}
	}
	later, limits := make(map[*job]bool), make(map[*limit]limit)
	for _, c := range all[first:] {
		later[c] = true
		p.apply(&c.option, -1)
		p.reindexAll(&c.option)
		for _, l := range c.limits {
			limits[l] = *l
		}
	}
	for l := range limits {
		l.claims = slices.DeleteFunc(slices.Clone(l.claims), func(c part) bool {
			if later[c.job] {
				l.claimed = minus(l.claimed, c.usage)
			}
			return later[c.job]
		})
	}
	p.claimants = all[:first]
	return func() {
		p.claimants = all
		for _, c := range all[first:] {
			p.apply(&c.option, 1)
			p.reindexAll(&c.option)
		}
		for l, old := range limits {
			l.claims, l.claimed = old.claims, old.claimed
		}
	}
}

func (p *planning) waitOf(j *job) Wait {
	if l, needs := p.lacksToLaunch(j); l != nil {
		w := Wait{Cause: AccountLimit, Account: l.account, Quota: l.quota, Used: l.used, Needs: needs}
		if l == p.firm {
			w.Cause, w.firm = FirmGuarantee, p.firmQueues()
		}
		w.blame(l.claims)
		return w
	}
	if p.roomToLaunch(j, false) != nil {
		return Wait{}
	}
	for _, in := range p.quotas {
		if w := p.waitUnder(in, j); w.Cause != NoWait {
			return w
		}
	}
	w := Wait{Cause: FirstExecutor}
	wanted := &j.start[len(j.start)-1]
	if (&search{planning: p, job: j}).best(j.start[:1]) == nil {
		w.Cause, wanted = NoWait, &j.start[0]
	}
	for _, c := range p.claimants {
		if !slices.ContainsFunc(c.spots, func(at spot) bool { return at.agent != nil && wanted.fitsFreeRoom(at.agent) }) {
			continue
		}
		if w.Cause == NoWait {
			w.Cause = ClaimedRoom
		}
		if c.isOwed() {
			w.PendingFirstExecutors++
		} else {
			w.BlockedBy = c.Claim
		}
	}
	return w
}

// isOwed reports whether a job is a launched driver that claims its first executor.
func (j *job) isOwed() bool { return j.Stage == StageRunning && j.Driver != "" }

// fitsFreeRoom reports whether a need would fit an agent if nothing were claimed there.
func (n *Need) fitsFreeRoom(in *pool) bool {
	return in.free(n.OfferScope).Contains(n.Size) && n.Constraints.Match(in.agent.Attributes) && n.isMet(in.agent, in.agent.Resources)
}

// blame finds the claim that leaves no room under a limit.
func (w *Wait) blame(claims []part) {
	for _, c := range claims {
		if c.job.isOwed() {
			w.Used = w.Used.Plus(c.usage)
			w.PendingFirstExecutors++
		}
	}
	i := slices.IndexFunc(claims, func(c part) bool { return !c.job.isOwed() })
	if i >= 0 && w.Used.Exceeds(w.Quota, w.Needs) == "" {
		w.BlockedBy = claims[i].job.Claim
	}
}

func (q *quota) wait(used room.Size) Wait {
	w := Wait{Cause: MesosQuota, Role: q.role, Quota: q.limit.Quota(), Used: used.Usage()}
	if q.leftover {
		w.Cause = OtherRoles
	}
	return w
}

// waitUnder returns why a Mesos quota has no room for a job, if it has none.
func (p *planning) waitUnder(in *pool, j *job) Wait {
	var counted []launch
	for _, l := range p.onAgentsFor(j) {
		if slices.Contains(p.quotasOf(l.Role), in) {
			counted = append(counted, l)
		}
	}
	w := in.quota.wait(in.quota.others.Plus(in.ours))
	w.Needs = usageOf(counted...)
	if w.Used.Plus(in.reserved.Usage()).Exceeds(w.Quota, w.Needs) == "" {
		return Wait{}
	}
	var claims []part
	for _, c := range p.claimants {
		for _, at := range c.spots {
			if slices.Contains(at.pools, in) {
				claims = append(claims, part{c, at.Usage()})
			}
		}
	}
	w.blame(claims)
	return w
}
