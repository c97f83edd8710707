package planner

import (
	"cmp"
	"math"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file tells applications what they may launch. An application has its own framework and offers, and Spark's rules
// choose among those, so a plan cannot launch for it. Instead, the plan gives it an Allowance: its limits and its
// offers, less the claims of other jobs.

// Allowance is what a plan lets an application launch. The zero value allows everything.
type Allowance struct {
	// Limits are the limits and Mesos quotas that apply, each as the Wait that exceeding it would cause. Their Used
	// includes what is left to other jobs.
	Limits []Wait
	// ClaimedOn returns how much of an agent's offer is left to other jobs, and one of their claims. It may be nil.
	ClaimedOn func(agent string, offered room.Size) (room.Size, *Claim)
	// MaxNonPreemptible returns the most that the application may add on an agent to the work that is never preempted:
	// its first executor or, in fine-grained mode, its Mesos executors. It is nil if there is no such limit.
	MaxNonPreemptible func(agent string) room.Size
	// EqualSizes means that an executor without a fixed size must not be larger than the application's others. It could
	// otherwise borrow the room of a firm guarantee, and then become the last one.
	EqualSizes bool

	// borrowable returns how much unreserved room the application may take on an agent, and whether there is such a
	// limit. It may be nil.
	borrowable func(agent string) (room.Size, bool)
}

// ExceededLimit returns the first limit that has no room for launches of this size in total, or nil. BlockedBy is set
// only if there would be room without the claims of others.
func (a Allowance) ExceededLimit(more fsm.Usage) *Wait {
	for i := range a.Limits {
		if a.Limits[i].Used.Exceeds(a.Limits[i].Quota, more) == "" {
			continue
		}
		w := a.Limits[i]
		if subtractUsage(w.Used, w.claimed).Exceeds(w.Quota, more) != "" {
			w.BlockedBy = nil
		}
		return &w
	}
	return nil
}

// Allows reports whether launches of this size in total stay within the limits.
func (a Allowance) Allows(more fsm.Usage) bool { return a.ExceededLimit(more) == nil }

// AllowsNonPreemptible reports whether the application may add this much work that is never preempted on an agent.
func (a Allowance) AllowsNonPreemptible(agent string, more fsm.Usage) bool {
	return a.MaxNonPreemptible == nil || a.MaxNonPreemptible(agent).Contains(room.OfUsage(more))
}

// MaxBorrowable returns the most that firm guarantees let the application take of an agent's offered resources, in
// addition to the launches that it has planned. Reserved resources are always allowed.
func (a Allowance) MaxBorrowable(agent string, offered []mesos.Resource, planned fsm.Usage) room.Size {
	if a.borrowable != nil {
		if limit, limited := a.borrowable(agent); limited {
			return limit.Excess(room.OfUsage(planned)).Plus(room.OfReserved(offered))
		}
	}
	return room.Size{}.AsLimit()
}

// MaxCores returns how many whole cores the limits allow in addition to planned.
func (a Allowance) MaxCores(planned fsm.Usage) int64 {
	cores := float64(math.MaxInt32)
	for _, l := range a.Limits {
		if limit := l.Quota.GetTotalCores(); limit > 0 {
			remaining := limit - l.Used.TotalCores - planned.TotalCores
			cores = min(cores, math.Round(remaining*1000)/1000) // so that a float such as 2.9999999 counts as 3
		}
	}
	return int64(max(cores, 0))
}

// ClaimedByOthers returns how much of an agent's offered resources is left to other jobs, and one of their claims.
func (a Allowance) ClaimedByOthers(agent string, offered []mesos.Resource) (room.Size, *Claim) {
	if a.ClaimedOn == nil {
		return room.Size{}, nil
	}
	return a.ClaimedOn(agent, room.OfResources(offered))
}

// Unclaimed returns the resources of an agent without those that are left to other jobs.
func (a Allowance) Unclaimed(agent string, resources []mesos.Resource) []mesos.Resource {
	deduct := func(name string, claimed float64) {
		if claimed > 0 {
			claimed = min(claimed, mesosutil.ScalarSum(resources, name))
			resources, _ = mesosutil.PartitionResources(resources, name, claimed, mesosutil.ReservedFirst)
		}
	}
	kept, _ := a.ClaimedByOthers(agent, resources)
	deduct("cpus", kept.Cores())
	deduct("mem", float64(kept.MemMiB))
	deduct("gpus", float64(kept.GPUs))
	return resources
}

// claimIndex lists the claims of a plan by place, each list in the order of precedence.
type claimIndex struct {
	agents      map[string][]roomClaim // by ID
	accounts    map[fsm.Account][]roomClaim
	quotas      map[*ledger][]roomClaim
	awaited     map[fsm.Account]room.Size // see limit.awaited
	outsideFirm room.Size                 // what is neither used nor claimed outside the firm guarantees
	charged     room.Size                 // the grants since the plan was made; see Plan.Charge
}

// roomClaim is what a job claims in one place.
type roomClaim struct {
	claim *Claim
	size  room.Size
}

// indexClaims builds the claimIndex of a finished plan.
func (p *planning) indexClaims() *claimIndex {
	c := &claimIndex{
		agents: make(map[string][]roomClaim), accounts: make(map[fsm.Account][]roomClaim), quotas: make(map[*ledger][]roomClaim),
		awaited: p.awaitedRoom(),
	}
	for _, j := range p.claimants {
		for _, l := range j.limits {
			c.accounts[l.account] = append(c.accounts[l.account], roomClaim{j.Claim, room.OfUsage(j.Usage)})
		}
		for _, pl := range j.placements {
			for _, led := range pl.ledgers {
				switch {
				case led.agent == nil:
					c.quotas[led] = append(c.quotas[led], roomClaim{j.Claim, pl.Size})
				case !pl.driver || !j.Launched: // the dispatcher holds the offer for a driver that it launches
					c.agents[led.agent.ID] = append(c.agents[led.agent.ID], roomClaim{j.Claim, pl.Size})
				}
			}
		}
		if d, found := p.View.Driver(j.Driver); found && j.Stage == StageGuaranteed && d.State == fsm.DriverLaunching {
			id := d.Current().AgentID // the launch may never arrive, so a guaranteed driver keeps its room until it runs
			c.agents[id] = append(c.agents[id], roomClaim{j.Claim, SizeOfDriver(d)})
		}
	}
	if l := p.firmLimit; l != nil {
		c.outsideFirm = totalsOf(l.quota).Excess(room.OfUsage(l.used.Plus(l.claimed)))
	}
	return c
}

// totalsOf returns the limits of a quota on total cores and memory, with room.Unlimited where there is none.
func totalsOf(q *fsm.Quota) room.Size {
	return room.Of(q.GetTotalCores(), float64(q.GetTotalMemMib()), 0).AsLimit()
}

// claimedByOthers returns how much of the free room in one place a job must leave to other jobs, and one of their
// claims. claims are those of that place. ownClaim is the job's claim, or nil, and launchedSince means that the job has
// launched something since the plan was made, which uses up its precedence.
//
// Claims that precede the job's own are kept in full. Those that follow it get only what is left after the earlier ones
// and the job's own amount. In a place where the job has no claim, it still goes before later claims that are
// speculative, for the size of its last room, unless it awaits the offer of its own room.
//
// For example, 6 cores are free, and the claims are A with 2, the job's own with 3, and B with 4. The job leaves 2 to A
// and min(4, 6-2-3) = 1 to B, and so can take its 3.
func claimedByOthers(ownClaim *Claim, launchedSince bool, free room.Size, claims []roomClaim) (kept room.Size, by *Claim) {
	var ownSize, laterSize room.Size
	seenOwn := false
	if ownClaim != nil && !launchedSince && len(ownClaim.Rooms) > 0 && !ownClaim.awaitsOffer {
		ownSize = ownClaim.Rooms[len(ownClaim.Rooms)-1].Size
	}
	isLaterSpeculative := func(c *Claim) bool { return ownSize != room.Size{} && c.rank > ownClaim.rank && c.isSpeculative() }
	for _, c := range claims {
		switch {
		case c.claim == ownClaim && !launchedSince:
			if !seenOwn {
				ownSize, seenOwn = room.Size{}, true
			}
			ownSize = ownSize.Plus(c.size)
		case c.claim == ownClaim: // the job's own claim is used up, and is not kept from it
		case seenOwn, isLaterSpeculative(c.claim):
			laterSize, by = laterSize.Plus(c.size), cmp.Or(by, c.claim)
		default:
			kept, by = kept.Plus(c.size), cmp.Or(by, c.claim)
		}
	}
	leftForLater := free.Excess(kept.Plus(ownSize))
	return kept.Plus(laterSize.Min(leftForLater)), by
}

// isSpeculative reports whether a claim only waits for work to end: its room is not free, and neither a guarantee nor a
// nomination entitles it to that room.
func (c *Claim) isSpeculative() bool {
	return c.Stage != StageGuaranteed && !c.Satisfied && c.nomination == nomination{}
}

// ClaimOf returns the claim of an application or of its driver, or nil.
func (p *Plan) ClaimOf(v *fsm.View, a *fsm.App) *Claim {
	return cmp.Or(p.Jobs[a.ID], p.Jobs[driverOf(v, a)])
}

// Allowance returns what an application may launch in the state v, which may be newer than the plan. role is that of
// the application's OfferScope, and u must be as of v.
func (p *Plan) Allowance(v *fsm.View, a *fsm.App, role string, u Uncommitted) (out Allowance) {
	claimed, ownClaim := p.claimIndex(), p.ClaimOf(v, a)
	launchedSince := ownClaim != nil && ownClaim.numLaunched != a.NextNumber
	addLimit := func(w Wait, claims []roomClaim) {
		kept, by := claimedByOthers(ownClaim, launchedSince, totalsOf(w.Quota).Minus(room.OfUsage(w.Used)), claims)
		w.claimed = kept.Usage()
		w.BlockedBy = by
		w.Used = w.Used.Plus(w.claimed)
		if by != nil || w.Cause == AccountLimit { // Mesos enforces its own quotas, so those matter only for claims
			out.Limits = append(out.Limits, w)
		}
	}
	for _, account := range a.Accounts() {
		if q := v.QuotaOf(account); q.GetTotalCores() > 0 || q.GetTotalMemMib() > 0 {
			used := v.Usage(account).Plus(u.usage[account])
			// If work has ended since the plan, and a queued driver may fit now, then the next plan decides who gets that room.
			if awaited := claimed.awaited[account].Usage(); used.Exceeds(q, awaited) == "" {
				used = used.Plus(awaited)
			}
			addLimit(Wait{Cause: AccountLimit, Account: account, Quota: q, Used: used}, claimed.accounts[account])
		}
	}
	for _, led := range p.planning.quotasOf(role) {
		held := led.quota.foreign.Plus(led.ours).Plus(led.launching).Plus(claimed.charged)
		addLimit(led.quota.toWait(held), claimed.quotas[led])
	}
	if s := p.planning.shares; s != nil && s.passedOver[a.ID] != "" {
		out.Limits = append(out.Limits, Wait{Cause: LaterTurn, Quota: room.Size{}.Quota(), turn: s.passedOver[a.ID]})
	}
	if len(claimed.agents) > 0 {
		out.ClaimedOn = func(agent string, offered room.Size) (room.Size, *Claim) {
			return claimedByOthers(ownClaim, launchedSince, offered, claimed.agents[agent])
		}
	}
	if p.planning.firmLimit == nil {
		return out
	}
	// The rest applies the firm guarantees; see firm.go.
	var firstExecutorMax room.Size
	if ownClaim != nil && !launchedSince {
		firstExecutorMax = p.planning.firstExecutorMax[ownClaim.key()]
	}
	queue := fsm.Account{Queue: a.Owner.GetQueue()}
	g := p.planning.guarantees[queue.Queue]
	// Outside the other queues' firm guarantees, there is the room outside all of them, and the rest of this queue's own.
	queueUsed := room.OfUsage(v.Usage(queue).Plus(u.usage[queue]))
	outside := claimed.outsideFirm.Plus(g.firmSize.Excess(queueUsed))
	out.MaxNonPreemptible = p.maxNonPreemptibleFor(v, a, role, firstExecutorMax, outside)
	out.EqualSizes = !g.firm
	maxBorrowable := outside.Max(claimed.outsideFirm.Plus(firstExecutorMax))
	out.borrowable = func(agent string) (room.Size, bool) { return maxBorrowable, p.planning.isUnreclaimable(agent, role) }
	return out
}
