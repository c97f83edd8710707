package dispatcher

import (
	"cmp"

	"github.com/tidwall/btree"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// scheduleQueue is a priority queue of schedules, ordered by the time at which the leader must look at them next. It
// has each schedule at most once. Only the goroutine of runSchedules uses it.
type scheduleQueue struct {
	// byTime is a btree.BTreeG. If that generic type were named here, every importer would compile it again.
	byTime interface {
		Set(queuedSchedule) (queuedSchedule, bool)
		Delete(queuedSchedule) (queuedSchedule, bool)
		Min() (queuedSchedule, bool)
	}
	byName map[string]int64 // the atMs of each schedule in byTime
}

// queuedSchedule is an entry of a scheduleQueue.
type queuedSchedule struct {
	atMs int64 // Unix milliseconds; 0: at once
	name string
}

func newScheduleQueue() *scheduleQueue {
	before := func(a, b queuedSchedule) bool {
		return cmp.Or(cmp.Compare(a.atMs, b.atMs), cmp.Compare(a.name, b.name)) < 0
	}
	return &scheduleQueue{btree.NewBTreeGOptions(before, btree.Options{NoLocks: true}), make(map[string]int64)}
}

// put adds a schedule, or moves it to another time.
func (q *scheduleQueue) put(name string, atMs int64) {
	q.remove(name)
	q.byName[name] = atMs
	q.byTime.Set(queuedSchedule{atMs, name})
}

// putAll puts every schedule of v at the time of its next step.
func (q *scheduleQueue) putAll(v *fsm.View) {
	for s := range v.Schedules {
		q.put(s.Name, nextCheckMs(s))
	}
}

// remove takes a schedule out of the queue, if it is there.
func (q *scheduleQueue) remove(name string) {
	q.byTime.Delete(queuedSchedule{q.byName[name], name})
	delete(q.byName, name)
}

// first returns the schedule with the earliest time, without removing it.
func (q *scheduleQueue) first() (name string, atMs int64, found bool) {
	first, found := q.byTime.Min()
	return first.name, first.atMs, found
}
