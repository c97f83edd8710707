package planner

import (
	"iter"
	"slices"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// This file makes a series of plans cheaper, in two ways. It keeps what plans have derived from the records of drivers,
// so that only changed records are read again. And it sorts the queued drivers into classes of equal ones, so that a
// plan searches once for a class, and only counts the rest of a long queue.

// Cache keeps what plans have learned about the drivers. A plan is the same with or without it. The zero value is
// ready for use, and it is safe for concurrent use.
//
// Records of drivers are immutable, so a pointer that is still in the state stands for an unchanged driver.
type Cache struct {
	// queueMu guards the next five fields, and the classes and groups. It is held for a whole walk through the queue,
	// and is taken before activeMu.
	queueMu sync.Mutex
	queue   driverList[queuedDriver] // in launch order
	classes map[classKey]*driverClass
	owners  map[owner]*ownerRows
	groups  map[groupKey]*groupState
	walks   int // the number of the current walk, which tells what is left over from earlier ones

	activeMu sync.Mutex                  // guards the next two fields
	active   driverList[*launchedDriver] // by ID
	drivers  launchedDrivers             // the values of active
}

// stateVersion identifies a state.
type stateVersion struct{ index, nextChange uint64 }

// versionOf returns the version of the state that v shows.
func versionOf(v *fsm.View) stateVersion { return stateVersion{v.Index(), v.NextChange()} }

// driverList is a copy of a sorted list of drivers in the state, with a value that is derived from each.
type driverList[T any] struct {
	version       stateVersion // the version of the state that rows reflects
	rows, scratch []row[T]     // scratch is a buffer for update
}

// row is an element of a driverList.
type row[T any] struct {
	driver *fsm.Driver
	value  T
}

// update makes the list equal to the drivers that scan visits, which must be in the order of less, and reports whether
// it has changed. It merges the two lists, and calls derive only for the drivers that are new or have changed.
func (m *driverList[T]) update(
	v *fsm.View, scan iter.Seq[*fsm.Driver], less func(a, b *fsm.Driver) bool, derive func(*fsm.Driver) T,
) (changed bool) {
	if m.version == versionOf(v) {
		return false
	}
	// old[:prefixLen] is the unchanged prefix, which stays in place. tail collects the rows that follow it.
	old, tail := m.rows, m.scratch[:0]
	next, prefixLen := 0, 0 // next is the first old row that is not merged yet
	scan(func(d *fsm.Driver) bool {
		if next == prefixLen && len(tail) == 0 && next < len(old) && old[next].driver == d {
			next++
			prefixLen++
			return true
		}
		for next < len(old) && old[next].driver != d && !less(d, old[next].driver) {
			next++
		}
		if next < len(old) && old[next].driver == d {
			tail = append(tail, old[next])
			next++
		} else {
			tail = append(tail, row[T]{d, derive(d)})
		}
		return true
	})
	m.rows = slices.Replace(m.rows, prefixLen, len(m.rows), tail...)
	clear(tail)
	m.version = versionOf(v)
	m.scratch = tail
	return prefixLen < len(old) || len(tail) > 0
}

// launchedDriver has what a plan needs to know about a launched driver, so that it need not read the record.
type launchedDriver struct {
	holding
	executor       *Need  // the first executor; nil unless the driver gets its executors from the nodes
	task           string // the task ID of its current attempt
	nominatedAgent string // see fsm.Attempt.ExecutorAgentID
	arrival        arrival
	killing        bool
}

// launchedDrivers lists all launched drivers, and those of them that get their executors from the nodes. It is shared
// by plans, and so is never modified.
type launchedDrivers struct{ all, withExecutors []*launchedDriver }

// readDriver derives a launchedDriver from the record of an active driver.
func (s *Snapshot) readDriver(d *fsm.Driver) *launchedDriver {
	a := d.Current()
	ld := &launchedDriver{
		task: a.TaskID, nominatedAgent: a.ExecutorAgentID, arrival: arrivalOf(d), killing: d.State == fsm.DriverKilling,
	}
	ld.holding = holding{
		Size: SizeOfDriver(d), owner: ownerOf(d), job: d.ID, agent: a.AgentID, host: a.AgentHost,
	}
	ld.sinceMs = s.logTime(a.LaunchedClockMs, a.LaunchedMs)
	if s.Driver != nil {
		if n, err := s.Driver(d); err == nil {
			ld.GPUs, ld.executor = n.Driver.GPUs, n.Executor
		}
	}
	return ld
}

// launchedDrivers returns the launched drivers of the snapshot, from the cache if it has one.
func (s *Snapshot) launchedDrivers() launchedDrivers {
	c := s.Cache
	if c == nil {
		c = new(Cache)
	}
	c.activeMu.Lock()
	defer c.activeMu.Unlock()
	if l := &c.drivers; c.active.update(s.View, s.View.Active, func(a, b *fsm.Driver) bool { return a.ID < b.ID }, s.readDriver) {
		l.all = make([]*launchedDriver, 0, len(c.active.rows))
		l.withExecutors = make([]*launchedDriver, 0, len(l.withExecutors)+1)
		for _, r := range c.active.rows {
			l.all = append(l.all, r.value)
			if r.value.executor != nil {
				l.withExecutors = append(l.withExecutors, r.value)
			}
		}
	}
	return c.drivers
}

// queuedDriver is what a walk through the queue needs to know about a driver, without reading its record.
type queuedDriver struct {
	class    *driverClass // nil for a driver that is held
	sinceMs  int64        // see fsm.Driver.WaitingSince
	priority float64
}

// groupKey identifies a group of fsm.View.Groups.
type groupKey struct {
	owner
	cores, executorCores   float64
	memMiB, executorMemMiB int64
}

// groupState counts down to when a walk skips the rest of a group, like Cursor.LookAheadLeft. lookAheadLeft is valid
// only during the walk with the number walk.
type groupState struct {
	walk, lookAheadLeft int
	owner               *ownerRows
}

// ownerRows has the indexes in Cache.queue of one owner's drivers. Only plans with fair shares fill it in.
type ownerRows struct{ indexes []int32 }

// classKey identifies a driverClass.
type classKey struct {
	group                  *groupState
	driver, executor, role string // the EquivalenceKeys of both needs, and the executor's role
	failedLaunches         string // see failedLaunchesKey
	invalid                bool   // Snapshot.Driver returns an error
}

// driverClass is an equivalence class: the queued drivers of a group that have the same needs. They have the same
// outcome until something is launched or claimed, unless one has waited longer and so may claim more.
type driverClass struct {
	group *groupState
	needs *DriverNeeds // nil if they are invalid or have not been read

	// About the driver of the class that was scheduled last.
	walk, version int   // Cache.walks and planning.version at that time
	sinceMs       int64 // since when it has waited
	outcome       outcome
	action        WalkAction
}

// classify finds or creates the class of a queued driver. It must be called with queueMu held.
func (c *Cache) classify(s *Snapshot, d *fsm.Driver) queuedDriver {
	if d.Held() {
		return queuedDriver{}
	}
	g := groupKey{ownerOf(d), d.Cores, d.ExecutorCores, d.MemMiB, d.ExecutorMemMiB}
	if c.owners[g.owner] == nil {
		c.owners[g.owner] = new(ownerRows)
	}
	if c.groups[g] == nil {
		c.groups[g] = &groupState{owner: c.owners[g.owner]}
	}
	key := classKey{group: c.groups[g], failedLaunches: failedLaunchesKey(d)}
	needs, err := s.Driver(d)
	key.driver = needs.Driver.EquivalenceKey
	if needs.Executor != nil {
		key.executor, key.role = needs.Executor.EquivalenceKey, needs.Executor.Role
	}
	key.invalid = err != nil
	if c.classes[key] == nil {
		c.classes[key] = &driverClass{group: key.group}
		if err == nil {
			c.classes[key].needs = new(needs)
		}
	}
	return queuedDriver{c.classes[key], d.WaitingSince(), d.Priority}
}

// mostlyPaused reports whether at most one in 64 waiting drivers is in a queue that is not paused. It is then cheaper
// to read those few with Walk than to pass over all with walkClasses.
func mostlyPaused(v *fsm.View) bool {
	budget := v.Counts().Waiting / 64
	v.UnpausedGroups(func(_ *fsm.Driver, size int) bool {
		budget -= size
		return budget >= 0
	})
	return budget >= 0 && v.HasQuotas()
}

// walkClasses is like Walk with planning.visit, but only counts a driver whose outcome follows from that of an earlier
// one in its class. It avoids reading the records of such drivers.
func (p *planning) walkClasses() (skipped int) {
	p.Cache.queueMu.Lock()
	defer p.Cache.queueMu.Unlock()
	rows := p.beginWalk()
	for i := range rows {
		if p.visitRow(&rows[i]) {
			skipped++
		}
	}
	return skipped
}

// beginWalk brings the cache's queue up to date, and returns its rows. It must be called with queueMu held.
func (p *planning) beginWalk() []row[queuedDriver] {
	c := p.Cache
	c.walks++
	if c.classes == nil || len(c.classes) > 2*len(c.queue.rows)+64 { // most classes have no drivers left, so start over
		c.queue = driverList[queuedDriver]{}
		c.classes, c.groups = make(map[classKey]*driverClass), make(map[groupKey]*groupState)
		c.owners = make(map[owner]*ownerRows)
	}
	c.queue.update(p.View, p.View.Waiting, LaunchesBefore, func(d *fsm.Driver) queuedDriver { return c.classify(p.Snapshot, d) })
	return c.queue.rows
}

// visitRow is one step of a walk through the cache's queue. It reports whether a limit makes the walk skip the driver.
func (p *planning) visitRow(entry *row[queuedDriver]) (skipped bool) {
	d, class := entry.driver, entry.value.class
	walk, hasLimits := p.Cache.walks, p.View.HasQuotas()
	if class != nil && class.walk != walk {
		class.walk, class.outcome = walk, outcomeLaunched // an outcome that is never reused
		if class.group.walk != walk {
			class.group.walk, class.group.lookAheadLeft = walk, MaxLookAhead
			if hasLimits && p.isPaused(ownerOf(d).queue) {
				class.group.lookAheadLeft = 0
			}
		}
	}
	switch {
	case len(p.plannedDrivers) > 0 && p.plannedDrivers[d.ID]:
		return false
	case class == nil || class.group.lookAheadLeft == 0:
		return hasLimits
	case p.out.More: // the plan is full, and only the skipped drivers are still counted
		return false
	}
	// Offers only shrink during a plan. So without limits, a driver that fitted none stands for its class for good.
	outcomeIsCurrent := class.version == p.version || (class.outcome == outcomeNoRoom && !hasLimits)
	noOlder := class.sinceMs <= entry.value.sinceMs
	due := entry.value.sinceMs <= p.nowMs && (p.UnreconciledSeq == 0 || d.Seq > p.UnreconciledSeq) && !p.isHeldByPause(d)
	retryFirst := len(p.retries) > 0 && LaunchesBefore(p.retries[0], d)
	action := class.action
	if class.outcome != outcomeLaunched && outcomeIsCurrent && noOlder && due && !retryFirst && !p.atMaxLaunches() {
		p.countOutcome(class.outcome)
	} else {
		action = p.visit(d, class)
	}
	switch action {
	case WalkSkipGroup:
		class.group.lookAheadLeft = 0
	case WalkLookAhead:
		class.group.lookAheadLeft--
	}
	return false
}
