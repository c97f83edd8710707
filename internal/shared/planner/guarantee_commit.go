package planner

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
)

const (
	// explainedPerQueue bounds the committed claims that only state a problem.
	explainedPerQueue = 64
	// entryBytes bounds the committed claims and preemptions to what one log entry takes by default. Beyond roomBytes,
	// jobs are committed without their rooms, which the next plan finds again.
	entryBytes = 960 << 10
	roomBytes  = 256 << 10
)

func sizeOfRoom(r *fsmpb.Room) room.Size { return room.Of(r.Cores, float64(r.MemMib), float64(r.Gpus)) }

func roomToCommit(s room.Size, agent, role string) *fsmpb.Room {
	return &fsmpb.Room{AgentId: agent, Role: role, Cores: s.Cores(), MemMib: s.MemMiB, Gpus: s.GPUs}
}

// runs reports whether this planner decides for the job with this application, which is empty until it has one.
func (p *planning) runs(app string) bool {
	if app == "" {
		return p.Driver != nil
	}
	return p.App != nil
}

// readCommitted reads the committed claims. Those for which the plan cannot decide stay as they are.
func (e *enforcement) readCommitted(running []*job) {
	waiting := make(map[string]*job, len(running))
	for _, j := range running {
		waiting[j.Driver], waiting[j.key()] = j, j
	}
	for i, r := range e.View.Claims() {
		c := &Claim{
			Driver: r.DriverId, App: r.AppId, Queue: r.Queue, SinceMs: r.SinceMs, launches: r.Launches,
			freeMs: r.FreeMs, problem: r.Problem, others: r.Others, lostMs: r.LostMs,
		}
		for _, at := range r.Rooms {
			c.Rooms = append(c.Rooms, Room{sizeOfRoom(at), at.AgentId, e.RoleOf(at.Role), at.Driver})
		}
		e.followDriver(c)
		if last := e.PreviousJobs[c.key()]; len(c.Rooms) == 0 && c.problem == "" && last != nil && last.Stage == StageGuaranteed {
			c.Rooms = last.Rooms // there were too many to commit
		}
		if e.committed[[2]string{c.Driver, c.App}] = c; len(c.Rooms) > 0 {
			e.rank[c] = i
		}
		if a, found := e.View.App(c.App); found && !a.FineGrained && e.withGrant(a).NextNumber != c.launches {
			c.Rooms = e.unusedRooms(c, a)
		}
		if j := waiting[c.key()]; e.stays(c, j) {
			e.kept = append(e.kept, r)
			e.keepAsItIs(c, j)
		}
	}
}

// followDriver swaps the agents of a claim's two rooms if its driver was launched on that of the executor, and the
// executor fits in the driver's room. The plan that did so may not have been committed.
func (e *enforcement) followDriver(c *Claim) {
	w, found := e.View.Driver(c.Driver)
	if !found || !w.State.Active() || len(c.Rooms) != 2 || !c.Rooms[0].Driver {
		return
	}
	driver, executor := &c.Rooms[0], &c.Rooms[1]
	if executor.Agent == w.Current().AgentID && driver.Contains(executor.Size) {
		driver.Agent, executor.Agent = executor.Agent, driver.Agent
	}
}

// stays reports whether a committed claim is left as it is. j is its job if that runs and is known to lack something.
func (e *enforcement) stays(c *Claim, j *job) bool {
	if _, guaranteed := e.guarantees[c.Queue]; !guaranteed {
		return false
	}
	isNewLeader := e.Now.Sub(e.ConnectedSince) < reconnectsWithin
	if c.App == "" {
		w, found := e.View.Driver(c.Driver)
		if !found || w.State.Terminal() {
			return false
		}
		if isNewLeader && !w.State.Active() && w.Seq <= e.UnreconciledSeq {
			return true
		}
		return !e.AgentsKnown || !e.runs("") && (j == nil || j.App == "")
	}
	a, found := e.View.App(c.App)
	if !found || a.Stopped {
		return false
	}
	if !e.AgentsKnown || !e.runs(c.App) {
		return true
	}
	return isNewLeader && (e.App(a) == nil || a.FineGrained && j == nil)
}

