package query

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// defaultQueue is the name of the queue for drivers that name none. It always exists, and is never declared.
const defaultQueue = "default"

// isDeclared reports whether drivers can be submitted to the queue name. declared maps the configured queues to their
// priorities.
func isDeclared(name string, declared map[string]float64) bool {
	_, found := declared[name]
	return found || name == defaultQueue
}

// UndeclaredQueueWarning returns a warning, with a list of the valid queues, if name is neither in declared nor the
// default queue. Otherwise, it returns "".
func UndeclaredQueueWarning(name string, declared map[string]float64) string {
	if isDeclared(name, declared) {
		return ""
	}
	names := append([]string{defaultQueue}, slices.Sorted(maps.Keys(declared))...)
	return "queue '" + wording.Truncate(name) + "' is not declared, so no driver can be submitted to it; the queues are: " +
		strings.Join(names, ", ")
}

// QueueIsInUse reports whether a queue has settings, schedules or unfinished jobs, even if it is no longer declared.
func QueueIsInUse(v *fsm.View, name string) bool {
	for s := range v.Schedules {
		if s.Driver.Queue == name {
			return true
		}
	}
	return v.Quota(name, "") != nil || slices.ContainsFunc(Queues(v, nil, Usage(v)).Queues, func(q api.Queue) bool { return q.Name == name })
}

// DescribeOutsideQueues describes in a sentence the resources that are held by applications without a queue.
func DescribeOutsideQueues(o *api.OutsideQueues) string {
	return "Outside the queues: " + wording.Count(o.TotalCores, "core") + " and " + formatMemory(o.TotalMemoryMiB) +
		", held by " + wording.Count(float64(o.Applications), "application") + " in client mode."
}

// Queues describes each queue, highest priority first. declared holds the priority of every queue except the default
// one, and usage is the result of Usage. A queue that is not declared is included if it still has drivers or appears in
// usage.
func Queues(v *fsm.View, declared map[string]float64, usage []api.Usage) api.QueueList {
	v = v.Whole() // amounts are not secret
	byName := map[string]*api.Queue{}
	// getOrAdd returns the description of a queue. The first call for a queue adds it, and determines its priority.
	getOrAdd := func(name string, priority float64) *api.Queue {
		if byName[name] == nil {
			byName[name] = &api.Queue{
				Name: name, Priority: priority, Undeclared: !isDeclared(name, declared), Usage: &api.Usage{Queue: name},
			}
		}
		return byName[name]
	}
	getOrAdd(defaultQueue, 0)
	if held, apps := v.OutsideQueues(); apps > 0 {
		byName[defaultQueue].OutsideQueues = &api.OutsideQueues{
			Applications: apps, TotalCores: held.TotalCores, TotalMemoryMiB: held.TotalMemMiB,
		}
	}
	for name, priority := range declared {
		getOrAdd(name, priority)
	}
	firstWaiting := map[string]*fsm.Driver{} // by queue: the waiting driver that is first in launch order
	for d := range v.Groups {
		if other := firstWaiting[Queue(d)]; other == nil || launchesBefore(d, other) {
			firstWaiting[Queue(d)] = d
		}
	}
	for name, d := range firstWaiting {
		getOrAdd(name, d.Priority).WaitingSince = OptionalTime(waitStartMs(d))
	}
	for d := range v.Retrying {
		getOrAdd(Queue(d), d.Priority).Retrying++
	}
	isUnlistedActiveQueue := func(u api.Usage) bool { return u.User == "" && u.Running > 0 && byName[u.Queue] == nil }
	if slices.ContainsFunc(usage, isUnlistedActiveQueue) {
		for d := range v.Active { // only its drivers know the priority of a queue that is no longer declared
			getOrAdd(Queue(d), d.Priority)
		}
	}
	for i := range usage {
		if u := &usage[i]; u.User == "" {
			q := getOrAdd(u.Queue, 0)
			q.Waiting = u.Waiting
			q.Launched = u.Running
			q.Limits = Limits(v.Quota(u.Queue, ""))
			q.Usage = new(*u)
		}
	}
	out := api.QueueList{Queues: []api.Queue{}, FairShares: v.Policy().FairShares}
	for _, q := range byName {
		q.GuaranteeProblem = GuaranteeProblem(v, q.Name)
		out.Queues = append(out.Queues, *q)
	}
	slices.SortFunc(out.Queues, func(a, b api.Queue) int {
		return cmp.Or(cmp.Compare(b.Priority, a.Priority), strings.Compare(a.Name, b.Name))
	})
	return out
}

// waitStartMs returns the time of day at which a queued driver began to wait. fsm.Driver.WaitingSince cannot be shown,
// because it is in log time, which falls behind whenever all nodes are down.
func waitStartMs(d *fsm.Driver) int64 { return max(d.ChangedMs, d.NotBeforeMs) }

// launchesBefore reports whether a precedes b in launch order: by descending priority, and then in order of acceptance.
func launchesBefore(a, b *fsm.Driver) bool {
	return cmp.Or(cmp.Compare(b.Priority, a.Priority), cmp.Compare(a.Seq, b.Seq)) < 0
}

// SharesAreOff is the warning for somebody who sets or looks at weights that have no effect.
const SharesAreOff = "weights have no effect until all nodes have spark.mesos.dispatcher.fairShares=true"
