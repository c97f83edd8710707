package planner

import (
	"maps"
	"slices"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
)

const (
	// reviewEvery is how often a round is due for a driver that may claim room. Work grows old as time passes, and
	// offers stop counting.
	reviewEvery = OfferTTL * 2 / 3
	// recheckFilesMs is how soon a driver that awaits a file is considered again.
	recheckFilesMs = 2000
)

// outcome is what becomes of a queued driver in a plan.
type outcome int

const (
	launched  outcome = iota
	noRoom            // it fits no offer
	keptOut           // see Launches.Reserved
	overLimit         // of its queue or user
)

// planQueue launches the queued drivers that have room, and lets the first of the others claim it.
func (p *planning) planQueue() {
	if !p.launches {
		p.reviewTurns()
		return
	}
	p.retries = p.dueRetries()
	if !p.cached || mostlyPaused(p.View) {
		p.out.NumOverLimit += Walk(p.View, func(w *fsm.Driver) WalkAction { return p.visit(w, new(class)) })
	} else {
		p.out.NumOverLimit += p.walkClasses()
	}
	for _, r := range p.retries {
		if p.place(r, new(class)) == WalkStop {
			break
		}
	}
}

// reviewTurns renews the claims of queued drivers.
func (p *planning) reviewTurns() {
	ids := slices.Collect(maps.Keys(p.NextInLine))
	for id, c := range p.PreviousJobs {
		if _, given := p.NextInLine[id]; c.Stage == StageQueued && !given && p.Driver != nil {
			ids = append(ids, id)
		}
	}
	var drivers []*fsm.Driver
	for _, id := range ids {
		if w, found := p.View.Driver(id); found && p.isDue(w) {
			drivers = append(drivers, w)
		}
	}
	slices.SortFunc(drivers, CompareLaunchOrder)
	for _, w := range drivers {
		if p.Driver != nil {
			p.place(w, new(class))
			continue
		}
		j := p.queuedJob(w, &DriverNeeds{Driver: Need{Size: room.OfUsage(p.NextInLine[w.ID])}})
		j.start[0].driver = false // another planner counts the drivers, and finds their agents
		p.begin(j, StageQueued, nil)
		if p.wouldFitUnder(j) {
			p.claimUnder(j, usageOf(j.start...), nil)
		}
	}
}

// isDue reports whether a driver only waits for room.
func (p *planning) isDue(w *fsm.Driver) bool { return p.isQueued(w) && w.Due() <= p.nowMs }

func (p *planning) isQueued(w *fsm.Driver) bool {
	return (w.State == fsm.DriverQueued || w.State == fsm.DriverRetrying) && !w.Held() && w.Seq > p.UnreconciledSeq && !p.awaitsFile(w)
}

// awaitsFile reports whether a driver needs an uploaded file that no reachable node has.
func (p *planning) awaitsFile(w *fsm.Driver) bool {
	return slices.ContainsFunc(w.Files, func(hash string) bool {
		f, _ := p.View.File(hash, w.User)
		return f.Offline
	})
}

func (p *planning) dueRetries() (due []*fsm.Driver) {
	for r := range p.View.Retrying {
		if r.Due() > p.nowMs {
			p.wakeAt(r.Due())
			break
		}
		if r.Seq > p.UnreconciledSeq && !r.Held() {
			due = append(due, r)
		}
	}
	slices.SortFunc(due, CompareLaunchOrder)
	return due
}

// visit places a queued driver, after the retries that precede it.
func (p *planning) visit(w *fsm.Driver, c *class) WalkAction {
	for len(p.retries) > 0 && LaunchesBefore(p.retries[0], w) {
		if p.place(p.retries[0], new(class)) == WalkStop {
			return WalkStop
		}
		p.retries = p.retries[1:]
	}
	if w.Seq <= p.UnreconciledSeq {
		return WalkContinue
	}
	if w.Due() > p.nowMs {
		p.wakeAt(w.Due())
		p.out.MinNeed = p.out.MinNeed.With(w)
		return WalkContinue
	}
	return p.place(w, c)
}

func (p *planning) isFull() bool { return p.MaxLaunches > 0 && p.launched >= p.MaxLaunches }

