package fsm

import (
	"cmp"
	"math"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file indexes the queued drivers by group. The index is not part of a snapshot. Apply updates it step by step,
// whereas Restore rebuilds it from the records in another order, and both must arrive at exactly the same groups.

// A group is the set of queued drivers with the same queue, user and size, without those that are Held. Quotas treat
// them all alike, so code that applies quotas looks at each group instead of each driver.
type group struct {
	groupKey
	size  int     // the number of drivers; an empty group is not stored
	first *Driver // in launch order
}

// groupKey is what the drivers of a group have in common.
type groupKey struct {
	queue, user string
	cores       float64
	memMiB      int64
	executor    Usage // the size of the first executor; see Driver.ExecutorCores
}

// group returns the key of the group that d belongs to while it is queued.
func (d *Driver) group() groupKey {
	executor := Usage{TotalCores: d.ExecutorCores, TotalMemMiB: d.ExecutorMemMiB}
	return groupKey{cmp.Or(d.Queue, defaultQueue), d.User, d.Cores, d.MemMiB, executor}
}

// group returns the group of the schedule's runs.
func (s *Schedule) group() groupKey { return groupOf(s.Driver) }

// groupOf returns the group that the driver of a submission would join.
func groupOf(c *fsmpb.SubmitDriver) groupKey {
	executor := Usage{TotalCores: c.ExecutorCores, TotalMemMiB: c.ExecutorMemMib}
	return groupKey{cmp.Or(c.Queue, defaultQueue), c.User, c.Cores, c.MemMib, executor}
}

// pivot returns a dummy driver with the group's accounts and size, which is ordered before all drivers of the group.
func (k groupKey) pivot() *Driver {
	return &Driver{
		Queue: k.queue, User: k.user, Cores: k.cores, MemMiB: k.memMiB, Priority: math.Inf(1),
		ExecutorCores: k.executor.TotalCores, ExecutorMemMiB: k.executor.TotalMemMiB,
	}
}

// requiredRoom returns the room that a driver needs within its limits: its own usage, and that of its first executor.
func (d *Driver) requiredRoom() Usage { return d.UsageWith(d.ExecutorCores, d.ExecutorMemMiB) }

// compare orders groups by queue, user and size. UnpausedGroups relies on the queue coming first.
func (k groupKey) compare(o groupKey) int {
	if k == o {
		return 0
	}
	return cmp.Or(cmp.Compare(k.queue, o.queue), cmp.Compare(k.user, o.user),
		cmp.Compare(k.cores, o.cores), cmp.Compare(k.memMiB, o.memMiB),
		cmp.Compare(k.executor.TotalCores, o.executor.TotalCores), cmp.Compare(k.executor.TotalMemMiB, o.executor.TotalMemMiB))
}

func groupBefore(a, b group) bool { return a.compare(b.groupKey) < 0 }

// launchesBeforeByGroup orders drivers by group, and within a group in launch order.
func launchesBeforeByGroup(a, b *Driver) bool {
	if c := a.group().compare(b.group()); c != 0 {
		return c < 0
	}
	return launchesBefore(a, b)
}

// enqueue adds a queued driver to waiting and, unless it is Held, to its group.
func (t *trees) enqueue(d *Driver) {
	t.waiting.Load(d) // like Set, but faster at the end, where most drivers go
	if d.Held() {
		return
	}
	g := t.groupOf(d)
	if _, replaced := t.grouped.Load(d); !replaced {
		g.size++
	}
	if g.first == nil || !launchesBefore(g.first, d) {
		g.first = d
	}
	t.groups.Set(g)
}

// dequeue undoes enqueue. d must be the version that was enqueued.
func (t *trees) dequeue(d *Driver) {
	t.waiting.Delete(d)
	if _, found := t.grouped.Delete(d); !found {
		return
	}
	g := t.groupOf(d)
	g.size--
	if g.size == 0 {
		t.groups.Delete(g)
		return
	}
	if g.first.Seq == d.Seq {
		g.first = t.nextInGroup(d)
	}
	t.groups.Set(g)
}

// groupOf returns the group of a driver, which may be empty.
func (t *trees) groupOf(d *Driver) group {
	g, _ := t.groups.Get(group{groupKey: d.group()})
	g.groupKey = d.group()
	return g
}

// Groups visits each group of queued drivers that have the same queue, user and size, with its
// first driver in launch order and its size. A limit that holds back one of them holds back all. Drivers that are
// Held are in no group, and count against no allowance. Groups are for totals, so SeenBy hides none.
func (v *View) Groups(visit func(first *Driver, size int) bool) {
	v.records.groups.Scan(func(g group) bool { return visit(g.first, g.size) })
}

// UnpausedGroups is like Groups, but skips each paused queue in one step.
func (v *View) UnpausedGroups(visit func(first *Driver, size int) bool) {
	it := asSet(v.records.groups).Iter()
	defer it.Release()
	for more := it.First(); more; {
		g := it.Item()
		if v.Quota(g.queue, "").GetPaused() {
			// Appending a zero byte gives the smallest name after this queue's.
			more = it.Seek(group{groupKey: groupKey{queue: g.queue + "\x00"}})
		} else {
			more = visit(g.first, g.size) && it.Next()
		}
	}
}

// NextInGroup returns the queued driver of the same group that follows d in launch order, or nil.
func (v *View) NextInGroup(d *Driver) *Driver { return v.records.nextInGroup(d) }

// nextInGroup implements View.NextInGroup. d itself need not be queued any more.
func (t *trees) nextInGroup(d *Driver) (next *Driver) {
	t.grouped.Ascend(d, func(o *Driver) bool {
		if o.Seq == d.Seq {
			return true
		}
		if o.group() == d.group() {
			next = o
		}
		return false
	})
	return next
}
