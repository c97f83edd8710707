package planner

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
)

// kind says what holds room.
type kind int

const (
	aDriver       kind = iota
	anExecutor         // coarse-grained
	aTask              // fine-grained
	aTaskExecutor      // the Mesos executor of fine-grained tasks
)

// owner is the queue and the user of a job.
type owner struct{ queue, user string }

func ownerOf(w *fsm.Driver) owner { return owner{cmp.Or(w.Queue, "default"), w.User} }

// holding is work that holds room, or will once its claim is met.
type holding struct {
	room.Size
	owner
	kind              kind
	job               string // the driver or, in client mode, the application
	agent, host, role string
	sinceMs           int64 // in log time
	executor          *fsm.Executor
	leaving           bool // it has been told to end
	granted           bool // the state does not show it yet, so it cannot be a victim

	// Set by a plan.
	pools    []*pool
	borrower *borrower // nil unless it is an executor that could be preempted
	fixed    bool      // it is never preempted
	taken    bool      // a claim counts on its end

	onReservation bool // it may hold room that is reserved for its role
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

// logTime returns a time from the state in log time. Older records have only the time of day.
func (s *Snapshot) logTime(clockMs, timeOfDayMs int64) int64 {
	return cmp.Or(clockMs, s.Now.UnixMilli()-max(s.WallTime.UnixMilli()-timeOfDayMs, 0))
}

// endsWithin is how long work may take to end when it is killed. After that, nobody counts on its room.
const endsWithin = 2 * time.Minute

func (s *Snapshot) isOverdue(killedMs int64) bool {
	return s.Now.UnixMilli()-killedMs > endsWithin.Milliseconds()
}

// holdingsIn visits who holds what. The holdings of an application follow each other, oldest first.
func holdingsIn(s *Snapshot) iter.Seq[*holding] {
	return func(yield func(*holding) bool) {
		drivers := s.launchedDrivers().all
		copies := make([]holding, len(drivers))
		for i, d := range drivers {
			if copies[i] = d.holding; !yield(&copies[i]) {
				return
			}
		}
		more := true
		for a := range s.View.Apps {
			if a.Over() {
				continue
			}
			base, spared := s.ofApp(a), s.spared(a)
			for _, x := range s.withGrant(a).AgentExecutors {
				h := base
				h.Size, h.kind = SizeOfAgentExecutor(x), aTaskExecutor
				h.agent, h.host = x.AgentId, x.Host
				h.sinceMs = s.logTime(0, x.SinceMs)
				more = more && yield(&h)
			}
			s.live(a.ID, func(e *fsm.Executor) bool {
				h := s.ofExecutor(base, e)
				h.granted = e.Number >= a.NextNumber
				h.leaving = base.leaving || e.State == fsm.ExecutorDraining && !a.Stopped
				if e.PreemptedBy != "" {
					h.leaving = e != spared && !s.isOverdue(e.KillClockMs)
				}
				more = more && yield(h)
				return more
			})
		}
	}
}

// ofApp returns what all holdings of an application have in common.
func (s *Snapshot) ofApp(a *fsm.App) holding {
	h := holding{owner: owner{a.Owner.GetQueue(), a.Owner.GetUser()}, job: cmp.Or(driverOf(s.View, a), a.ID)}
	h.leaving = a.Stopped && !s.isOverdue(s.logTime(0, a.StoppedMs))
	if app := s.describe(a); app != nil {
		h.role = app.Role
	}
	return h
}

func (s *Snapshot) ofExecutor(h holding, e *fsm.Executor) *holding {
	h.Size, h.executor = SizeOfExecutor(e), e
	h.agent, h.host = e.AgentID, e.Host
	h.kind, h.sinceMs = anExecutor, s.logTime(e.RunningClockMs, e.LaunchedMs)
	if e.CPUs > 0 {
		h.kind = aTask
	}
	return &h
}

// launchIn returns the holding that a change has launched.
func (s *Snapshot) launchIn(c *fsm.Change) (*holding, bool) {
	if d := c.Driver; d != nil && d.State.Active() && !fsm.DriverState(c.From).Active() {
		return &s.readDriver(d).holding, true
	}
	if a, found := s.View.App(c.ID); found && c.Executor != nil && c.Event == fsm.EventLaunch {
		return s.ofExecutor(s.ofApp(a), c.Executor), true
	}
	return nil, false
}

// heldBy adds up the holdings by a key.
func heldBy(s *Snapshot, key func(*holding) string) map[string]room.Size {
	sum := make(map[string]room.Size)
	for h := range holdingsIn(s) {
		sum[key(h)] = sum[key(h)].Plus(h.Size)
	}
	return sum
}

// borrower is an application from which executors may be taken.
type borrower struct {
	seq              int
	held             room.Size
	executors        []*holding // oldest first
	newest           int64      // when its latest executor was launched
	running, staying int        // staying leaves out those that have been told of maintenance
}

// isLast reports whether an executor is its application's last one, or the last one that is staying.
func (h *holding) isLast() bool {
	return h.borrower.running <= 1 || h.executor.Staying() && h.borrower.staying <= 1
}

// readHoldings adds the holdings to the plan when they are first needed, and then those that it has planned since.
func (p *planning) readHoldings() {
	if p.byQueue == nil {
		p.byQueue, p.holdings = make(map[string]room.Size), make([]*holding, 0, p.View.Counts().Active)
		for h := range holdingsIn(p.Snapshot) {
			p.hold(h)
		}
		for _, b := range p.borrowers {
			slices.MinFunc(b.executors, func(x, y *holding) int { return x.Compare(y.Size) }).fixed = true
		}
	}
	for _, j := range p.unlisted {
		for i := range j.spots {
			s := &j.spots[i]
			h := &holding{Size: s.Size, owner: j.owner, kind: anExecutor, job: j.Name(), role: s.Role, pools: s.pools, fixed: true}
			if s.driver {
				h.kind = aDriver
			}
			h.sinceMs = j.SinceMs
			h.onReservation = s.agent != nil && s.agent.agent.reservesFor(h.role)
			p.list(h)
		}
	}
	p.unlisted = nil
}

func (p *planning) hold(h *holding) {
	for _, q := range p.quotas {
		if q.quota.leftover || covers(q.quota.role, cmp.Or(h.role, p.Role)) {
			h.pools = append(h.pools, q)
		}
	}
	if a := p.agentByID(h.agent); a != nil {
		h.onReservation = a.agent.reservesFor(h.role)
		if h.pools == nil {
			h.pools = a.alone[:]
		} else {
			h.pools = append(h.pools, a)
		}
	}
	for _, in := range h.pools {
		in.ours = in.ours.Plus(h.Size)
		if h.leaving {
			in.gone = in.gone.Plus(h.Size)
			p.reindex(in)
		}
	}
	if h.leaving {
		return
	}
	p.anyTasks = p.anyTasks || h.kind == aTask
	h.fixed = h.kind == aDriver || h.kind == aTaskExecutor
	if h.kind == anExecutor && h.executor.Preemptible() {
		if n := len(p.borrowers); n == 0 || p.borrowers[n-1].executors[0].executor.AppID != h.executor.AppID {
			p.borrowers = append(p.borrowers, &borrower{seq: n})
		}
		h.borrower = p.borrowers[len(p.borrowers)-1]
		h.borrower.executors, h.borrower.newest = append(h.borrower.executors, h), h.executor.LaunchedMs
	}
	p.list(h)
	p.tally(h, 1)
}

// list makes a holding known to the places that it is in.
func (p *planning) list(h *holding) {
	p.holdings = append(p.holdings, h)
	for _, in := range h.pools {
		if in.holdings == nil {
			in.holdings = in.few[:0]
		}
		in.holdings = append(in.holdings, h)
	}
}

// tally adds a holding to what its queue and its application hold, or removes it if sign is -1.
func (p *planning) tally(h *holding, sign int64) {
	if h.kind != aDriver && h.kind != aTaskExecutor && (h.executor == nil || h.executor.PreemptedBy != "") {
		return // it is only claimed, or may end at any time
	}
	if len(p.guarantees) > 0 {
		p.byQueue[h.queue] = p.byQueue[h.queue].Plus(h.Times(sign))
	}
	if b := h.borrower; b != nil && !h.granted {
		b.held = b.held.Plus(h.Times(sign))
		b.running += int(sign)
		if h.executor.Staying() {
			b.staying += int(sign)
		}
	}
}

// take assumes that holdings end, and giveBack undoes that.
func (p *planning) take(all ...*holding)     { p.assumeEnd(all, 1) }
func (p *planning) giveBack(all ...*holding) { p.assumeEnd(all, -1) }

func (p *planning) assumeEnd(all []*holding, sign int64) {
	for _, h := range all {
		h.taken = sign > 0
		p.tally(h, -sign)
		for _, in := range h.pools {
			in.gone = in.gone.Plus(h.Times(sign))
		}
	}
}
