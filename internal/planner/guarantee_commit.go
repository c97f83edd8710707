package planner

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// This file reads and writes the committed claims of guarantees. readCommitted turns those in the state into the
// starting point of a plan, and buildCommand turns the plan's claims and victims into the command that replaces them.
//
// Invariant: a preemption is in the same log entry as the claim that it serves. So a new leader neither restarts the
// claim's delay, nor picks other victims for it.

const (
	// maxProblemsPerQueue bounds the committed claims that have no room, and only state a problem.
	maxProblemsPerQueue = 64
	// maxEntryBytes bounds the command to what one log entry takes by default. Claims beyond it are not committed.
	maxEntryBytes = 960 << 10
	// maxBytesWithRooms is the size of the command from which claims are committed without their rooms. The next plan
	// finds those again.
	maxBytesWithRooms = 256 << 10
)

// sizeOfRoom returns the size of a committed room.
func sizeOfRoom(r *fsmpb.Room) room.Size { return room.Of(r.Cores, float64(r.MemMib), float64(r.Gpus)) }

// roomToCommit returns a room in the form in which it is committed.
func roomToCommit(s room.Size, agent, role string) *fsmpb.Room {
	return &fsmpb.Room{
		AgentId: agent, Role: role, Cores: s.Cores(), MemMib: s.MemMiB, Gpus: s.GPUs,
	}
}

// decidesFor reports whether this planner decides for the job with this application ID, which is empty until the job
// has one. A program may run only drivers, or only applications.
func (p *planning) decidesFor(app string) bool {
	if app == "" {
		return p.Driver != nil
	}
	return p.App != nil
}

// readCommitted fills e.committed and e.rank from the state. The claims for which this plan cannot decide stay as they
// are, and get their room before any other job.
func (e *enforcement) readCommitted(running []*job) {
	runningByID := make(map[string]*job, len(running))
	for _, j := range running {
		runningByID[j.Driver], runningByID[j.key()] = j, j
	}
	for i, r := range e.View.Claims() {
		c := &Claim{
			Driver: r.DriverId, App: r.AppId, Queue: r.Queue, SinceMs: r.SinceMs, numLaunched: r.Launches,
			freeSinceMs: r.FreeMs, problem: problemOf(r), foreign: r.Others, lostMs: r.LostMs,
		}
		for _, stored := range r.Rooms {
			c.Rooms = append(c.Rooms, Room{sizeOfRoom(stored), stored.AgentId, e.RoleOf(stored.Role), stored.Driver})
		}
		e.swapRoomsIfMoved(c)
		if last := e.PreviousJobs[c.key()]; len(c.Rooms) == 0 && c.problem == "" && last != nil && last.Stage == StageGuaranteed {
			c.Rooms = last.Rooms // there were too many to commit
		}
		e.committed[[2]string{c.Driver, c.App}] = c
		if len(c.Rooms) > 0 {
			e.rank[c] = i
		}
		if a, found := e.View.App(c.App); found && !a.FineGrained && e.withGrant(a).NextNumber != c.numLaunched {
			c.Rooms = e.unusedRooms(c, a)
		}
		if j := runningByID[c.key()]; e.keepsCommitted(c, j) {
			e.unchanged = append(e.unchanged, r)
			e.restoreClaim(c, j)
		}
	}
}

// swapRoomsIfMoved swaps the agents of a claim's two rooms if its driver was launched on that of the executor, and the
// executor fits in the driver's room. The plan that did so may not have been committed.
func (e *enforcement) swapRoomsIfMoved(c *Claim) {
	d, found := e.View.Driver(c.Driver)
	if !found || !d.State.Active() || len(c.Rooms) != 2 || !c.Rooms[0].Driver {
		return
	}
	driver, executor := &c.Rooms[0], &c.Rooms[1]
	if executor.Agent == d.Current().AgentID && driver.Contains(executor.Size) {
		driver.Agent, executor.Agent = executor.Agent, driver.Agent
	}
}

// keepsCommitted reports whether a committed claim is left as it is, because the plan knows too little to decide it:
// the agents are unknown, another planner runs the job, or a new leader has yet to hear from it. j is the claim's job
// if that runs and is known to lack something, and otherwise nil.
func (e *enforcement) keepsCommitted(c *Claim, j *job) bool {
	if _, guaranteed := e.guarantees[c.Queue]; !guaranteed {
		return false
	}
	isNewLeader := e.Now.Sub(e.ConnectedSince) < reconnectTimeout
	if c.App == "" {
		d, found := e.View.Driver(c.Driver)
		if !found || d.State.Terminal() {
			return false
		}
		if isNewLeader && !d.State.Active() && d.Seq <= e.UnreconciledSeq {
			return true
		}
		return !e.AgentsKnown || (!e.decidesFor("") && (j == nil || j.App == ""))
	}
	a, found := e.View.App(c.App)
	if !found || a.Stopped {
		return false
	}
	if !e.AgentsKnown || !e.decidesFor(c.App) {
		return true
	}
	return isNewLeader && (e.App(a) == nil || (a.FineGrained && j == nil))
}

