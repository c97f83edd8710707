package planner

import (
	"cmp"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
)

const (
	// reconnectsWithin is how long a new leader waits for applications to say what they want, and for Mesos to report the drivers.
	reconnectsWithin = 15 * time.Second
	// blockedPerGroup is how many drivers of one size are tried in vain before the others are passed over.
	blockedPerGroup = 64
)

type guarantee struct {
	room.Size
	firm    bool
	kept    room.Size // from other queues, if it is firm: as much of it as the queue's limit lets it use
	awaited fsm.Usage // by the job whose turn it is
}

func guaranteesIn(v *fsm.View) map[string]guarantee {
	all := make(map[string]guarantee)
	v.Quotas(func(q *fsm.Quota) bool {
		if size := room.Of(q.GuaranteedCores, float64(q.GuaranteedMemMib), 0); size != (room.Size{}) {
			g := guarantee{Size: size, firm: q.Firm}
			if g.firm {
				g.kept = size.Min(totalsOf(q))
			}
			all[q.Queue] = g
		}
		return q.User == "" // queues come first
	})
	return all
}

// HasGuarantees reports whether any queue has a guarantee.
func HasGuarantees(v *fsm.View) bool { return len(guaranteesIn(v)) > 0 }

// enforcement is the part of a plan that concerns guarantees.
type enforcement struct {
	*planning
	committed map[[2]string]*Claim // by driver and application
	rank      map[*Claim]int       // of those with room
	kept      []*fsm.Claim         // committed claims that stay as they are
	entitled  []*job               // the guarantee covers their next launch
	stopped   map[string]bool      // queues whose freed room another framework holds
}

// planGuarantees lets the jobs within a guarantee claim room. All get what they need to start before any gets more.
func (p *planning) planGuarantees(running []*job) {
	e := &enforcement{planning: p, committed: make(map[[2]string]*Claim), rank: make(map[*Claim]int), stopped: make(map[string]bool)}
	if len(p.guarantees) > 0 {
		e.readCommitted(running)
		p.out.WantsAgents = p.out.WantsAgents || e.anyWaits(running)
	}
	if p.AgentsKnown && len(p.guarantees) > 0 {
		e.planStarts(running)
		for _, j := range e.entitled {
			for j.problem == "" && len(j.more) > 0 && e.claim(j, j.more.next()) {
			}
		}
	}
	for _, j := range p.claimants {
		if j.queued != nil && !j.Launched {
			p.count(keptOut)
			p.out.MinNeed = p.out.MinNeed.With(j.queued)
			p.wakeAt(p.nowMs + reviewEvery.Milliseconds())
		}
	}
	e.record()
}

// anyWaits reports whether a job of a guaranteed queue may lack room.
func (e *enforcement) anyWaits(running []*job) bool {
	guaranteed := func(queue string) bool { return e.guarantees[queue] != guarantee{} }
	for first := range e.View.UnpausedGroups {
		if guaranteed(ownerOf(first).queue) {
			return true
		}
	}
	return e.View.Counts().Retrying > 0 || len(e.View.Claims()) > 0 ||
		slices.ContainsFunc(running, func(j *job) bool { return guaranteed(j.queue) })
}

// planStarts claims what each job needs to run. Those that have room claimed come first, so they keep it.
func (e *enforcement) planStarts(running []*job) {
	var first, rest []*job
	add := func(j *job) {
		if _, found := e.rank[e.committedTo(j)]; found {
			first = append(first, j)
		} else {
			rest = append(rest, j)
		}
	}
	for _, j := range running {
		if _, guaranteed := e.guarantees[j.queue]; guaranteed && !j.hasClaim && e.runs(j.App) {
			add(j)
		}
	}
	claiming := make(map[string]bool)
	for _, c := range e.View.Claims() {
		if j := e.queuedUnderGuarantee(c.DriverId, true); j != nil && len(c.Rooms) > 0 && !claiming[j.Driver] {
			claiming[j.Driver] = true
			add(j)
		}
	}
	slices.SortFunc(first, func(a, b *job) int { return e.rank[e.committedTo(a)] - e.rank[e.committedTo(b)] })
	for _, j := range slices.Concat(first, rest) {
		e.start(j)
	}
	for _, j := range first { // it may also start elsewhere, now that the others have their room
		if j.queued != nil && j.hasClaim && !j.Launched {
			e.launchElsewhere(j)
		}
	}
	e.startQueued(claiming)
}

