package planner

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// This file is the one place that reads who holds what. holdingsIn lists our work from the replicated state and the
// final grants. readHoldings enters that work in the ledgers of a plan, where a search can reclaim it.

// holdingKind says what kind of work holds room.
type holdingKind int

const (
	kindDriver       holdingKind = iota
	kindExecutor                 // a coarse-grained executor
	kindTask                     // a fine-grained task
	kindTaskExecutor             // the Mesos executor of fine-grained tasks
)

// owner is the queue and the user of a job, which are the accounts that it counts toward.
type owner struct{ queue, user string }

// ownerOf returns the owner of a driver. A driver that names no queue is in the default one.
func ownerOf(d *fsm.Driver) owner { return owner{cmp.Or(d.Queue, "default"), d.User} }

// holding is the room that one driver, executor or task occupies, or will occupy once its claim is met.
type holding struct {
	room.Size
	owner
	kind              holdingKind
	job               string        // the ID of the driver or, in client mode, of the application; see Claim.Name
	agent, host, role string        // role is as in OfferScope
	sinceMs           int64         // when it began, in log time
	executor          *fsm.Executor // nil for a driver, a Mesos executor, or what is only claimed
	terminating       bool          // it has been told to end, and is expected to
	granted           bool          // the state does not show it yet, so it cannot be a victim

	// These are set by a plan.
	ledgers        []*ledger // the quotas and the agent in which it holds room
	borrower       *borrower // nil unless it is an executor that could be preempted
	nonPreemptible bool      // it counts as work that is never preempted; see firm.go
	reclaimed      bool      // a search or a claim counts on its end

	onReservation bool // it may hold room that is reserved for its role; see Agent.reservesFor
}

// usage returns what a holding adds to its accounts.
func (h *holding) usage() fsm.Usage {
	return usageOf(launch{Need: Need{Size: h.Size}, driver: h.kind == kindDriver})
}

// SizeOfDriver returns what the state knows of the size of a driver, which excludes GPUs.
func SizeOfDriver(d *fsm.Driver) room.Size { return room.Of(d.Cores, float64(d.MemMiB), 0) }

// SizeOfExecutor returns the size of an executor or a fine-grained task.
func SizeOfExecutor(e *fsm.Executor) room.Size {
	return room.Of(float64(e.Cores)+e.CPUs, float64(e.MemMiB), float64(e.GPUs))
}

// SizeOfAgentExecutor returns the size of a Mesos executor without its fine-grained tasks. x may be nil.
func SizeOfAgentExecutor(x *fsm.AgentExecutor) room.Size {
	return room.Of(x.GetCpus(), float64(x.GetMemMib()), 0)
}

// logTime returns a time from the state in log time. That is clockMs, unless the record has only the time of day, which
// is then converted by its age.
func (s *Snapshot) logTime(clockMs, timeOfDayMs int64) int64 {
	return cmp.Or(clockMs, s.Now.UnixMilli()-max(s.WallTime.UnixMilli()-timeOfDayMs, 0))
}

// terminationTimeout is how long work may take to end when it is killed. After that, nobody counts on its room.
const terminationTimeout = 2 * time.Minute

// isOverdue reports whether work that was killed at this log time should have ended by now.
func (s *Snapshot) isOverdue(killedMs int64) bool {
	return s.Now.UnixMilli()-killedMs > terminationTimeout.Milliseconds()
}

// holdingsIn visits the holdings of a snapshot, drivers first. The holdings of an application follow each other, with
// its executors oldest first. Each holding is new, so the caller may keep and change it.
func holdingsIn(s *Snapshot) iter.Seq[*holding] {
	return func(yield func(*holding) bool) {
		drivers := s.launchedDrivers().all
		copies := make([]holding, len(drivers)) // the originals are shared with other plans
		for i, d := range drivers {
			copies[i] = d.holding
			if !yield(&copies[i]) {
				return
			}
		}
		more := true
		for a := range s.View.Apps {
			if a.Over() {
				continue
			}
			base, exempt := s.appHolding(a), s.exemptVictim(a)
			for _, x := range s.withGrant(a).AgentExecutors {
				h := base
				h.Size, h.kind = SizeOfAgentExecutor(x), kindTaskExecutor
				h.agent, h.host = x.AgentId, x.Host
				h.sinceMs = s.logTime(0, x.SinceMs)
				more = more && yield(&h)
			}
			s.visitLive(a.ID, func(e *fsm.Executor) bool {
				h := s.executorHolding(base, e)
				h.granted = e.Number >= a.NextNumber
				h.terminating = base.terminating || (e.State == fsm.ExecutorDraining && !a.Stopped)
				if e.PreemptedBy != "" {
					h.terminating = e != exempt && !s.isOverdue(e.KillClockMs)
				}
				more = more && yield(h)
				return more
			})
		}
	}
}

