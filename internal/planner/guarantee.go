package planner

import (
	"cmp"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// This file plans StageGuaranteed. A job whose queue is below its guarantee claims room at once, as far as the
// guarantee and its limits cover it. For each launch, it looks for the room that costs others the least: free or
// terminating room, then that of fine-grained tasks, and then that of executors. Once it has waited for
// Rules.PreemptAfter, those executors are preempted.
//
// Unlike other claims, these are committed, together with the preemptions that they cause; see guarantee_commit.go.

const (
	// reconnectTimeout is how long a new leader waits for applications to say what they want, and for Mesos to report
	// the drivers. Until then, their committed claims stay as they are.
	reconnectTimeout = 15 * time.Second
	// maxBlockedPerGroup is how many drivers of one group (see fsm.View.Groups) are tried in vain before the rest is
	// skipped.
	maxBlockedPerGroup = 64
)

// guarantee is the guarantee of one queue, during one plan. A resource that is zero in Size is not guaranteed.
type guarantee struct {
	room.Size
	firm       bool
	firmSize   room.Size // if firm, what is kept from other queues: as much of Size as the queue's limit lets it use
	nextInLine fsm.Usage // kept for a job that waits for room within the guarantee; see queueForGuarantee
}

// guaranteesIn returns the guarantees of a state, by queue.
func guaranteesIn(v *fsm.View) map[string]guarantee {
	byQueue := make(map[string]guarantee)
	v.Quotas(func(q *fsm.Quota) bool {
		if size := room.Of(q.GuaranteedCores, float64(q.GuaranteedMemMib), 0); size != (room.Size{}) {
			g := guarantee{Size: size, firm: q.Firm}
			if g.firm {
				g.firmSize = size.Min(totalsOf(q))
			}
			byQueue[q.Queue] = g
		}
		return q.User == "" // the quotas of queues come before those of users
	})
	return byQueue
}

// HasGuarantees reports whether any queue has a guarantee.
func HasGuarantees(v *fsm.View) bool { return len(guaranteesIn(v)) > 0 }

// enforcement is the working state of planGuarantees.
type enforcement struct {
	*planning
	committed map[[2]string]*Claim // the claims in the state, by the IDs of their driver and application
	rank      map[*Claim]int       // the order in the state of the committed claims that have rooms
	unchanged []*fsm.Claim         // committed claims that stay as they are; see keepsCommitted
	entitled  []*job               // jobs that the guarantee covers, or that have a problem to report
	suspended map[string]bool      // queues for which nothing is preempted, because another framework took freed room
}

// planGuarantees lets the jobs within a guarantee claim room, and sets Plan.Enforce. All jobs get their required
// launches before any gets an extra one.
func (p *planning) planGuarantees(running []*job) {
	e := &enforcement{
		planning: p, committed: make(map[[2]string]*Claim), rank: make(map[*Claim]int), suspended: make(map[string]bool),
	}
	if len(p.guarantees) > 0 {
		e.readCommitted(running)
		p.out.WantsAgents = p.out.WantsAgents || e.anyJobWaits(running)
	}
	if p.AgentsKnown && len(p.guarantees) > 0 {
		e.planRequired(running)
		for _, j := range e.entitled {
			// Claim one extra executor after the other, until the guarantee or the room runs out.
			for j.problem == "" && len(j.extra) > 0 && e.claim(j, j.extra.pop()) {
			}
		}
	}
	// planQueue skips the queued drivers that have a claim by now, so they are counted here.
	for _, j := range p.claimants {
		if j.queued != nil && !j.Launched {
			p.countOutcome(outcomeBlocked)
			p.out.MinNeed = p.out.MinNeed.With(j.queued)
			p.replanAt(p.nowMs + claimReviewInterval.Milliseconds())
		}
	}
	e.buildCommand()
}

// anyJobWaits reports whether a job of a guaranteed queue may lack room. It errs on the side of true.
func (e *enforcement) anyJobWaits(running []*job) bool {
	isGuaranteed := func(queue string) bool { return e.guarantees[queue] != guarantee{} }
	for first := range e.View.UnpausedGroups {
		if isGuaranteed(ownerOf(first).queue) {
			return true
		}
	}
	return e.View.Counts().Retrying > 0 || len(e.View.Claims()) > 0 ||
		slices.ContainsFunc(running, func(j *job) bool { return isGuaranteed(j.queue) })
}

// planRequired claims the required launches of each job in a guaranteed queue. The jobs whose committed claims have
// rooms come first, in their committed order, so that they keep those rooms. Other running jobs follow, and then other
// queued drivers.
func (e *enforcement) planRequired(running []*job) {
	var withRooms, rest []*job
	add := func(j *job) {
		if _, found := e.rank[e.committedTo(j)]; found {
			withRooms = append(withRooms, j)
		} else {
			rest = append(rest, j)
		}
	}
	for _, j := range running {
		if _, guaranteed := e.guarantees[j.queue]; guaranteed && !j.hasClaim && e.decidesFor(j.App) {
			add(j)
		}
	}
	claiming := make(map[string]bool)
	for _, c := range e.View.Claims() {
		if j := e.queuedUnderGuarantee(c.DriverId, true /* hasClaim */); j != nil && len(c.Rooms) > 0 && !claiming[j.Driver] {
			claiming[j.Driver] = true
			add(j)
		}
	}
	slices.SortFunc(withRooms, func(a, b *job) int { return e.rank[e.committedTo(a)] - e.rank[e.committedTo(b)] })
	for _, j := range slices.Concat(withRooms, rest) {
		e.claimRequired(j)
	}
	for _, j := range withRooms { // a driver may also start elsewhere, now that the others have their room
		if j.queued != nil && j.hasClaim && !j.Launched {
			e.launchElsewhere(j)
		}
	}
	e.planQueued(claiming)
}

// planQueued goes through the queued drivers of guaranteed queues, as far as the guarantees cover them. claiming has
// the drivers that planRequired has dealt with already.
func (e *enforcement) planQueued(claiming map[string]bool) {
	if e.Driver == nil {
		return
	}
	visit := func(d *fsm.Driver) WalkAction {
		j := e.queuedUnderGuarantee(d.ID, false /* hasClaim */)
		switch {
		case j == nil || claiming[d.ID]:
			return WalkLookAhead
		case !e.claimRequired(j) && j.problem == "": // the guarantee or a limit does not cover it
			return WalkSkipGroup
		case !j.hasClaim:
			return WalkLookAhead
		}
		return WalkContinue
	}
	for _, r := range e.dueRetries() {
		visit(r)
	}
	var groups CursorHeap
	for first, size := range e.View.UnpausedGroups {
		if _, guaranteed := e.guarantees[ownerOf(first).queue]; guaranteed {
			groups = append(groups, Cursor{first, size, maxBlockedPerGroup + len(claiming)})
		}
	}
	groups.Walk(e.View, visit)
}

// queuedUnderGuarantee returns the job of a driver that waits for room in a guaranteed queue, or nil for any other
// driver. hasClaim means that the driver has a committed claim. A driver whose launch never arrived is not due for a
// moment, but keeps such a claim.
func (e *enforcement) queuedUnderGuarantee(id string, hasClaim bool) *job {
	d, found := e.View.Driver(id)
	if !found || e.Driver == nil || e.plannedDrivers[id] || !e.isQueued(d) {
		return nil
	}
	if keepsClaim := hasClaim && d.State == fsm.DriverQueued; !keepsClaim && !e.isDue(d) {
		return nil
	}
	needs, err := e.Driver(d)
	if _, guaranteed := e.guarantees[ownerOf(d).queue]; !guaranteed || err != nil {
		return nil
	}
	return e.queuedJob(d, &needs)
}

// committedTo returns the committed claim of a job, or nil. An application inherits that of its driver.
func (e *enforcement) committedTo(j *job) *Claim {
	return cmp.Or(e.committed[[2]string{j.Driver, j.App}], e.committed[[2]string{j.Driver, ""}])
}

// claimRequired claims the required launches of a job, and launches its driver if it can. It reports whether the job
// has that room, or will get it, and so may go on to claim more.
func (e *enforcement) claimRequired(j *job) bool {
	prev := e.committedTo(j)
	e.beginClaim(j, StageGuaranteed, prev)
	j.SinceMs = e.nowMs
	j.firm = e.guarantees[j.queue].firm
	if prev != nil {
		j.SinceMs = cmp.Or(prev.SinceMs, e.nowMs)
		j.foreign = slices.Clone(prev.foreign)
	}
	// If another framework took the freed room, preemption stays suspended while it holds that. Afterward, the delay
	// before preemption starts again.
	if prev != nil && prev.lostMs != 0 {
		if e.foreignGrew(j) {
			j.lostMs, e.suspended[j.queue] = prev.lostMs, true
		} else {
			j.SinceMs = e.nowMs
		}
	}
	j.mayPreempt = j.requesting && e.since(j.SinceMs) >= e.PreemptAfter
	if len(j.required) == 0 || (j.queued != nil && len(j.prevRooms) == 0 && e.isCovered(j, j.required) && e.tryLaunch(j)) {
		e.entitled = append(e.entitled, j)
		return true
	}
	mayClaimMore := e.claim(j, j.required)
	if mayClaimMore || j.problem != "" {
		e.entitled = append(e.entitled, j)
	}
	if j.queued != nil && j.hasClaim {
		e.plannedDrivers[j.Driver] = true
		e.launchOnClaim(j)
	}
	return mayClaimMore
}

// mayLaunch reports whether this plan may launch a job's driver at all.
func (e *enforcement) mayLaunch(j *job) bool { return e.isRound && j.requesting && !e.atMaxLaunches() }

// tryLaunch launches a driver on any offer with unclaimed room, and reports whether it did.
func (e *enforcement) tryLaunch(j *job) bool {
	if !e.mayLaunch(j) || !e.withTentative(func() bool { return e.exceededLimit(j, usageOf(j.required...)) == nil }) {
		return false
	}
	o := e.roomOnOffer(j)
	if o != nil {
		e.launch(j, o)
		e.plannedDrivers[j.Driver] = true
	}
	return o != nil
}

// roomOnOffer returns unclaimed room in which a driver can be launched now, or nil.
func (e *enforcement) roomOnOffer(j *job) *option {
	e.chargeTentative()
	defer e.unchargeTentative()
	return (&search{planning: e.planning, job: j, needsOffer: true}).find(j.required)
}

// launchOnClaim launches a driver in the room that it has claimed, if that is free and on offer.
func (e *enforcement) launchOnClaim(j *job) {
	isFree := func() bool { return j.isWithinLimits() && (&search{planning: e.planning}).fitsAll(j.placements) }
	if pl := &j.placements[0]; j.Satisfied && e.mayLaunch(j) && pl.agent.offer.fits(&pl.Need) && e.withTentative(isFree) {
		e.accept(j)
	}
}

// launchElsewhere gives up a driver's claim, and its victims, if the driver can be launched in other room right away.
// Otherwise, the claim stays as it was.
func (e *enforcement) launchElsewhere(j *job) {
	if !e.mayLaunch(j) || !e.withTentative(j.isWithinLimits) {
		return
	}
	old := j.option
	e.unapply(&old)
	e.reindexAll(&old)
	o := e.roomOnOffer(j)
	if o == nil {
		e.apply(&old)
		e.reindexAll(&old)
		return
	}
	e.apply(o)
	e.reindexAll(o)
	j.option = *o
	j.victims = nil
	j.problem = ""
	j.Rooms = j.Rooms[:0]
	for i := range o.placements {
		j.Rooms = append(j.Rooms, o.placements[i].toRoom())
	}
	e.accept(j)
}

// isCovered reports whether the guarantee, the limits of its queue and user, and its own settings allow a job these
// launches. It ignores the room outside the firm guarantees.
func (e *enforcement) isCovered(j *job, launches []launch) bool {
	needs := usageOf(launches...)
	exceeded := e.exceededLimit(j, needs)
	return (exceeded == nil || exceeded == e.firmLimit) && e.isWithinGuarantee(j, needs) && j.settings.allows(j.size.Plus(launches[0].Size))
}

// isWithinGuarantee reports whether a job's queue stays within its guarantee with this much more. Unless the job still
// has rooms from its previous claim, it must also leave room for the job that is next in line.
func (p *planning) isWithinGuarantee(j *job, more fsm.Usage) bool {
	queue := p.limitOf(fsm.Account{Queue: j.queue})
	g := p.guarantees[j.queue]
	if len(j.prevRooms) == 0 {
		more = more.Plus(g.nextInLine)
	}
	return g.AsLimit().Contains(room.OfUsage(queue.used.Plus(queue.claimed).Plus(more)))
}

// queueForGuarantee makes a job the next in line for its queue's guarantee, if it only lacks room within the guarantee
// and can expect that room. Smaller jobs of its queue would otherwise keep the guarantee in use, and so go first
// forever. Each queue has one such job at most.
func (e *enforcement) queueForGuarantee(j *job) {
	g, needs := e.guarantees[j.queue], usageOf(j.required...)
	mayClaim := j.queued == nil || (e.HoldAfter > 0 && e.since(j.waitStartMs) >= e.HoldAfter)
	if !mayClaim || len(j.required) == 0 || j.hasClaim || g.nextInLine != (fsm.Usage{}) ||
		slices.ContainsFunc(j.required, func(l launch) bool { return !e.Agents.Inventory().mayFit(&l.Need) }) {
		return
	}
	if user := e.limitOf(fsm.Account{User: j.user}); (user != nil && user.isExceededBy(needs) != "") || e.isWithinGuarantee(j, needs) {
		return // the job waits for a limit, not for the guarantee
	}
	queue := e.limitOf(fsm.Account{Queue: j.queue})
	// Which work is recent depends on the job's whole wait, but SinceMs is the start of its delay before preemption.
	if e.wouldFitLimits(j, j.waitStartMs) && e.wouldFitLimit(queue, g.AsLimit().Quota(), j, j.waitStartMs, needs) {
		g.nextInLine = needs
		e.guarantees[j.queue] = g
	}
}

// claim claims room for launches that a job needs together, or sets the job's problem. It reports whether the job may
// claim more.
func (e *enforcement) claim(j *job, launches []launch) bool {
	needs := usageOf(launches...)
	switch {
	case j.size == room.Size{} && j.requesting && !e.guarantees[j.queue].AsLimit().Contains(room.OfUsage(needs)):
		j.problem, j.SinceMs = problemTooLarge, 0
	case !e.isCovered(j, launches):
		e.queueForGuarantee(j)
	case e.exceededLimit(j, needs) != nil && e.Agents.Inventory().mayFit(&launches[0].Need): // otherwise, the agents are the problem
		j.problem = problemFirm
	case e.hasForfeitedClaim(j):
		j.problem = problemUnused
	default:
		return e.findRoom(j, launches)
	}
	return false
}

// findRoom claims the room that costs others the least, and preempts for it if that is due. Until then, the job claims
// the room of its future victims, so that nothing new is launched there. If no preemption would help, it claims the
// room of recent work. findRoom reports whether the job may claim more.
func (e *enforcement) findRoom(j *job, launches []launch) bool {
	e.readHoldings()
	o, level := e.cheapestRoom(j, launches, false /* relaxed */)
	if o == nil && slices.ContainsFunc(launches, func(l launch) bool { return l.Predicate != nil }) {
		o, level = e.cheapestRoom(j, launches, true /* relaxed */) // a victim may hold the port
	}
	if o != nil && level == reclaimTerminating {
		e.addToClaim(j, o)
		return true
	}
	if len(j.placements) == 0 {
		j.freeSinceMs = 0
	}
	if j.lostMs == 0 && e.foreignGrew(j) {
		j.lostMs, e.suspended[j.queue] = e.nowMs, true
	}
	switch {
	case e.suspended[j.queue]:
		j.problem = problemLost
		if e.isWithheld(launches) {
			j.problem = problemNotOffered
		}
		if prev := e.committedTo(j); j.lostMs != 0 && e.since(j.lostMs) < e.HoldFor && len(j.placements) == 0 && prev != nil {
			e.claimRooms(j, prev.Rooms) // keep the claim for a while, in case the other framework's task is short
		}
		return false
	case o == nil:
		j.problem = e.blockedReason(launches)
		if o = (&search{planning: e.planning, job: j, level: reclaimRecent}).find(launches); o == nil {
			return false
		}
	case level.preempts() && j.mayPreempt && !e.awaitsOffer(j, launches):
		j.preempt(o)
	}
	e.addToClaim(j, o)
	return j.problem == ""
}

// cheapestRoom searches at one level after the other, from the least harmful, and returns the first option with its
// level, or nil. A job waits for fine-grained tasks only until it may preempt. relaxed is as in search.
func (e *enforcement) cheapestRoom(j *job, launches []launch, relaxed bool) (*option, reclaimLevel) {
	for _, level := range []reclaimLevel{reclaimTerminating, reclaimTasks, reclaimBorrowed, reclaimGuaranteed} {
		if (level == reclaimTasks && (j.mayPreempt || !e.anyTasks)) || (level == reclaimGuaranteed && !j.firm) {
			continue
		}
		if o := (&search{planning: e.planning, job: j, level: level, relaxed: relaxed}).find(launches); o != nil {
			return o, level
		}
	}
	return nil, reclaimNone
}

// awaitsOffer reports whether it is too early to give up on withheld room, because another framework may soon return it.
func (e *enforcement) awaitsOffer(j *job, launches []launch) bool {
	return e.since(j.SinceMs) < unusedClaimTimeout && e.isWithheld(launches)
}

// WithheldOffersAdvice is the advice for a job whose room Mesos does not offer. It is part of a stored claimProblem, so it
// must not change.
const WithheldOffersAdvice = "check Mesos' whitelist and regions, and whether another framework holds the offers"

// claimProblem says why nothing is preempted for a job. It is empty if nothing stands in the way.
type claimProblem string

// problemOf returns the problem of a committed claim.
func problemOf(c *fsm.Claim) claimProblem { return claimProblem(c.Problem) }

// The problems of a claim. A stored claim has only this text, so the values must not change.
const (
	problemTooLarge claimProblem = "it needs more than the whole guarantee"
	problemNoAgent  claimProblem = "no agent or Mesos quota is large enough for it and meets its constraints"
	problemBlocked  claimProblem = "the room that it needs is held by work that cannot be preempted (drivers, last executors, " +
		"fine-grained sessions, other guarantees, other roles or other frameworks)"
	problemFirm   claimProblem = "it does not fit outside the firm guarantees of other queues"
	problemLost   claimProblem = "room that was freed for its queue went to another framework"
	problemUnused claimProblem = "it has not used the room that was free for it; check its ports and custom resources, " +
		"and whether another framework holds the offers"
	problemNotOffered claimProblem = "Mesos does not offer the room that is free for it; " + WithheldOffersAdvice
)

// blockedReason returns the problem of a job for whose launches no preemption can make room.
func (e *enforcement) blockedReason(launches []launch) claimProblem {
	for i := range launches {
		l := &launches[i]
		tooSmall := func(led *ledger) bool { return !led.quota.leftover && !led.quota.limit.Contains(l.Size) }
		if !e.Agents.Inventory().mayFit(&l.Need) || slices.ContainsFunc(e.quotasOf(l.Role), tooSmall) {
			return problemNoAgent
		}
	}
	if e.isWithheld(launches) {
		return problemNotOffered
	}
	return problemBlocked
}

// isWithheld reports whether each launch fits the free room of an agent that Mesos does not offer.
func (e *enforcement) isWithheld(launches []launch) bool {
	return !slices.ContainsFunc(launches, func(l launch) bool { return e.Agents.Inventory().CountWithheld(&l.Need) == 0 })
}