// startQueued goes through the other queued drivers of guaranteed queues, as far as the guarantees cover them.
func (e *enforcement) startQueued(claiming map[string]bool) {
	if e.Driver == nil {
		return
	}
	visit := func(w *fsm.Driver) WalkAction {
		j := e.queuedUnderGuarantee(w.ID, false)
		switch {
		case j == nil || claiming[w.ID]:
			return WalkLookAhead
		case !e.start(j) && j.problem == "":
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
			groups = append(groups, Cursor{first, size, blockedPerGroup + len(claiming)})
		}
	}
	groups.Walk(e.View, visit)
}

// queuedUnderGuarantee returns the job of a driver that waits for room in a guaranteed queue, or nil. A driver whose
// launch never arrived is not due for a moment, but keeps a claim that it has.
func (e *enforcement) queuedUnderGuarantee(id string, claims bool) *job {
	w, found := e.View.Driver(id)
	if !found || e.Driver == nil || e.planned[id] || !e.isQueued(w) {
		return nil
	}
	if keepsClaim := claims && w.State == fsm.DriverQueued; !keepsClaim && !e.isDue(w) {
		return nil
	}
	needs, err := e.Driver(w)
	if _, guaranteed := e.guarantees[ownerOf(w).queue]; !guaranteed || err != nil {
		return nil
	}
	return e.queuedJob(w, &needs)
}

// committedTo returns the committed claim of a job, or nil. An application inherits that of its driver.
func (e *enforcement) committedTo(j *job) *Claim {
	return cmp.Or(e.committed[[2]string{j.Driver, j.App}], e.committed[[2]string{j.Driver, ""}])
}

// start claims what a job needs to run, and launches its driver if it can. It reports whether the job has that room.
func (e *enforcement) start(j *job) bool {
	before := e.committedTo(j)
	e.begin(j, StageGuaranteed, before)
	j.SinceMs, j.firm = e.nowMs, e.guarantees[j.queue].firm
	if before != nil {
		j.SinceMs, j.others = cmp.Or(before.SinceMs, e.nowMs), slices.Clone(before.others)
	}
	if before != nil && before.lostMs != 0 {
		if e.othersGrew(j) {
			j.lostMs, e.stopped[j.queue] = before.lostMs, true
		} else {
			j.SinceMs = e.nowMs
		}
	}
	j.due = j.asks && e.since(j.SinceMs) >= e.PreemptAfter
	if len(j.start) == 0 {
		e.entitled = append(e.entitled, j)
		return true
	}
	if j.queued != nil && len(j.previous) == 0 && e.isCovered(j, j.start) && e.tryLaunch(j) {
		e.entitled = append(e.entitled, j)
		return true
	}
	started := e.claim(j, j.start)
	if started || j.problem != "" {
		e.entitled = append(e.entitled, j)
	}
	if j.queued != nil && j.hasClaim {
		e.planned[j.Driver] = true
		e.launchOnClaim(j)
	}
	return started
}

func (e *enforcement) mayLaunch(j *job) bool { return e.launches && j.asks && !e.isFull() }

// tryLaunch launches a driver on any offer with unclaimed room.
func (e *enforcement) tryLaunch(j *job) bool {
	if !e.mayLaunch(j) || !e.besideTentative(func() bool { return e.lacksUnder(j, usageOf(j.start...)) == nil }) {
		return false
	}
	o := e.roomOnOffer(j)
	if o != nil {
		e.launch(j, o)
		e.planned[j.Driver] = true
	}
	return o != nil
}

