package planner

import (
	"cmp"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
)

// asksWithin is how long room is kept for a launched driver that has not asked for an executor.
const asksWithin = 2 * time.Minute

// job is a driver or an application that waits for room.
type job struct {
	*Claim // as far as it has been made
	owner
	queued   *fsm.Driver // nil if it runs
	priority float64
	seq      uint64
	beganMs  int64 // when it began to wait, as far as the state shows

	start []launch // what it needs all at once in order to run; empty if it runs
	more  launches // the further executors that it wants
	asks  bool     // false while a launched driver has not asked for executors

	app      *fsm.App // nil until it asks for executors
	settings *App
	size     room.Size      // of the application's executors, with those that it claims
	onAgent  map[string]int // their number

	previous  []Room // those of its last claim that no launch has taken yet
	option           // all that it has claimed
	limits    []*limit
	hasClaim  bool
	firm, due bool // its guarantee is firm; it has waited long enough to preempt
	victims   []*holding
}

// launch is a driver, an executor or a task that a job lacks.
type launch struct {
	Need
	driver, elastic bool
	apart           bool // it must not take room that the drivers could use; see planning.apart
	unseen          bool // the agents that it can use are unknown
}

// launches is a list with repetitions.
type launches []repeated

type repeated struct {
	launch
	n int64
}

// next removes the first launch from the list, and returns it.
func (l *launches) next() []launch {
	first := &(*l)[0]
	first.n--
	if first.n == 0 {
		*l = (*l)[1:]
	}
	return []launch{first.launch}
}

// isPlain reports whether the job is a queued driver that gets no executors from the nodes.
func (j *job) isPlain() bool { return j.queued != nil && len(j.start) == 1 }

func (j *job) holdsNothing() bool {
	return j.queued != nil || j.Driver == "" && len(j.app.AgentExecutors) == 0
}

// queuedJob returns the job of a queued driver.
func (p *planning) queuedJob(w *fsm.Driver, n *DriverNeeds) *job {
	j := &job{owner: ownerOf(w), queued: w, priority: w.Priority, seq: w.Seq, beganMs: w.WaitingSince(), asks: w.Due() <= p.nowMs}
	j.Claim = &Claim{Driver: w.ID, Queue: j.queue}
	j.start = append(make([]launch, 0, 2), launch{Need: n.Driver, driver: true})
	j.start[0].OfferScope = p.Agents.DriverScope
	if n.Executor != nil {
		j.start = append(j.start, p.firstExecutor(n.Executor))
		j.start[1].apart = p.canRunApart(&j.start[1])
	}
	return j
}

// firstExecutor returns the launch of an executor whose framework does not exist yet. Without the master's list, only
// the room that the drivers are offered is known.
func (p *planning) firstExecutor(n *Need) launch {
	l := launch{Need: *n}
	listed := p.Now.Before(p.Agents.listedUntil)
	l.AcceptsGPUs = p.Agents.DriverScope.AcceptsGPUs || listed && l.GPUs > 0
	l.unseen = !listed && l.Role != "" && (p.Master == nil || p.Master.isExclusive(l.Role) || len(p.quotasOf("")) > 0)
	p.out.WantsAgents = p.out.WantsAgents || l.GPUs > 0 || l.Role != "" && (listed || l.unseen)
	return l
}

// isOversized reports whether the first executor of a driver of this size is larger than every agent, or than a
// Mesos quota.
func (p *planning) isOversized(driver room.Size, executor *launch) bool {
	if !executor.unseen && !p.Agents.Inventory().mayFit(&executor.Need) {
		return true
	}
	return slices.ContainsFunc(p.quotasOf(executor.Role), func(in *pool) bool {
		size := executor.Size
		if slices.Contains(p.quotasOf(""), in) {
			size = size.Plus(driver)
		}
		return !in.quota.leftover && !in.quota.limit.Contains(size)
	})
}

// runningJobs returns the running jobs that lack their first executor, and those of guaranteed queues that lack any.
// Those in cluster mode come first, because they were launched with room for it. The rest of the order is by age.
func (p *planning) runningJobs() (jobs []*job) {
	asked := make(map[string]bool) // by the driver's task
	waits := make(map[string]*job)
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
			p.sessions[a.ID] = j
		}
		if task != "" && (j != nil || served) {
			asked[task] = true
			if j != nil && len(j.start) > 0 {
				waits[task] = j
			}
		}
	}
	for _, d := range p.launchedDrivers().withExecutors {
		if j := p.launchedJob(d, asked[d.task], waits[d.task]); j != nil {
			jobs = append(jobs, j)
		}
	}
	for _, j := range jobs {
		if len(j.start) > 0 {
			p.lacking[j.Name()] = j
			j.start[0].apart = p.firm != nil && p.wasApart(j.Driver, j.App) && p.canRunApart(&j.start[0])
		}
		if before := p.before(j); before != nil && before.Stage != StageQueued {
			j.beganMs = min(j.beganMs, before.SinceMs)
			j.promise = before.promise
		}
	}
	slices.SortStableFunc(jobs, func(a, b *job) int {
		return cmp.Or(min(len(b.Driver), 1)-min(len(a.Driver), 1), cmp.Compare(a.beganMs, b.beganMs), cmp.Compare(a.seq, b.seq))
	})
	return jobs
}

