package planner

import (
	"slices"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// Cache keeps what plans have learned about the drivers, so that the next one only reads those that have
// changed. It never changes a plan. The zero value is ready for use, and it is safe for concurrent use.
//
// Records of drivers are immutable, so a pointer that is still in the state stands for the same driver.
type Cache struct {
	queueMu sync.Mutex
	queue   mirror[queued]
	classes map[classKey]*class
	groups  map[groupKey]*group
	walks   int

	activeMu sync.Mutex
	active   mirror[*launchedDriver]
	drivers  launchedDrivers
}

// version identifies a state.
type version struct{ index, nextChange uint64 }

func versionOf(v *fsm.View) version { return version{v.Index(), v.NextChange()} }

// mirror is a sorted list of drivers from the state, each with a value.
type mirror[T any] struct {
	at          version
	rows, spare []row[T]
}

type row[T any] struct {
	driver *fsm.Driver
	value  T
}

// update makes the list equal to what scan visits, in the order of less. It only reads the drivers that differ.
func (m *mirror[T]) update(v *fsm.View, scan func(func(*fsm.Driver) bool), less func(a, b *fsm.Driver) bool, add func(*fsm.Driver) T) (changed bool) {
	if m.at == versionOf(v) {
		return false
	}
	// Rows are only copied from the first difference on.
	old, next, same, tail := m.rows, 0, 0, m.spare[:0]
	scan(func(d *fsm.Driver) bool {
		if next == same && len(tail) == 0 && next < len(old) && old[next].driver == d {
			next++
			same++
			return true
		}
		for next < len(old) && old[next].driver != d && !less(d, old[next].driver) {
			next++
		}
		if next < len(old) && old[next].driver == d {
			tail = append(tail, old[next])
			next++
		} else {
			tail = append(tail, row[T]{d, add(d)})
		}
		return true
	})
	m.rows = slices.Replace(m.rows, same, len(m.rows), tail...)
	clear(tail)
	m.at, m.spare = versionOf(v), tail
	return same < len(old) || len(tail) > 0
}

// launchedDriver has what a plan needs to know about a launched driver, which spares it from reading the record.
type launchedDriver struct {
	holding
	executor *Need // nil unless it gets its executors from the nodes
	task     string
	promised string // see fsm.Attempt.ExecutorAgentID
	seq      uint64
	killing  bool
}

// launchedDrivers is shared by plans, and so is never modified.
type launchedDrivers struct{ all, withExecutors []*launchedDriver }

func (s *Snapshot) readDriver(w *fsm.Driver) *launchedDriver {
	a := w.Current()
	d := &launchedDriver{task: a.TaskID, promised: a.ExecutorAgentID, seq: w.Seq, killing: w.State == fsm.DriverKilling}
	d.holding = holding{Size: SizeOfDriver(w), owner: ownerOf(w), job: w.ID, agent: a.AgentID, host: a.AgentHost}
	d.sinceMs = s.logTime(a.LaunchedClockMs, a.LaunchedMs)
	if s.Driver != nil {
		if n, err := s.Driver(w); err == nil {
			d.GPUs, d.executor = n.Driver.GPUs, n.Executor
		}
	}
	return d
}

// launchedDrivers returns the launched drivers.
func (s *Snapshot) launchedDrivers() launchedDrivers {
	c := s.Cache
	if c == nil {
		c = new(Cache)
	}
	c.activeMu.Lock()
	defer c.activeMu.Unlock()
	if l := &c.drivers; c.active.update(s.View, s.View.Active, func(a, b *fsm.Driver) bool { return a.ID < b.ID }, s.readDriver) {
		l.all, l.withExecutors = make([]*launchedDriver, 0, len(c.active.rows)), make([]*launchedDriver, 0, len(l.withExecutors)+1)
		for _, r := range c.active.rows {
			if l.all = append(l.all, r.value); r.value.executor != nil {
				l.withExecutors = append(l.withExecutors, r.value)
			}
		}
	}
	return c.drivers
}

// queued is what a walk through the queue needs to know about a driver, without reading its record.
type queued struct {
	class   *class // nil for a run that is held
	sinceMs int64  // see fsm.Driver.WaitingSince
}

// groupKey identifies a group of fsm.View.Groups.
type groupKey struct {
	owner
	cores, executorCores   float64
	memMiB, executorMemMiB int64
}

// group counts down to when a walk skips the rest of a group, like Cursor.
type group struct{ walk, tries int }

type classKey struct {
	group                  *group
	driver, executor, role string
	invalid                bool
}

// class is the queued drivers of a group that have the same need. They fare alike until something is launched or
// claimed, unless one has waited longer.
type class struct {
	group *group
	needs *DriverNeeds // nil if it is invalid or has not been read

	// About the driver that was placed last.
	walk, changes int
	sinceMs       int64
	outcome       outcome
	verdict       WalkAction
}

func (c *Cache) classify(s *Snapshot, w *fsm.Driver) queued {
	if w.Held() {
		return queued{}
	}
	g := groupKey{ownerOf(w), w.Cores, w.ExecutorCores, w.MemMiB, w.ExecutorMemMiB}
	if c.groups[g] == nil {
		c.groups[g] = new(group)
	}
	key := classKey{group: c.groups[g]}
	needs, err := s.Driver(w)
	if key.driver = needs.Driver.EquivalenceKey; needs.Executor != nil {
		key.executor, key.role = needs.Executor.EquivalenceKey, needs.Executor.Role
	}
	if key.invalid = err != nil; c.classes[key] == nil {
		c.classes[key] = &class{group: key.group}
		if err == nil {
			c.classes[key].needs = new(needs)
		}
	}
	return queued{c.classes[key], w.WaitingSince()}
}

// mostlyPaused reports whether it is cheaper to read the drivers that are not paused than to pass over all.
func mostlyPaused(v *fsm.View) bool {
	few := v.Counts().Waiting / 64
	v.UnpausedGroups(func(_ *fsm.Driver, size int) bool {
		few -= size
		return few >= 0
	})
	return few >= 0 && v.HasQuotas()
}

// walkClasses is like Walk with planning.visit, but only counts the drivers that fare like an earlier one.
func (p *planning) walkClasses() (skipped int) {
	c := p.Cache
	c.queueMu.Lock()
	defer c.queueMu.Unlock()
	c.walks++
	if c.classes == nil || len(c.classes) > 2*len(c.queue.rows)+64 { // most have no drivers left
		c.queue = mirror[queued]{}
		c.classes, c.groups = make(map[classKey]*class), make(map[groupKey]*group)
	}
	c.queue.update(p.View, p.View.Waiting, LaunchesBefore, func(w *fsm.Driver) queued { return c.classify(p.Snapshot, w) })
	limited := p.View.HasQuotas()
	for _, r := range c.queue.rows {
		w, k := r.driver, r.value.class
		if k != nil && k.walk != c.walks {
			k.walk, k.outcome = c.walks, launched
			if k.group.walk != c.walks {
				if *k.group = (group{c.walks, MaxLookAhead}); limited && p.isPaused(ownerOf(w).queue) {
					k.group.tries = 0
				}
			}
		}
		if len(p.planned) > 0 && p.planned[w.ID] {
			continue
		}
		if k == nil || k.group.tries == 0 {
			if limited {
				skipped++
			}
			continue
		}
		v := k.verdict
		switch {
		case p.out.More: // the plan is full, and only the skipped drivers are still counted
			continue
		case k.outcome != launched && (k.changes == p.changes || k.outcome == noRoom && !limited) &&
			k.sinceMs <= r.value.sinceMs && r.value.sinceMs <= p.nowMs && (p.UnreconciledSeq == 0 || w.Seq > p.UnreconciledSeq) &&
			(len(p.retries) == 0 || !LaunchesBefore(p.retries[0], w)) && !p.isFull():
			p.count(k.outcome)
		default:
			v = p.visit(w, k)
		}
		switch v {
		case WalkSkipGroup:
			k.group.tries = 0
		case WalkLookAhead:
			k.group.tries--
		}
	}
	return skipped
}