// place launches a driver or counts it as waiting, and notes the outcome in its class.
func (p *planning) place(w *fsm.Driver, c *class) WalkAction {
	switch {
	case p.isFull():
		p.out.More, p.out.MinNeed = true, MinNeed{}
		return WalkStop
	case p.planned[w.ID]:
		return WalkContinue
	case p.awaitsFile(w):
		p.wakeAt(p.nowMs + recheckFilesMs)
		return WalkContinue
	case c.needs == nil:
		needs, err := p.Driver(w)
		if err != nil {
			p.out.Rejects = append(p.out.Rejects, Reject{w.ID, err.Error()})
			return WalkContinue
		}
		c.needs = &needs
	}
	c.changes, c.sinceMs = p.changes, w.WaitingSince()
	if c.outcome, c.verdict = noRoom, WalkContinue; p.View.HasQuotas() || p.Agents.Inventory().mayMatch(&c.needs.Driver) {
		c.outcome, c.verdict = p.tryQueued(p.queuedJob(w, c.needs))
	}
	if c.outcome == noRoom || c.outcome == keptOut {
		p.out.MinNeed = p.out.MinNeed.With(w)
	}
	p.count(c.outcome)
	return c.verdict
}

func (p *planning) count(o outcome) {
	switch o {
	case noRoom:
		p.out.NumUnplaced++
	case keptOut:
		p.out.NumUnplaced++
		p.out.NumBlocked++
	case overLimit:
		p.out.NumOverLimit++
	}
}

// tryQueued launches a job if it has room, and otherwise lets it claim that.
func (p *planning) tryQueued(j *job) (outcome, WalkAction) {
	p.begin(j, StageQueued, p.before(j))
	if l, needs := p.lacksToLaunch(j); l != nil {
		kind := l.isExceededBy(needs)
		if kind == fsm.LimitPause || kind == fsm.LimitRunning && l == p.limitsOf(j.owner)[0] {
			return overLimit, WalkSkipGroup // no later driver can overtake it
		}
		p.claimQueued(j, l)
		switch {
		case l == p.firm:
			return keptOut, WalkContinue
		case l.used.Exceeds(l.quota, usageOf(j.start[0])) != "":
			return overLimit, WalkSkipGroup
		}
		return overLimit, WalkLookAhead
	}
	result := noRoom
	if slices.ContainsFunc(p.quotasOf(""), func(in *pool) bool { return !in.vacant(OfferScope{}).Contains(j.start[0].Size) }) {
		result = keptOut // the offers are cut down to the quota
	}
	if p.isOffered(&j.start[0].Need) {
		if o := p.roomToLaunch(j, true); o != nil {
			p.launch(j, o)
			return launched, WalkContinue
		}
		result = keptOut
	}
	p.claimQueued(j, nil)
	return result, WalkContinue
}

// roomToLaunch returns free room for a driver and its first executor, or nil. If the driver may start without room
// for the executor, it has only one spot.
func (p *planning) roomToLaunch(j *job, onOffer bool) *option {
	s := search{planning: p, job: j, launching: onOffer}
	wanted := p.onAgentsFor(j)
	if len(wanted) < len(j.start) && p.oversized {
		return nil // other frameworks may hide how large the agents are, but only one driver at a time takes that chance
	}
	o := s.best(wanted)
	if o != nil || len(wanted) == 1 || p.jobs > 0 || slices.ContainsFunc(p.claimants, func(c *job) bool { return len(c.spots) > 0 }) {
		return o
	}
	// On its own, the driver can't cause a deadlock, unless it takes the place of its own executor.
	s.avoid = p.Agents.Inventory().agentToSpare(&wanted[0].Need, &wanted[1].Need)
	return s.best(wanted[:1])
}

// launch adds a driver to the plan. The job goes on to claim the room for its executor.
func (p *planning) launch(j *job, o *option) {
	if len(j.start) == 1 && j.Stage == StageQueued && p.PreviousJobs[j.Driver] == nil { // it needs no claim
		p.apply(o, 1)
		for _, in := range o.spots[0].pools {
			in.started = in.started.Plus(o.spots[0].Size)
		}
		for _, l := range slices.Backward(p.limitsOf(j.owner)) {
			l.used = l.used.Plus(p.under(l, j, usageOf(j.start...)))
		}
		if len(p.limitsOf(j.owner)) > 0 {
			p.out.Unclaimed = append(p.out.Unclaimed, j.queued)
		}
		j.option = *o
		p.changes++
	} else {
		if len(o.spots) < len(p.onAgentsFor(j)) {
			o.spots = append(o.spots, spot{launch: j.start[1]}) // its executor has room at least under the limits
		}
		p.adopt(j, o)
	}
	p.accept(j)
}