// roomOnOffer returns unclaimed room in which a driver can be launched now, or nil.
func (e *enforcement) roomOnOffer(j *job) *option {
	e.chargeTentative(1)
	defer e.chargeTentative(-1)
	return (&search{planning: e.planning, job: j, launching: true}).best(j.start)
}

// launchOnClaim launches a driver in the room that it has claimed, if that is free and on offer.
func (e *enforcement) launchOnClaim(j *job) {
	isFree := func() bool { return j.isWithinLimits() && (&search{planning: e.planning}).fitsAll(j.spots) }
	if at := &j.spots[0]; j.Satisfied && e.mayLaunch(j) && at.agent.offer.holds(&at.Need) && e.besideTentative(isFree) {
		e.accept(j)
	}
}

// launchElsewhere gives up a driver's claim if it can be launched without it.
func (e *enforcement) launchElsewhere(j *job) {
	if !e.mayLaunch(j) || !e.besideTentative(j.isWithinLimits) {
		return
	}
	old := j.option
	e.apply(&old, -1)
	e.reindexAll(&old)
	o := e.roomOnOffer(j)
	if o == nil {
		o = &old
	}
	e.apply(o, 1)
	e.reindexAll(o)
	if o != &old {
		j.option, j.victims = *o, nil
		j.Rooms, j.problem = j.Rooms[:0], ""
		for i := range o.spots {
			j.Rooms = append(j.Rooms, o.spots[i].room())
		}
		e.accept(j)
	}
}

// isCovered reports whether the guarantee, the limits of its queue and user and its own settings allow a job these launches.
func (e *enforcement) isCovered(j *job, launches []launch) bool {
	needs := usageOf(launches...)
	lacks := e.lacksUnder(j, needs)
	return (lacks == nil || lacks == e.firm) && e.isWithinGuarantee(j, needs) && j.settings.allows(j.size.Plus(launches[0].Size))
}

func (p *planning) isWithinGuarantee(j *job, more fsm.Usage) bool {
	queue := p.limitOf(fsm.Account{Queue: j.queue})
	g := p.guarantees[j.queue]
	if len(j.previous) == 0 {
		more = more.Plus(g.awaited)
	}
	return g.AsLimit().Contains(room.OfUsage(queue.used.Plus(queue.claimed).Plus(more)))
}

// awaitGuarantee gives a job its turn if it only lacks room within the guarantee, and can expect that. Later jobs of its
// queue would otherwise keep the guarantee in use, and so go first for ever.
func (e *enforcement) awaitGuarantee(j *job) {
	g, needs := e.guarantees[j.queue], usageOf(j.start...)
	waits := j.queued == nil || e.HoldAfter > 0 && e.since(j.beganMs) >= e.HoldAfter
	if !waits || len(j.start) == 0 || j.hasClaim || g.awaited != (fsm.Usage{}) ||
		slices.ContainsFunc(j.start, func(l launch) bool { return !e.Agents.Inventory().mayFit(&l.Need) }) {
		return
	}
	if user := e.limitOf(fsm.Account{User: j.user}); user != nil && user.isExceededBy(needs) != "" || e.isWithinGuarantee(j, needs) {
		return // it waits for a limit
	}
	since := j.SinceMs
	j.SinceMs = j.beganMs
	queue := e.limitOf(fsm.Account{Queue: j.queue})
	if e.wouldFitUnder(j) && e.wouldHold(queue, g.AsLimit().Quota(), j, needs) {
		g.awaited = needs
		e.guarantees[j.queue] = g
	}
	j.SinceMs = since
}

// claim claims room for launches that a job needs together. It reports whether the job may claim more.
func (e *enforcement) claim(j *job, launches []launch) bool {
	needs := usageOf(launches...)
	switch {
	case j.size == room.Size{} && j.asks && !e.guarantees[j.queue].AsLimit().Contains(room.OfUsage(needs)):
		j.problem, j.SinceMs = tooLarge, 0
	case !e.isCovered(j, launches):
		e.awaitGuarantee(j)
	case e.lacksUnder(j, needs) != nil:
		j.problem = outside
	case e.leavesRoomUnused(j):
		j.problem = unused
	default:
		return e.findRoom(j, launches)
	}
	return false
}