// appHolding returns a holding with only the fields that all holdings of an application have in common.
func (s *Snapshot) appHolding(a *fsm.App) holding {
	h := holding{owner: owner{a.Owner.GetQueue(), a.Owner.GetUser()}, job: cmp.Or(driverOf(s.View, a), a.ID)}
	h.terminating = a.Stopped && !s.isOverdue(s.logTime(0, a.StoppedMs))
	if app := s.describe(a); app != nil {
		h.role = app.Role
	}
	return h
}

// executorHolding returns the holding of an executor or a fine-grained task. h is the appHolding of its application.
func (s *Snapshot) executorHolding(h holding, e *fsm.Executor) *holding {
	h.Size, h.executor = SizeOfExecutor(e), e
	h.agent, h.host = e.AgentID, e.Host
	h.kind, h.sinceMs = kindExecutor, s.logTime(e.RunningClockMs, e.LaunchedMs)
	if e.CPUs > 0 { // coarse-grained executors have Cores instead
		h.kind = kindTask
	}
	return &h
}

// launchIn returns the holding that a change has launched, or false if the change is no launch.
func (s *Snapshot) launchIn(c *fsm.Change) (*holding, bool) {
	if d := c.Driver; d != nil && d.State.Active() && !fsm.DriverState(c.From).Active() {
		return &s.readDriver(d).holding, true
	}
	if a, found := s.View.App(c.ID); found && c.Executor != nil && c.Event == fsm.EventLaunch {
		return s.executorHolding(s.appHolding(a), c.Executor), true
	}
	return nil, false
}

// heldBy adds up the holdings of a snapshot by a key.
func heldBy[K comparable](s *Snapshot, key func(*holding) K) map[K]room.Size {
	sum := make(map[K]room.Size)
	for h := range holdingsIn(s) {
		sum[key(h)] = sum[key(h)].Plus(h.Size)
	}
	return sum
}

// borrower is an application from which executors may be preempted. held and the counts leave out the executors that
// are reclaimed or only granted; see tally.
type borrower struct {
	seq              int        // the order in which borrowers were found, to break ties
	held             room.Size  // by its preemptible executors
	executors        []*holding // oldest first
	newestMs         int64      // when its latest executor was launched
	running, staying int        // numbers of executors; staying leaves out those that have been told of maintenance
}

// isLastExecutor reports whether an executor is its application's last one, or the last one that is staying. h.borrower
// must not be nil.
func (h *holding) isLastExecutor() bool {
	return h.borrower.running <= 1 || (h.executor.Staying() && h.borrower.staying <= 1)
}

// readHoldings brings the plan's holdings up to date. It must be called before they are used, and is cheap to repeat.
// The first call reads all running work, which a plan that finds free room for everybody never needs. Each call then
// adds what the plan has placed for running jobs since, so that later jobs can wait for its end.
func (p *planning) readHoldings() {
	if p.heldByQueue == nil {
		p.heldByQueue = make(map[string]room.Size)
		p.holdings = make([]*holding, 0, p.View.Counts().Active)
		for h := range holdingsIn(p.Snapshot) {
			p.addHolding(h)
		}
		// An application's last executor is never preempted. Its smallest one stands for that.
		for _, b := range p.borrowers {
			slices.MinFunc(b.executors, func(x, y *holding) int { return x.Compare(y.Size) }).nonPreemptible = true
		}
	}
	for _, j := range p.newlyPlaced {
		for i := range j.placements {
			pl := &j.placements[i]
			h := &holding{
				Size: pl.Size, owner: j.owner, kind: kindExecutor, job: j.Name(), role: pl.Role, ledgers: pl.ledgers,
				nonPreemptible: true,
			}
			if pl.driver {
				h.kind = kindDriver
			}
			h.sinceMs = j.SinceMs
			h.onReservation = pl.agent != nil && pl.agent.agent.reservesFor(h.role)
			p.indexHolding(h)
		}
	}
	p.newlyPlaced = nil
}