// keepAsItIs claims the rooms of a committed claim that its job has not used since. j is as for stays.
func (e *enforcement) keepAsItIs(c *Claim, j *job) {
	rooms := c.Rooms
	a, hasApp := e.View.App(c.App)
	w, hasDriver := e.View.Driver(c.Driver)
	switch {
	case hasApp:
		j = cmp.Or(j, &job{Claim: new(*c), owner: owner{a.Owner.GetQueue(), a.Owner.GetUser()}})
	case hasDriver && w.State.Active():
		rooms = slices.DeleteFunc(slices.Clone(rooms), func(r Room) bool { return r.Driver && w.Current().StartedMs != 0 })
		if j == nil && e.Driver != nil {
			return // it has its executor
		}
	default:
		j = e.queuedUnderGuarantee(c.Driver, true)
	}
	if len(rooms) == 0 {
		return
	}
	if j == nil {
		j = &job{Claim: new(*c), owner: ownerOf(w)}
	}
	e.begin(j, StageGuaranteed, nil)
	j.SinceMs = c.SinceMs
	if j.queued != nil {
		e.planned[j.Driver] = true
	}
	e.keep(j, rooms)
	if j.queued != nil && len(j.spots) == len(j.start) {
		e.launchOnClaim(j)
	}
}

// unusedRooms returns the rooms of a claim, less one for each executor that the application has launched since.
func (e *enforcement) unusedRooms(c *Claim, a *fsm.App) []Room {
	rooms, elsewhere := slices.Clone(c.Rooms), 0
	e.live(a.ID, func(x *fsm.Executor) bool {
		if x.Number < c.launches {
			return true
		}
		if i := slices.IndexFunc(rooms, func(r Room) bool { return r.Agent == x.AgentID }); i >= 0 {
			rooms = slices.Delete(rooms, i, i+1)
		} else {
			elsewhere++
		}
		return true
	})
	return rooms[:max(len(rooms)-elsewhere, 0)]
}

// keep claims rooms without a search.
func (e *enforcement) keep(j *job, rooms []Room) {
	o := new(option)
	for _, r := range rooms {
		l := &launch{Need: Need{Size: r.Size, OfferScope: OfferScope{r.Role, true}}, driver: r.Driver}
		if r.Driver && j.queued != nil {
			l = &j.start[0]
		}
		o.spots = append(o.spots, e.spotOn(r.Agent, l))
	}
	if len(rooms) > 0 {
		e.adopt(j, o)
	}
}

// Claims don't bind other frameworks, and Mesos may offer freed room to them first. To preempt again would only
// hand them more. So a claim records what they held at the time, and preemption stops while they hold more.

// preempt makes victims of the holdings of an option.
func (j *job) preempt(o *option) {
	j.victims = append(j.victims, o.taken...)
	for i := range o.spots {
		for _, in := range o.spots[i].pools {
			r := in.othersToCommit()
			if !slices.ContainsFunc(j.others, func(old *fsmpb.Room) bool { return old.AgentId == r.AgentId && old.Role == r.Role }) {
				j.others = append(j.others, r)
			}
		}
	}
}

func (in *pool) othersToCommit() *fsmpb.Room {
	switch {
	case in.agent != nil:
		return roomToCommit(in.others(), in.agent.ID, "")
	case in.quota.leftover:
		return roomToCommit(in.others(), "", "*")
	}
	return roomToCommit(in.others(), "", in.quota.role)
}

// othersGrew reports whether other frameworks have launched anything where executors were preempted for a job.
func (e *enforcement) othersGrew(j *job) bool {
	e.readHoldings()
	return slices.ContainsFunc(j.others, func(r *fsmpb.Room) bool {
		grew := func(in *pool) bool {
			return in != nil && in.othersToCommit().Role == r.Role && !sizeOfRoom(r).Contains(in.others())
		}
		return grew(e.agentByID(r.AgentId)) || r.AgentId == "" && slices.ContainsFunc(e.quotas, grew)
	})
}