// findRoom claims the room that costs others the least, and preempts for it if that is due.
func (e *enforcement) findRoom(j *job, launches []launch) bool {
	e.readHoldings()
	o, by := e.cheapestRoom(j, launches, false)
	if o == nil && slices.ContainsFunc(launches, func(l launch) bool { return l.Predicate != nil }) {
		o, by = e.cheapestRoom(j, launches, true) // a victim may hold the port
	}
	if o != nil && by == leaving {
		e.adopt(j, o)
		return true
	}
	if len(j.spots) == 0 {
		j.freeMs = 0
	}
	if j.lostMs == 0 && e.othersGrew(j) {
		j.lostMs, e.stopped[j.queue] = e.nowMs, true
	}
	switch {
	case e.stopped[j.queue]:
		j.problem = lost
		if e.isWithheld(launches) {
			j.problem = notOffered
		}
		if before := e.committedTo(j); j.lostMs != 0 && e.since(j.lostMs) < e.HoldFor && len(j.spots) == 0 && before != nil {
			e.keep(j, before.Rooms) // in case the other framework's task is short
		}
		return false
	case o == nil:
		j.problem = e.whyBlocked(launches)
		if o = (&search{planning: e.planning, job: j, reach: mayEnd}).best(launches); o == nil {
			return false
		}
	case by.preempts() && j.due && !e.awaitsOffer(j, launches):
		j.preempt(o)
	}
	e.adopt(j, o)
	return j.problem == ""
}

// cheapestRoom returns the first way to make room for launches, or nil, and how far it reaches.
func (e *enforcement) cheapestRoom(j *job, launches []launch, lax bool) (*option, reach) {
	for _, r := range []reach{leaving, tasks, preemptible, protected} {
		if r == tasks && (j.due || !e.anyTasks) || r == protected && !j.firm {
			continue
		}
		if o := (&search{planning: e.planning, job: j, reach: r, lax: lax}).best(launches); o != nil {
			return o, r
		}
	}
	return nil, free
}

// awaitsOffer reports whether it is too early to give up on withheld room, because another framework may soon return it.
func (e *enforcement) awaitsOffer(j *job, launches []launch) bool {
	return e.since(j.SinceMs) < usesWithin && e.isWithheld(launches)
}

// WithheldOffersAdvice is the advice for a job whose room Mesos does not offer.
const WithheldOffersAdvice = "check Mesos' whitelist and regions, and whether another framework holds the offers"

// Why nothing is preempted for a job.
const (
	tooLarge = "it needs more than the whole guarantee"
	noAgent  = "no agent or Mesos quota is large enough for it and meets its constraints"
	blocked  = "the room that it needs is held by work that cannot be preempted (drivers, last executors, fine-grained sessions, " +
		"other guarantees, other roles or other frameworks)"
	outside = "it does not fit outside the firm guarantees of other queues"
	lost    = "room that was freed for its queue went to another framework"
	unused  = "it has not used the room that was free for it; check its ports and custom resources, " +
		"and whether another framework holds the offers"
	notOffered = "Mesos does not offer the room that is free for it; " + WithheldOffersAdvice
)

func (e *enforcement) whyBlocked(launches []launch) string {
	for i := range launches {
		l := &launches[i]
		small := func(in *pool) bool { return !in.quota.leftover && !in.quota.limit.Contains(l.Size) }
		if !e.Agents.Inventory().mayFit(&l.Need) || slices.ContainsFunc(e.quotasOf(l.Role), small) {
			return noAgent
		}
	}
	if e.isWithheld(launches) {
		return notOffered
	}
	return blocked
}

// isWithheld reports whether each launch fits the free room of an agent that Mesos does not offer.
func (e *enforcement) isWithheld(launches []launch) bool {
	return !slices.ContainsFunc(launches, func(l launch) bool { return e.Agents.Inventory().CountWithheld(&l.Need) == 0 })
}