// addHolding enters running work in the ledgers of its quotas and its agent. Work that is terminating only counts as
// releasing. Other work is also indexed, so that a search can reclaim it.
func (p *planning) addHolding(h *holding) {
	for _, q := range p.quotas {
		if q.quota.leftover || roleCovers(q.quota.role, cmp.Or(h.role, p.Role)) {
			h.ledgers = append(h.ledgers, q)
		}
	}
	if agentLedger := p.ledgerOf(h.agent); agentLedger != nil {
		h.onReservation = agentLedger.agent.reservesFor(h.role)
		if h.ledgers == nil {
			h.ledgers = agentLedger.self[:]
		} else {
			h.ledgers = append(h.ledgers, agentLedger)
		}
	}
	for _, led := range h.ledgers {
		led.ours = led.ours.Plus(h.Size)
		if h.terminating {
			led.releasing = led.releasing.Plus(h.Size)
			p.reindex(led)
		}
	}
	if h.terminating {
		for _, account := range []fsm.Account{{User: h.user}, {Queue: h.queue}} {
			if l := p.limitOf(account); l != nil {
				l.releasing = l.releasing.Plus(h.usage())
			}
		}
		return
	}
	p.anyTasks = p.anyTasks || h.kind == kindTask
	h.nonPreemptible = h.kind == kindDriver || h.kind == kindTaskExecutor
	if h.kind == kindExecutor && h.executor.Preemptible() {
		// holdingsIn visits one application after the other, so this one's borrower is the last, if it has any.
		if n := len(p.borrowers); n == 0 || p.borrowers[n-1].executors[0].executor.AppID != h.executor.AppID {
			p.borrowers = append(p.borrowers, &borrower{seq: n})
		}
		h.borrower = p.borrowers[len(p.borrowers)-1]
		h.borrower.executors = append(h.borrower.executors, h)
		h.borrower.newestMs = h.executor.LaunchedMs
	}
	p.indexHolding(h)
	p.tally(h, 1)
}

// indexHolding adds a holding to the lists of the plan and of its ledgers.
func (p *planning) indexHolding(h *holding) {
	p.holdings = append(p.holdings, h)
	for _, led := range h.ledgers {
		if led.holdings == nil {
			led.holdings = led.holdingsBuf[:0]
		}
		led.holdings = append(led.holdings, h)
	}
}

// tally adds a holding to what its queue and its application hold if sign is 1, and removes it if sign is -1. These
// totals decide which work is borrowed, and which executor is the last.
func (p *planning) tally(h *holding, sign int64) {
	if h.kind != kindDriver && h.kind != kindTaskExecutor && (h.executor == nil || h.executor.PreemptedBy != "") {
		return // the executor is only claimed, or was preempted and may end at any time
	}
	if len(p.guarantees) > 0 {
		p.heldByQueue[h.queue] = p.heldByQueue[h.queue].Plus(h.Times(sign))
	}
	if b := h.borrower; b != nil && !h.granted {
		b.held = b.held.Plus(h.Times(sign))
		b.running += int(sign)
		if h.executor.Staying() {
			b.staying += int(sign)
		}
	}
}

// reclaim makes the plan count on the end of holdings, which must not be reclaimed yet.
func (p *planning) reclaim(holdings ...*holding) { p.setReclaimed(holdings, 1) }

// unreclaim undoes reclaim.
func (p *planning) unreclaim(holdings ...*holding) { p.setReclaimed(holdings, -1) }

// setReclaimed is reclaim if sign is 1, and unreclaim if sign is -1.
func (p *planning) setReclaimed(holdings []*holding, sign int64) {
	for _, h := range holdings {
		h.reclaimed = sign > 0
		p.tally(h, -sign)
		for _, led := range h.ledgers {
			led.releasing = led.releasing.Plus(h.Times(sign))
		}
	}
}