// toCommit returns the record of a job's claim.
func (e *enforcement) toCommit(j *job, withRooms bool) *fsm.Claim {
	c := &fsm.Claim{
		Queue: j.queue, DriverId: j.Driver, AppId: j.App, SinceMs: j.SinceMs, Launches: j.launches,
		FreeMs: j.freeMs, Problem: j.problem, LostMs: j.lostMs,
	}
	agents := make(map[string]bool)
	for _, r := range j.Rooms {
		if agents[r.Agent] = true; withRooms {
			at := roomToCommit(r.Size, r.Agent, cmp.Or(r.Role, e.Role))
			at.Driver = r.Driver
			c.Rooms = append(c.Rooms, at)
		}
	}
	for _, r := range j.others { // only for the places in which it still claims room
		if j.lostMs != 0 || agents[r.AgentId] || r.AgentId == "" && len(agents) > 0 {
			c.Others = append(c.Others, r)
		}
	}
	return c
}

// record sets Plan.Enforce.
func (e *enforcement) record() {
	out := &fsmpb.EnforceGuarantees{GraceMs: e.PreemptGrace.Milliseconds(), Claims: e.kept}
	out.Overdue = e.overdue()
	explained, bytes := make(map[string]int), proto.Size(out)
	for _, j := range e.entitled {
		c := e.toCommit(j, bytes < roomBytes)
		if !j.hasClaim && len(c.Others) == 0 && c.FreeMs == 0 {
			explained[c.Queue]++
			if c.Problem == "" || explained[c.Queue] > explainedPerQueue {
				continue
			}
		}
		preemption := &fsmpb.Preemption{Claim: uint32(len(out.Claims))}
		for _, h := range j.victims {
			preemption.Executors = append(preemption.Executors, refOf(h.executor))
		}
		bytes += proto.Size(c) + proto.Size(preemption) + 8
		if bytes > entryBytes {
			break
		}
		if out.Claims = append(out.Claims, c); len(j.victims) > 0 {
			out.Preemptions = append(out.Preemptions, preemption)
		}
	}
	e.out.TimeDependent = e.out.TimeDependent || len(out.Claims)+len(e.View.Claims()) > 0
	if len(out.Overdue)+len(out.Preemptions) > 0 || (e.AgentsKnown || len(e.guarantees) == 0) && !sameClaims(out.Claims, e.View.Claims()) {
		e.out.Enforce = out
	}
}

// sameClaims ignores the order, on which two planners in one program need not agree.
func sameClaims(a, b []*fsm.Claim) bool {
	sorted := func(claims []*fsm.Claim) []*fsm.Claim {
		return slices.SortedFunc(slices.Values(claims), func(x, y *fsm.Claim) int {
			return cmp.Or(cmp.Compare(x.DriverId, y.DriverId), cmp.Compare(x.AppId, y.AppId))
		})
	}
	return slices.EqualFunc(sorted(a), sorted(b), func(x, y *fsm.Claim) bool { return proto.Equal(x, y) })
}

func refOf(e *fsm.Executor) *fsmpb.ExecutorRef {
	return &fsmpb.ExecutorRef{AppId: e.AppID, Number: e.Number}
}

// overdue returns the preempted executors whose grace period is over. The plan is pending while others still have time.
func (p *planning) overdue() (due []*fsmpb.ExecutorRef) {
	if p.App == nil {
		return nil
	}
	for a := range p.View.Apps {
		spared := p.spared(a)
		p.View.Live(a.ID, func(e *fsm.Executor) bool {
			if e.PreemptedBy != "" && e.State != fsm.ExecutorDraining {
				if p.out.TimeDependent = true; e.KillClockMs <= p.nowMs && e != spared {
					due = append(due, refOf(e))
				}
			}
			return !a.FineGrained
		})
	}
	return due
}

// spared returns the preempted executor that outlives its deadline because its application has lost all others,
// or nil. Its notice stands, because Spark cannot undo a decommissioning.
func (s *Snapshot) spared(a *fsm.App) (last *fsm.Executor) {
	s.View.Live(a.ID, func(e *fsm.Executor) bool {
		switch {
		case e.Preemptible():
			last = nil
			return false
		case e.PreemptedBy != "" && e.State != fsm.ExecutorDraining && (last == nil || e.KillClockMs > last.KillClockMs):
			last = e
		}
		return true
	})
	if last == nil || last.KillClockMs > s.Now.UnixMilli() {
		return nil
	}
	return last
}
