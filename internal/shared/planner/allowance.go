package planner

import (
	"cmp"
	"math"
	"slices"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// Allowance is what a plan lets an application launch. The zero value allows everything.
type Allowance struct {
	// Limits are the limits and quotas that apply. Their Used includes what is left to other jobs.
	Limits []Wait
	// Claimed returns how much of an agent's offer is left to other jobs, and one of their claims. It may be nil.
	Claimed func(agent string, offered room.Size) (room.Size, *Claim)
	// MaxNonPreemptible returns the most that it may add on an agent to the work that is never preempted: its first executor or,
	// in fine-grained mode, its Mesos executors. It is nil if there is no such limit.
	MaxNonPreemptible func(agent string) room.Size
	// EqualSizes means that an executor without a fixed size must not be larger than the application's others. It could
	// otherwise borrow the room of a firm guarantee, and then become the last one.
	EqualSizes bool

	// borrowable returns how much unreserved room it may take on an agent, and whether there is such a limit. It may be nil.
	borrowable func(agent string) (room.Size, bool)
}

// ExceededLimit returns the first limit that has no room for launches of this size in total, or nil.
func (a Allowance) ExceededLimit(more fsm.Usage) *Wait {
	for i := range a.Limits {
		if a.Limits[i].Used.Exceeds(a.Limits[i].Quota, more) == "" {
			continue
		}
		w := a.Limits[i]
		if minus(w.Used, w.claimed).Exceeds(w.Quota, more) != "" {
			w.BlockedBy = nil
		}
		return &w
	}
	return nil
}

// Allows reports whether launches of this size in total stay within the limits.
func (a Allowance) Allows(more fsm.Usage) bool { return a.ExceededLimit(more) == nil }

// AllowsNonPreemptible reports whether it may add this much work that is never preempted.
func (a Allowance) AllowsNonPreemptible(agent string, more fsm.Usage) bool {
	return a.MaxNonPreemptible == nil || a.MaxNonPreemptible(agent).Contains(room.OfUsage(more))
}

// MaxBorrowable returns the most that firm guarantees let it take of an agent's offered resources, in addition to planned.
func (a Allowance) MaxBorrowable(agent string, offered []mesos.Resource, planned fsm.Usage) room.Size {
	if a.borrowable != nil {
		if most, limited := a.borrowable(agent); limited {
			return most.Excess(room.OfUsage(planned)).Plus(room.OfReserved(offered))
		}
	}
	return room.Size{}.AsLimit()
}

// MaxCores returns how many whole cores the limits allow in addition to planned.
func (a Allowance) MaxCores(planned fsm.Usage) int64 {
	most := float64(math.MaxInt32)
	for _, l := range a.Limits {
		if limit := l.Quota.GetTotalCores(); limit > 0 {
			most = min(most, math.Round((limit-l.Used.TotalCores-planned.TotalCores)*1000)/1000)
		}
	}
	return int64(max(most, 0))
}

// ClaimedByOthers returns how much of an agent's offered resources is left to other jobs, and one of their claims.
func (a Allowance) ClaimedByOthers(agent string, offered []mesos.Resource) (room.Size, *Claim) {
	if a.Claimed == nil {
		return room.Size{}, nil
	}
	return a.Claimed(agent, room.OfResources(offered))
}

// Unclaimed returns the resources of an agent without those that are left to other jobs.
func (a Allowance) Unclaimed(agent string, resources []mesos.Resource) []mesos.Resource {
	without := func(name string, claimed float64) {
		if claimed > 0 {
			claimed = min(claimed, mesosutil.ScalarSum(resources, name))
			resources, _ = mesosutil.PartitionResources(resources, name, claimed, mesosutil.ReservedFirst)
		}
	}
	kept, _ := a.ClaimedByOthers(agent, resources)
	without("cpus", kept.Cores())
	without("mem", float64(kept.MemMiB))
	without("gpus", float64(kept.GPUs))
	return resources
}

// claimed lists the claims of a plan by place, each in the order of precedence.
type claimed struct {
	agents   map[string][]stake
	accounts map[fsm.Account][]stake
	quotas   map[*pool][]stake
	outside  room.Size // what is left outside the firm guarantees
	charged  room.Size // see Plan.Charge
}

// stake is what a job claims in one place.
type stake struct {
	claim *Claim
	size  room.Size
}

func (p *planning) listClaims() *claimed {
	c := &claimed{agents: make(map[string][]stake), accounts: make(map[fsm.Account][]stake), quotas: make(map[*pool][]stake)}
	for _, j := range p.claimants {
		for _, l := range j.limits {
			c.accounts[l.account] = append(c.accounts[l.account], stake{j.Claim, room.OfUsage(j.Usage)})
		}
		for _, at := range j.spots {
			for _, in := range at.pools {
				switch {
				case in.agent == nil:
					c.quotas[in] = append(c.quotas[in], stake{j.Claim, at.Size})
				case !at.driver || !j.Launched: // the dispatcher holds the offer for a driver that it launches
					c.agents[in.agent.ID] = append(c.agents[in.agent.ID], stake{j.Claim, at.Size})
				}
			}
		}
		if w, found := p.View.Driver(j.Driver); found && j.Stage == StageGuaranteed && w.State == fsm.DriverLaunching {
			id := w.Current().AgentID // the launch may never arrive
			c.agents[id] = append(c.agents[id], stake{j.Claim, SizeOfDriver(w)})
		}
	}
	if l := p.firm; l != nil {
		c.outside = totalsOf(l.quota).Excess(room.OfUsage(l.used.Plus(l.claimed)))
	}
	return c
}

func totalsOf(q *fsm.Quota) room.Size {
	return room.Of(q.GetTotalCores(), float64(q.GetTotalMemMib()), 0).AsLimit()
}

// keptFrom returns how much of the free room in a place a job must leave to others, and one of their claims. own is
// its claim, or nil, and used means that it has launched something since. That claim comes before later ones where it
// has room, and elsewhere before those that only hope for room.
func keptFrom(own *Claim, used bool, free room.Size, stakes []stake) (kept room.Size, by *Claim) {
	var mine, later room.Size
	here := false
	if own != nil && !used && len(own.Rooms) > 0 {
		mine = own.Rooms[len(own.Rooms)-1].Size
	}
	for _, s := range stakes {
		switch {
		case s.claim == own && !used:
			if !here {
				mine, here = room.Size{}, true
			}
			mine = mine.Plus(s.size)
		case s.claim == own:
		case here, mine != room.Size{} && s.claim.rank > own.rank && s.claim.onlyHopes():
			later, by = later.Plus(s.size), cmp.Or(by, s.claim)
		default:
			kept, by = kept.Plus(s.size), cmp.Or(by, s.claim)
		}
	}
	return kept.Plus(later.Min(free.Excess(kept.Plus(mine)))), by
}

func (c *Claim) onlyHopes() bool {
	return c.Stage != StageGuaranteed && !c.Satisfied && c.promise == promise{}
}

// ClaimOf returns the claim of an application or of its driver, or nil.
func (p *Plan) ClaimOf(v *fsm.View, a *fsm.App) *Claim {
	return cmp.Or(p.Jobs[a.ID], p.Jobs[driverOf(v, a)])
}

// Allowance returns what an application may launch in a state that may be newer than the plan. role is its Audience's,
// and u is as of that state.
func (p *Plan) Allowance(v *fsm.View, a *fsm.App, role string, u Uncommitted) (out Allowance) {
	all, own := p.claimed(), p.ClaimOf(v, a)
	used := own != nil && own.launches != a.NextNumber
	limit := func(w Wait, stakes []stake) {
		kept, by := keptFrom(own, used, totalsOf(w.Quota).Minus(room.OfUsage(w.Used)), stakes)
		w.claimed, w.BlockedBy = kept.Usage(), by
		if w.Used = w.Used.Plus(w.claimed); by != nil || w.Cause == AccountLimit { // Mesos enforces its quotas
			out.Limits = append(out.Limits, w)
		}
	}
	for _, account := range a.Accounts() {
		if q := v.QuotaOf(account); q.GetTotalCores() > 0 || q.GetTotalMemMib() > 0 {
			limit(Wait{Cause: AccountLimit, Account: account, Quota: q, Used: v.Usage(account).Plus(u.usage[account])}, all.accounts[account])
		}
	}
	for _, in := range p.planning.quotasOf(role) {
		held := in.quota.others.Plus(in.ours).Plus(in.started).Plus(all.charged)
		limit(in.quota.wait(held), all.quotas[in])
	}
	if len(all.agents) > 0 {
		out.Claimed = func(agent string, offered room.Size) (room.Size, *Claim) {
			return keptFrom(own, used, offered, all.agents[agent])
		}
	}
	if p.planning.firm == nil {
		return out
	}
	var first room.Size
	if own != nil && !used {
		first = p.planning.first[own.key()]
	}
	queue := fsm.Account{Queue: a.Owner.GetQueue()}
	g := p.planning.guarantees[queue.Queue]
	outside := all.outside.Plus(g.kept.Excess(room.OfUsage(v.Usage(queue).Plus(u.usage[queue])))) // of the other queues' guarantees
	out.MaxNonPreemptible, out.EqualSizes = p.fixedFor(v, a, role, first, outside), !g.firm
	most := outside.Max(all.outside.Plus(first))
	out.borrowable = func(agent string) (room.Size, bool) { return most, p.planning.cannotTakeBack(agent, role) }
	return out
}

// HasSameClaims reports whether two plans keep the same room for the same jobs.
func (p *Plan) HasSameClaims(other *Plan) bool {
	return slices.EqualFunc(p.Claims, other.Claims, func(a, b *Claim) bool {
		return a.key() == b.key() && a.Stage == b.Stage && a.Usage == b.Usage && a.Satisfied == b.Satisfied && slices.Equal(a.Rooms, b.Rooms)
	})
}