// restoreClaim claims the rooms of a committed claim that its job has not used since, without a search. It launches a
// queued driver whose rooms are free. j is as for keepsCommitted.
func (e *enforcement) restoreClaim(c *Claim, j *job) {
	rooms := c.Rooms
	a, hasApp := e.View.App(c.App)
	d, hasDriver := e.View.Driver(c.Driver)
	switch {
	case hasApp:
		j = cmp.Or(j, &job{Claim: new(*c), owner: owner{a.Owner.GetQueue(), a.Owner.GetUser()}})
	case hasDriver && d.State.Active(): // a launched driver keeps its own room only until it has started
		rooms = slices.DeleteFunc(slices.Clone(rooms), func(r Room) bool { return r.Driver && d.Current().StartedMs != 0 })
		if j == nil && e.Driver != nil {
			return // the driver has its executor
		}
	default:
		j = e.queuedUnderGuarantee(c.Driver, true /* hasClaim */)
	}
	if len(rooms) == 0 {
		return
	}
	if j == nil {
		j = &job{Claim: new(*c), owner: ownerOf(d)}
	}
	e.beginClaim(j, StageGuaranteed, nil)
	j.SinceMs = c.SinceMs
	if j.queued != nil {
		e.plannedDrivers[j.Driver] = true
	}
	e.claimRooms(j, rooms)
	if j.queued != nil && len(j.placements) == len(j.required) {
		e.launchOnClaim(j)
	}
}

// unusedRooms returns the rooms of a claim, less one for each executor that the application has launched since. That is
// a room on the executor's agent if there is one, and otherwise the last room.
func (e *enforcement) unusedRooms(c *Claim, a *fsm.App) []Room {
	rooms, numElsewhere := slices.Clone(c.Rooms), 0
	e.visitLive(a.ID, func(x *fsm.Executor) bool {
		if x.Number < c.numLaunched {
			return true
		}
		if i := slices.IndexFunc(rooms, func(r Room) bool { return r.Agent == x.AgentID }); i >= 0 {
			rooms = slices.Delete(rooms, i, i+1)
		} else {
			numElsewhere++
		}
		return true
	})
	return rooms[:max(len(rooms)-numElsewhere, 0)]
}

// claimRooms claims exactly these rooms for a job, whether or not they are free.
func (e *enforcement) claimRooms(j *job, rooms []Room) {
	o := new(option)
	for _, r := range rooms {
		l := &launch{Need: Need{Size: r.Size, OfferScope: OfferScope{Role: r.Role, AcceptsGPUs: true}}, driver: r.Driver}
		if r.Driver && j.queued != nil {
			l = &j.required[0]
		}
		o.placements = append(o.placements, e.placeOn(r.Agent, l))
	}
	if len(rooms) > 0 {
		e.addToClaim(j, o)
	}
}

// toCommit returns a job's claim in the form in which it is committed.
func (e *enforcement) toCommit(j *job, withRooms bool) *fsm.Claim {
	c := &fsm.Claim{
		Queue: j.queue, DriverId: j.Driver, AppId: j.App, SinceMs: j.SinceMs, Launches: j.numLaunched,
		FreeMs: j.freeSinceMs, Problem: string(j.problem), LostMs: j.lostMs,
	}
	agents := make(map[string]bool)
	for _, r := range j.Rooms {
		agents[r.Agent] = true
		if withRooms {
			stored := roomToCommit(r.Size, r.Agent, cmp.Or(r.Role, e.Role))
			stored.Driver = r.Driver
			c.Rooms = append(c.Rooms, stored)
		}
	}
	for _, r := range j.foreign { // only for the places in which it still claims room
		if j.lostMs != 0 || agents[r.AgentId] || (r.AgentId == "" && len(agents) > 0) {
			c.Others = append(c.Others, r)
		}
	}
	return c
}

// buildCommand sets Plan.Enforce, if the claims differ from the committed ones, or if any executor is to be preempted
// or killed.
func (e *enforcement) buildCommand() {
	out := &fsmpb.EnforceGuarantees{GraceMs: e.PreemptGrace.Milliseconds(), Claims: e.unchanged}
	out.Overdue = e.overdueVictims()
	problemsByQueue, commandBytes := make(map[string]int), proto.Size(out)
	for _, j := range e.entitled {
		c := e.toCommit(j, commandBytes < maxBytesWithRooms)
		if !j.hasClaim && len(c.Others) == 0 && c.FreeMs == 0 {
			problemsByQueue[c.Queue]++
			if c.Problem == "" || problemsByQueue[c.Queue] > maxProblemsPerQueue {
				continue
			}
		}
		preemption := &fsmpb.Preemption{Claim: uint32(len(out.Claims))}
		for _, h := range j.victims {
			preemption.Executors = append(preemption.Executors, refOf(h.executor))
		}
		commandBytes += proto.Size(c) + proto.Size(preemption) + 8 // 8 for the tags and lengths of the two
		if commandBytes > maxEntryBytes {
			break
		}
		out.Claims = append(out.Claims, c)
		if len(j.victims) > 0 {
			out.Preemptions = append(out.Preemptions, preemption)
		}
	}
	e.out.TimeDependent = e.out.TimeDependent || len(out.Claims)+len(e.View.Claims()) > 0
	mayReplaceClaims := e.AgentsKnown || len(e.guarantees) == 0
	if len(out.Overdue)+len(out.Preemptions) > 0 || (mayReplaceClaims && !sameClaims(out.Claims, e.View.Claims())) {
		e.out.Enforce = out
	}
}

// sameClaims reports whether two lists have the same claims. It ignores their order, on which two planners in one
// program need not agree.
func sameClaims(a, b []*fsm.Claim) bool {
	sorted := func(claims []*fsm.Claim) []*fsm.Claim {
		return slices.SortedFunc(slices.Values(claims), func(x, y *fsm.Claim) int {
			return cmp.Or(cmp.Compare(x.DriverId, y.DriverId), cmp.Compare(x.AppId, y.AppId))
		})
	}
	return slices.EqualFunc(sorted(a), sorted(b), func(x, y *fsm.Claim) bool { return proto.Equal(x, y) })
}

// refOf returns the reference by which a command names an executor.
func refOf(e *fsm.Executor) *fsmpb.ExecutorRef {
	return &fsmpb.ExecutorRef{AppId: e.AppID, Number: e.Number}
}
