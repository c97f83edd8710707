package query

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// defaultQueue is the queue of drivers that name none. It is never declared.
var defaultQueue = Queue(&fsm.Driver{})

func isDeclared(name string, declared map[string]float64) bool {
	_, found := declared[name]
	return found || name == defaultQueue
}

// UndeclaredQueueWarning returns a warning that lists the queues if name is not one of them, or else "".
func UndeclaredQueueWarning(name string, declared map[string]float64) string {
	if isDeclared(name, declared) {
		return ""
	}
	names := append([]string{defaultQueue}, slices.Sorted(maps.Keys(declared))...)
	return "queue '" + wording.Truncate(name) + "' is not declared, so no driver can be submitted to it; the queues are: " + strings.Join(names, ", ")
}

// OutsideQueues describes what applications without a queue hold.
func OutsideQueues(o *api.OutsideQueues) string {
	return "Outside the queues: " + wording.Count(o.TotalCores, "core") + " and " + memory(o.TotalMemoryMiB) +
		", held by " + wording.Count(float64(o.Applications), "application") + " in client mode."
}

// Queues describes each queue. declared holds the priority of every queue except the default one, and usage is
// the result of Usage.
func Queues(v *fsm.View, declared map[string]float64, usage []api.Usage) api.QueueList {
	all := map[string]*api.Queue{}
	of := func(name string, priority float64) *api.Queue {
		if all[name] == nil {
			all[name] = &api.Queue{Name: name, Priority: priority, Undeclared: !isDeclared(name, declared), Usage: &api.Usage{Queue: name}}
		}
		return all[name]
	}
	of(defaultQueue, 0)
	if held, apps := v.OutsideQueues(); apps > 0 {
		all[defaultQueue].OutsideQueues = &api.OutsideQueues{Applications: apps, TotalCores: held.TotalCores, TotalMemoryMiB: held.TotalMemMiB}
	}
	for name, priority := range declared {
		of(name, priority)
	}
	first := map[string]*fsm.Driver{} // in launch order
	v.Groups(func(d *fsm.Driver, _ int) bool {
		if o := first[Queue(d)]; o == nil || cmp.Or(cmp.Compare(o.Priority, d.Priority), cmp.Compare(d.Seq, o.Seq)) < 0 {
			first[Queue(d)] = d
		}
		return true
	})
	for name, d := range first {
		of(name, d.Priority).WaitingSince = OptionalTime(d.WaitingSince())
	}
	v.Retrying(func(d *fsm.Driver) bool {
		of(Queue(d), d.Priority).Retrying++
		return true
	})
	if slices.ContainsFunc(usage, func(u api.Usage) bool { return u.User == "" && u.Running > 0 && all[u.Queue] == nil }) {
		v.Active(func(d *fsm.Driver) bool { // only its drivers know the priority of a queue that is no longer declared
			of(Queue(d), d.Priority)
			return true
		})
	}
	for i := range usage {
		if u := &usage[i]; u.User == "" {
			q := of(u.Queue, 0)
			q.Waiting, q.Launched, q.Limits, q.Usage = u.Waiting, u.Running, Limits(v.Quota(u.Queue, "")), new(*u)
		}
	}
	out := api.QueueList{Queues: []api.Queue{}}
	for _, q := range all {
		q.GuaranteeProblem = GuaranteeProblem(v, q.Name)
		out.Queues = append(out.Queues, *q)
	}
	slices.SortFunc(out.Queues, func(a, b api.Queue) int {
		return cmp.Or(cmp.Compare(b.Priority, a.Priority), strings.Compare(a.Name, b.Name))
	})
	return out
}
