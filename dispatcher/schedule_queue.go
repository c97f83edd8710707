package dispatcher

import (
	"cmp"

	"github.com/tidwall/btree"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// scheduleQueue orders schedules by the time at which the leader must look at them next.
type scheduleQueue struct {
	byTime interface { // a btree.BTreeG, which every importer would compile again if it were named here
		Set(queuedSchedule) (queuedSchedule, bool)
		Delete(queuedSchedule) (queuedSchedule, bool)
		Min() (queuedSchedule, bool)
	}
	byName map[string]int64
}

type queuedSchedule struct {
	atMs int64
	name string
}

func newScheduleQueue() *scheduleQueue {
	before := func(a, b queuedSchedule) bool {
		return cmp.Or(cmp.Compare(a.atMs, b.atMs), cmp.Compare(a.name, b.name)) < 0
	}
	return &scheduleQueue{btree.NewBTreeGOptions(before, btree.Options{NoLocks: true}), make(map[string]int64)}
}

func (q *scheduleQueue) put(name string, atMs int64) {
	q.drop(name)
	q.byName[name] = atMs
	q.byTime.Set(queuedSchedule{atMs, name})
}

func (q *scheduleQueue) putAll(v *fsm.View) {
	v.Schedules(func(s *fsm.Schedule) bool {
		q.put(s.Name, checkAt(s))
		return true
	})
}

func (q *scheduleQueue) drop(name string) {
	q.byTime.Delete(queuedSchedule{q.byName[name], name})
	delete(q.byName, name)
}

func (q *scheduleQueue) first() (name string, atMs int64, found bool) {
	first, found := q.byTime.Min()
	return first.name, first.atMs, found
}
