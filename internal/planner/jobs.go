package planner

import (
	"cmp"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// This file derives the jobs of a plan from the state. A job is a queued driver, a launched driver that has not asked
// for executors yet, or an application that lacks executors or tasks. Each lists the launches that it lacks. Jobs exist
// only during one plan, and previousClaim connects them with the last one.

// firstRequestTimeout is how long room is kept for a launched driver that has not asked for an executor.
const firstRequestTimeout = 2 * time.Minute

// job is a driver or an application that waits for room, during one plan.
type job struct {
	*Claim // as far as it has been made
	owner
	queued      *fsm.Driver // the job's driver while it is not launched yet, and otherwise nil
	priority    float64
	arrival     arrival
	waitStartMs int64 // when it began to wait, in log time

	// required is what the job needs all at once in order to make progress: a driver, a driver and then its first
	// executor, or only a first executor or task. It is empty if the job has an executor or a task.
	required   []launch
	extra      launchList // the further executors that it wants
	requesting bool       // it would use room now; false while its driver is not due, or has not asked for executors

	app        *fsm.App       // nil until it asks for executors
	settings   *App           // the description of app
	size       room.Size      // if numOnAgent is set, the total of the application's executors and claimed rooms
	numOnAgent map[string]int // its executors and claimed rooms on each agent; nil unless its further executors are planned

	prevRooms        []Room      // the rooms of its previous claim that no launch of this plan has taken yet
	option                       // all that it has claimed on the agents
	limits           []*limit    // those under which it has claimed room
	hasClaim         bool        // it is in planning.claimants
	placeUnder       fsm.Account // with fair shares, the limit under which its last claim keeps its place; zero for everywhere
	lacksFree        room.Size   // with fair shares, the size of an executor for which this plan has found no free room
	hadFirstTurn     bool        // with fair shares, its first executor has been planned
	firm, mayPreempt bool        // the queue's guarantee is firm; the job has waited long enough to preempt
	victims          []*holding  // the executors that the plan preempts for it
}

// launch is a driver, an executor or a task that a job lacks.
type launch struct {
	Need
	avoidance
	driver, elastic bool // see App.Executor for elastic
	dedicated       bool // it must not take room that the drivers could use; see planning.dedicatedRoom
	agentsUnknown   bool // the agents that it can use are unknown, so it is placed only under quotas and limits
}

// launchList is a run-length encoded list of launches, because an application may want thousands of equal executors.
type launchList []launchCount

// launchCount stands for n equal launches. n is positive.
type launchCount struct {
	launch
	n int64
}

// pop removes one launch from the front of the list, which must not be empty, and returns it as a slice of one.
func (l *launchList) pop() []launch {
	first := &(*l)[0]
	first.n--
	if first.n == 0 {
		*l = (*l)[1:]
	}
	return []launch{first.launch}
}

// driverLaunch returns the launch of a job's driver, or nil unless that is queued.
func (j *job) driverLaunch() *launch {
	return first(j.required, func(l *launch) bool { return l.driver })
}

// executorLaunch returns the launch of a job's first executor or task, or nil if it has one, or needs none from the nodes.
func (j *job) executorLaunch() *launch {
	return first(j.required, func(l *launch) bool { return !l.driver })
}

// holdsNothing reports whether a job has no holding at all: no launched driver, no executor, and no Mesos executor.
func (j *job) holdsNothing() bool {
	return j.queued != nil || (j.Driver == "" && len(j.required) > 0 && len(j.app.AgentExecutors) == 0)
}

// next returns what a job without a claim waits for: its required launches, or else one further executor.
func (j *job) next() []launch {
	if len(j.required) > 0 {
		return j.required
	}
	return []launch{j.extra[0].launch}
}

// queuedJob returns the job of a queued driver.
func (p *planning) queuedJob(d *fsm.Driver, n *DriverNeeds) *job {
	j := &job{
		owner: ownerOf(d), queued: d, priority: d.Priority, arrival: arrivalOf(d), waitStartMs: d.WaitingSince(),
		requesting: d.Due() <= p.nowMs,
	}
	j.Claim = &Claim{Driver: d.ID, Queue: j.queue}
	driver := launch{Need: n.Driver, driver: true}
	driver.OfferScope = p.Agents.DriverScope
	j.required = append(make([]launch, 0, 2), driver)
	if n.Executor != nil {
		executor := p.firstExecutor(n.Executor)
		executor.dedicated = p.fitsDedicatedRoom(&executor)
		j.required = append(j.required, executor)
	}
	for i := range j.required {
		p.avoidExcludedAgents(d, &j.required[i])
	}
	p.avoidFailedAgents(j)
	return j
}

// firstExecutor returns the launch of a driver's first executor, whose framework does not exist yet and so has had no
// offers. Without the master's list, only the room that the drivers are offered is known. That says nothing about
// another role if the role may have room of its own, or if a quota cuts down the drivers' offers. firstExecutor sets
// Plan.WantsAgents if the launch depends on that list.
func (p *planning) firstExecutor(n *Need) launch {
	l := launch{Need: *n}
	listed := p.Now.Before(p.Agents.listedUntil)
	l.AcceptsGPUs = p.Agents.DriverScope.AcceptsGPUs || (listed && l.GPUs > 0)
	l.agentsUnknown = !listed && l.Role != "" && (p.Master == nil || p.Master.isExclusive(l.Role) || len(p.quotasOf("")) > 0)
	p.out.WantsAgents = p.out.WantsAgents || l.GPUs > 0 || (l.Role != "" && (listed || l.agentsUnknown))
	return l
}

// isOversized reports whether the first executor of a driver of this size could never run: it is larger than every
// known agent, or than a Mesos quota. Under a quota that limits both, they must fit together.
func (p *planning) isOversized(driver room.Size, executor *launch) bool {
	if !executor.agentsUnknown && !p.Agents.Inventory().mayFit(&executor.Need) {
		return true
	}
	return slices.ContainsFunc(p.quotasOf(executor.Role), func(led *ledger) bool {
		size := executor.Size
		if slices.Contains(p.quotasOf(""), led) {
			size = size.Plus(driver)
		}
		return !led.quota.leftover && !led.quota.limit.Contains(size)
	})
}

// runningJobs returns the running jobs that lack their first executor, and those that lack any executor if
// needsFurtherExecutors holds. Those in cluster mode come first, because they were launched with room for it. The rest of the order is by
// age. runningJobs also fills executorless and tentativeJobs, and counts the launched drivers.
func (p *planning) runningJobs() (jobs []*job) {
	// Both maps are keyed by the task ID of the driver's attempt.
	asked := make(map[string]bool)   // the driver has asked for executors
	waiting := make(map[string]*job) // its application lacks its first executor
	for a := range p.View.Apps {
		if !a.Hosted() {
			continue
		}
		task := taskOf(p.View, a)
		j, served := p.appJob(p.withGrant(a))
		if j != nil {
			jobs = append(jobs, j)
		}
		if p.Uncommitted.tentative[a.ID].Tentative {
			p.tentativeJobs[a.ID] = j
		}
		if task != "" && (j != nil || served) {
			asked[task] = true
			if j != nil && len(j.required) > 0 {
				waiting[task] = j
			}
		}
	}
	for _, d := range p.launchedDrivers().withExecutors {
		if j := p.launchedJob(d, asked[d.task], waiting[d.task]); j != nil {
			jobs = append(jobs, j)
		}
	}
	for _, j := range jobs {
		if len(j.required) > 0 {
			p.executorless[j.Name()] = j
			j.required[0].dedicated = p.firmLimit != nil && p.hadDedicatedRoom(j.Driver, j.App) && p.fitsDedicatedRoom(&j.required[0])
		}
		if prev := p.previousClaim(j); prev != nil && prev.Stage != StageQueued {
			j.waitStartMs = min(j.waitStartMs, prev.SinceMs)
			j.nomination = prev.nomination
		} else if c := p.PreviousJobs[j.key()]; c != nil && c.Stage == StageRunning && p.View.Policy().FairShares {
			j.waitStartMs = min(j.waitStartMs, c.SinceMs) // its further executors have waited as long as its first one
		}
	}
	// Jobs in cluster mode, which are those with a driver ID, come before jobs in client mode.
	modeRank := func(j *job) int {
		if j.Driver != "" {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(jobs, func(a, b *job) int {
		return cmp.Or(cmp.Compare(modeRank(a), modeRank(b)), cmp.Compare(a.waitStartMs, b.waitStartMs), a.arrival.compare(b.arrival))
	})
	return jobs
}

// launchedJob counts a launched driver that gets its executors from the nodes, unless its executor could never run. It
// returns a job for the driver's first executor if the driver has not asked for any yet, and otherwise nil. waiting is
// the job of the driver's application if that lacks its first executor. It then inherits the driver's age and
// nomination.
func (p *planning) launchedJob(d *launchedDriver, asked bool, waiting *job) *job {
	executor := p.firstExecutor(d.executor)
	starting := !asked && !d.killing && p.since(d.sinceMs) < firstRequestTimeout
	if p.isOversized(d.Size, &executor) {
		p.hasOversized = p.hasOversized || starting || waiting != nil
		return nil
	}
	limits := p.limitsOf(d.owner)
	driverAndExecutor := usageOf(launch{Need: Need{Size: d.Size}, driver: true}, executor)
	if slices.ContainsFunc(limits, func(l *limit) bool { return l.isTooSmall(driverAndExecutor) }) {
		return nil
	}
	p.countJob(limits)
	if waiting != nil && waiting.numLaunched == 0 {
		waiting.waitStartMs = d.sinceMs
		if p.since(d.sinceMs) < firstRequestTimeout {
			waiting.nomination.agent = d.nominatedAgent
		}
	}
	if !starting {
		return nil
	}
	p.replanAt(d.sinceMs + firstRequestTimeout.Milliseconds())
	p.avoidExcludedAgents(d, &executor)
	claim := &Claim{Driver: d.job, Queue: d.queue, nomination: nomination{agent: d.nominatedAgent}}
	return &job{
		Claim: claim, owner: d.owner, arrival: d.arrival, waitStartMs: d.sinceMs, required: []launch{executor},
	}
}

// countJob counts a launched driver that gets its executors from the nodes, in the plan and under its limits.
func (p *planning) countJob(limits []*limit) {
	p.numJobs++
	for _, l := range limits {
		l.numJobs++
	}
}

// plansFurtherExecutors reports whether an owner's applications claim room beyond their first executors.
func (p *planning) plansFurtherExecutors(o owner) bool {
	_, guaranteed := p.guarantees[o.queue]
	return guaranteed || p.View.Policy().FairShares
}

// needsFurtherExecutors reports whether the plan needs to know what an owner's applications want beyond their first executors: to plan
// them, or because they may compete with queued drivers for a limit.
func (p *planning) needsFurtherExecutors(o owner) bool {
	return p.plansFurtherExecutors(o) || (p.View.Counts().Waiting > 0 && len(p.limitsOf(o)) > 0)
}

// appJob returns the job of an application, or nil if it needs no plan: it lacks nothing, or it has an executor, and
// needsFurtherExecutors is false. served means that it has had an executor or has stopped, so that no room needs to be
// kept for its driver.
func (p *planning) appJob(a *fsm.App) (j *job, served bool) {
	served = a.Stopped || len(a.AgentExecutors) > 0 || (!a.FineGrained && a.NextNumber > 0 && p.hasHadExecutor(a))
	if a.Stopped || a.Excluded("*", "*", p.nowMs) != nil { // an exclusion of all agents leaves it nothing to claim
		return nil, served
	}
	o := owner{a.Owner.GetQueue(), a.Owner.GetUser()}
	needsAll := p.needsFurtherExecutors(o)
	live := make(map[uint32]int64) // by profile
	p.visitLive(a.ID, func(e *fsm.Executor) bool {
		live[e.Profile]++
		return needsAll // otherwise, one live executor is enough to know
	})
	served = served || len(live) > 0
	if len(live) > 0 && !needsAll {
		return nil, served
	}
	settings := p.describe(a)
	missing := missingLaunches(a, settings, live)
	if len(missing) == 0 {
		return nil, served
	}
	for i := range missing {
		p.avoidExcludedAgents(a, &missing[i].launch)
	}
	j = &job{
		Claim: &Claim{Driver: driverOf(p.View, a), App: a.ID, Queue: a.Owner.GetQueue(), numLaunched: a.NextNumber},
		owner: o, arrival: arrival{a.RegisteredMs, a.Seq}, waitStartMs: p.nowMs,
		extra: missing, requesting: true, app: a, settings: settings,
	}
	if p.plansFurtherExecutors(o) {
		j.numOnAgent = make(map[string]int)
		p.visitLive(a.ID, func(e *fsm.Executor) bool {
			j.size = j.size.Plus(SizeOfExecutor(e))
			j.numOnAgent[e.AgentID]++
			return true
		})
	}
	if !served && !a.FineGrained {
		j.waitStartMs = p.logTime(a.TotalsClockMs, max(a.TotalsMs, a.RegisteredMs))
	}
	if len(live) == 0 {
		j.required = j.extra.pop()
	}
	return j, served
}

// hasHadExecutor reports whether the state has a record of any executor of an application. NextNumber does not prove
// that, because a restore skips numbers.
func (p *planning) hasHadExecutor(a *fsm.App) (found bool) {
	p.View.Executors(a.ID, func(*fsm.Executor) bool {
		found = true
		return false
	})
	return found
}

// missingLaunches returns what an application has asked for and does not have. live counts its executors by profile.
// Only a fine-grained driver knows how many tasks it has, so the result then has one task at most.
func missingLaunches(a *fsm.App, settings *App, live map[uint32]int64) (missing launchList) {
	switch {
	case settings == nil:
	case a.FineGrained && settings.HasTasks:
		task, _ := settings.Executor(nil)
		// The first task brings its Mesos executor. For a later one, that depends on the agent; see search.sizeOn.
		if len(a.AgentExecutors) > 0 {
			task = Need{Constraints: task.Constraints}
		}
		task.Size = task.Plus(settings.Task)
		task.OfferScope = settings.OfferScope
		missing = launchList{{launch{Need: task}, 1}}
	case !a.FineGrained && !settings.Refused:
		for _, t := range a.Totals {
			if n := t.Total - live[t.Profile]; n > 0 {
				executor, elastic := settings.Executor(t)
				executor.OfferScope = settings.OfferScope
				if settings.allows(executor.Size) {
					missing = append(missing, launchCount{launch{Need: executor, elastic: elastic}, n})
				}
			}
		}
	}
	return missing
}

// allows reports whether the application's own settings let its executors be this large in total. a may be nil.
func (a *App) allows(size room.Size) bool {
	return a == nil || ((a.MaxCores == 0 || size.Cores() <= float64(a.MaxCores)) && (a.MaxGPUs == 0 || size.GPUs <= a.MaxGPUs))
}

// previousClaim returns what the last plan knew about a job's wait. It returns nil if there was none, or if the
// application has launched something since, which has ended that wait, unless it had a deficit. An application inherits the
// claim of its driver.
func (p *planning) previousClaim(j *job) *Claim {
	c := cmp.Or(p.PreviousJobs[j.key()], p.PreviousJobs[j.Driver])
	if c == nil || (c.numLaunched != j.numLaunched && c.App != "" && !c.hasDeficit) {
		return nil
	}
	return c
}

// arrival says when a job was accepted. Drivers and applications are numbered separately, so seq only breaks ties.
type arrival struct {
	ms  int64
	seq uint64
}

func arrivalOf(d *fsm.Driver) arrival { return arrival{d.SubmittedMs, d.Seq} }

func (a arrival) compare(b arrival) int {
	return cmp.Or(cmp.Compare(a.ms, b.ms), cmp.Compare(a.seq, b.seq))
}