// launchedJob counts a launched driver that gets its executors from the nodes. It returns its job if the driver has
// not asked for any yet. waits is the job of its application, if that lacks its first executor.
func (p *planning) launchedJob(d *launchedDriver, asked bool, waits *job) *job {
	executor := p.firstExecutor(d.executor)
	starts := !asked && !d.killing && p.since(d.sinceMs) < asksWithin
	if p.isOversized(d.Size, &executor) {
		p.oversized = p.oversized || starts || waits != nil
		return nil
	}
	limits := p.limitsOf(d.owner)
	both := usageOf(launch{Need: Need{Size: d.Size}, driver: true}, executor)
	if slices.ContainsFunc(limits, func(l *limit) bool { return l.isTooSmall(both) }) {
		return nil
	}
	p.countJob(limits)
	if waits != nil && waits.launches == 0 {
		waits.beganMs = d.sinceMs
		if p.since(d.sinceMs) < asksWithin {
			waits.promise.agent = d.promised
		}
	}
	if !starts {
		return nil
	}
	p.wakeAt(d.sinceMs + asksWithin.Milliseconds())
	claim := &Claim{Driver: d.job, Queue: d.queue, promise: promise{agent: d.promised}}
	return &job{Claim: claim, owner: d.owner, seq: d.seq, beganMs: d.sinceMs, start: []launch{executor}}
}

func (p *planning) countJob(limits []*limit) {
	p.jobs++
	for _, l := range limits {
		l.jobs++
	}
}

// appJob returns the job of an application, or nil if it needs no plan. served means that it has had what it asked for.
func (p *planning) appJob(a *fsm.App) (j *job, served bool) {
	served = a.Stopped || len(a.AgentExecutors) > 0 || !a.FineGrained && a.NextNumber > 0 && p.hasHadExecutor(a)
	if a.Stopped || a.Excluded("*", "*", p.nowMs) != nil {
		return nil, served
	}
	_, guaranteed := p.guarantees[a.Owner.GetQueue()]
	live := make(map[uint32]int64) // by profile
	var size room.Size
	var onAgent map[string]int
	p.live(a.ID, func(e *fsm.Executor) bool {
		live[e.Profile]++
		if guaranteed {
			if onAgent == nil {
				onAgent = make(map[string]int)
			}
			size = size.Plus(SizeOfExecutor(e))
			onAgent[e.AgentID]++
		}
		return guaranteed
	})
	served = served || len(live) > 0
	if len(live) > 0 && !guaranteed {
		return nil, served
	}
	settings := p.describe(a)
	more := lacking(a, settings, live)
	if len(more) == 0 {
		return nil, served
	}
	j = &job{
		Claim: &Claim{Driver: driverOf(p.View, a), App: a.ID, Queue: a.Owner.GetQueue(), launches: a.NextNumber},
		owner: owner{a.Owner.GetQueue(), a.Owner.GetUser()}, seq: a.Seq, beganMs: p.nowMs,
		more: more, asks: true, app: a, settings: settings, size: size, onAgent: onAgent,
	}
	if !served && !a.FineGrained {
		j.beganMs = p.logTime(a.TotalsClockMs, max(a.TotalsMs, a.RegisteredMs))
	}
	if len(live) == 0 {
		j.start = j.more.next()
	}
	return j, served
}

// hasHadExecutor tells numbers that were used from those that a restore has skipped.
func (p *planning) hasHadExecutor(a *fsm.App) (found bool) {
	p.View.Executors(a.ID, func(*fsm.Executor) bool {
		found = true
		return false
	})
	return found
}

// lacking returns what an application has asked for and does not have. Only a fine-grained driver knows how many
// tasks it has, so that is one.
func lacking(a *fsm.App, settings *App, live map[uint32]int64) (all launches) {
	switch {
	case settings == nil:
	case a.FineGrained && settings.HasTasks:
		task, _ := settings.Executor(nil)
		if len(a.AgentExecutors) > 0 {
			task = Need{Constraints: task.Constraints}
		}
		task.Size, task.OfferScope = task.Plus(settings.Task), settings.OfferScope
		all = launches{{launch{Need: task}, 1}}
	case !a.FineGrained && !settings.Refused:
		for _, t := range a.Totals {
			if n := t.Total - live[t.Profile]; n > 0 {
				executor, elastic := settings.Executor(t)
				executor.OfferScope = settings.OfferScope
				if settings.allows(executor.Size) {
					all = append(all, repeated{launch{Need: executor, elastic: elastic}, n})
				}
			}
		}
	}
	return all
}

// allows reports whether the application's own settings let its executors be this large in total.
func (a *App) allows(size room.Size) bool {
	return a == nil || (a.MaxCores == 0 || size.Cores() <= float64(a.MaxCores)) && (a.MaxGPUs == 0 || size.GPUs <= a.MaxGPUs)
}

// before returns what the last plan knew about a job's wait, or nil. An application inherits the claim of its driver.
func (p *planning) before(j *job) *Claim {
	c := cmp.Or(p.PreviousJobs[j.key()], p.PreviousJobs[j.Driver])
	if c == nil || c.launches != j.launches && c.App != "" {
		return nil
	}
	return c
}