// accept launches a driver on the offer of the agent where the plan has room for it.
func (p *planning) accept(j *job) {
	driver := &j.spots[0]
	offer := driver.agent.offer
	offer.Drivers = append(offer.Drivers, j.queued)
	offer.left, offer.ports = offer.left.Minus(driver.Size), append(offer.ports, driver.Ports...)
	p.offers.left.Put(offer.place, offer.left)
	p.reindex(driver.agent)
	p.launched++
	if len(j.spots) == 2 {
		p.countJob(p.limitsOf(j.owner))
		j.promise.agent = j.spots[1].room().Agent
	}
	offer.ExecutorAgents = append(offer.ExecutorAgents, j.promise.agent)
	p.oversized = p.oversized || len(j.spots) < len(j.start)
	if j.Stage == StageQueued {
		j.Stage, j.SinceMs = StageRunning, p.nowMs
		p.unlisted = append(p.unlisted, j)
		if len(j.spots) == 2 {
			p.lend(j)
		}
	}
	j.Launched, j.freeMs = true, 0
}

// claimQueued lets a queued job claim the room that it lacks, if it is its turn there. lacks is a limit, or nil for
// the agents.
func (p *planning) claimQueued(j *job, lacks *limit) {
	if p.HoldAfter <= 0 || lacks != nil && lacks.inTurn || lacks == nil && p.onAgents != nil || !p.mayRun(j) {
		return
	}
	if p.since(j.beganMs) < p.HoldAfter {
		p.wakeAt(max(j.beganMs+p.HoldAfter.Milliseconds(), p.nowMs+min(p.HoldAfter, reviewEvery).Milliseconds()))
		return
	}
	p.wakeAt(p.nowMs + reviewEvery.Milliseconds())
	wanted := p.onAgentsFor(j)
	switch {
	case len(wanted) < len(j.start) && p.oversized: // it waits for another such job to end, not for room
	case p.leavesRoomUnused(j):
		p.out.Jobs[j.key()] = j.Claim
	case lacks != nil:
		lacks.inTurn = p.claimLimit(j, lacks)
	case p.wouldFitUnder(j):
		o := (&search{planning: p, job: j, reach: mayEnd}).best(wanted)
		if o == nil && p.RotateHolds {
			o = p.holdInTurn(j)
		}
		if o != nil {
			p.adopt(j, o)
			p.onAgents = j
		}
	}
}

// mayRun reports whether room would be of any use to a queued job.
func (p *planning) mayRun(j *job) bool {
	// An agent may be larger than all its offers so far, so only the constraints rule it out.
	agents, driver := p.Agents.Inventory(), &j.start[0].Need
	if !agents.mayMatch(driver) || p.View.Counts().Active == 0 && len(p.lacking) == 0 && !agents.mayFit(driver) {
		return false
	}
	return !slices.ContainsFunc(p.limitsOf(j.owner), func(l *limit) bool { return l.isTooSmall(usageOf(j.start...)) })
}

// MinNeed is a lower bound for what any waiting driver needs. With it, a full cluster doesn't have to search its whole
// queue for each offer. The zero value is always valid.
type MinNeed struct{ size room.Size }

// noDriver is the bound while no driver is waiting.
var noDriver = MinNeed{room.Size{MilliCores: room.Unlimited, MemMiB: room.Unlimited}}

// With returns the bound after adding a driver.
func (l MinNeed) With(d *fsm.Driver) MinNeed { return MinNeed{l.size.Min(SizeOfDriver(d))} }

// FitsNowhere reports whether no agent offers this much.
func (l MinNeed) FitsNowhere(offers []mesos.Offer) bool {
	var most room.Size
	byAgent := make(map[string]room.Size)
	for i := 0; i < len(offers) && !most.Contains(l.size); i++ {
		id := offers[i].AgentID.Value
		byAgent[id] = byAgent[id].Plus(room.OfResources(offers[i].Resources))
		most = most.Max(byAgent[id])
	}
	return !most.Contains(l.size)
}
