package fsm

import (
	"cmp"
	"slices"

	"github.com/tidwall/btree"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
)

// This file decides which record is deleted when too many jobs have ended. Each restricted queue is one group, and all other
// jobs are another. The largest group gives up its oldest record, so one team cannot push out the records of a less busy one.
// Groups follow the current settings of the queues.

// endedDrivers holds drivers that have ended, and that count toward the same limit.
type endedDrivers struct {
	all     orderedMap[uint64, *Driver]                     // by FinishSeq
	byQueue orderedMap[string, orderedMap[uint64, *Driver]] // the same drivers; nil in a View, because only Apply needs it
}

func newEndedDrivers() endedDrivers {
	return endedDrivers{btree.NewMap[uint64, *Driver](treeDegree), btree.NewMap[string, orderedMap[uint64, *Driver]](treeDegree)}
}

// copy returns a copy-on-write copy for a View.
func (h endedDrivers) copy() endedDrivers { return endedDrivers{all: asMap(h.all).IsoCopy()} }

func (h endedDrivers) len() int { return h.all.Len() }

// set adds d, or overwrites an earlier version of it.
func (h endedDrivers) set(d *Driver) {
	queue, _ := d.queueAndOwner()
	drivers, found := h.byQueue.Get(queue)
	if !found {
		drivers = btree.NewMap[uint64, *Driver](treeDegree)
		h.byQueue.Set(queue, drivers)
	}
	drivers.Set(d.FinishSeq, d)
	h.all.Set(d.FinishSeq, d)
}

// remove removes d, and reports whether h had it.
func (h endedDrivers) remove(d *Driver) bool {
	if _, found := h.all.Delete(d.FinishSeq); !found {
		return false
	}
	queue, _ := d.queueAndOwner()
	drivers, _ := h.byQueue.Get(queue)
	drivers.Delete(d.FinishSeq)
	if drivers.Len() == 0 {
		h.byQueue.Delete(queue)
	}
	return true
}

// retentionGroup returns the group of a job: the name of its queue if that is restricted, or else "".
func (t *txn) retentionGroup(j job) string {
	queue, _ := j.queueAndOwner()
	if t.set < commandset.RetentionGroupsSince || len(t.records.quotaOf(Account{Queue: queue}).GetAllowedUsers()) == 0 {
		return ""
	}
	return queue
}

// groupSizes maps each retention group to the size of its records.
type groupSizes map[string]int

// nextDriverToForget returns the oldest driver of the largest group in h, which must not be empty. Of equally large groups, it
// takes the one with the oldest driver. ending is the driver that needs the room, or nil. It counts for its group already.
func (t *txn) nextDriverToForget(h endedDrivers, ending *Driver) *Driver {
	if t.records.quotas.Len() == 0 { // there is only one group, so don't look at every queue
		_, oldest, _ := h.all.Min()
		return oldest
	}
	sizes := groupSizes{}
	if ending != nil {
		sizes[t.retentionGroup(ending)]++
	}
	var oldestOfQueues []*Driver
	for _, drivers := range h.byQueue.Scan {
		_, oldest, _ := drivers.Min()
		oldestOfQueues = append(oldestOfQueues, oldest)
		sizes[t.retentionGroup(oldest)] += drivers.Len()
	}
	return slices.MinFunc(oldestOfQueues, func(a, b *Driver) int {
		return cmp.Or(sizes.largerFirst(t.retentionGroup(a), t.retentionGroup(b)), cmp.Compare(a.FinishSeq, b.FinishSeq))
	})
}

// nextAppToForget is like nextDriverToForget for applications that have ended. sizeOf returns what each counts for.
func (t *txn) nextAppToForget(ended []*App, sizeOf func(*App) int) *App {
	sizes := groupSizes{}
	for _, a := range ended {
		sizes[t.retentionGroup(a)] += sizeOf(a)
	}
	return slices.MinFunc(ended, func(a, b *App) int {
		return cmp.Or(sizes.largerFirst(t.retentionGroup(a), t.retentionGroup(b)), cmp.Compare(a.Seq, b.Seq))
	})
}

func countAsOne(*App) int { return 1 }

// largerFirst compares two groups, so that the larger one sorts first.
func (s groupSizes) largerFirst(a, b string) int { return cmp.Compare(s[b], s[a]) }

// forgetOldest deletes n drivers from h, or all if it has fewer. For ending, see nextDriverToForget.
func (t *txn) forgetOldest(h endedDrivers, n int, ending *Driver) {
	for range min(n, h.len()) {
		old := t.nextDriverToForget(h, ending)
		h.remove(old)
		t.forgetDriver(old)
	}
}
