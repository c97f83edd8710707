package backend

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// With dynamic allocation, Spark tells the backend which hosts have the data of its pending tasks. Executors go to
// those hosts first. Other hosts are used only once spark.locality.wait has passed.

// maxLocalityWaits caps the total wait for preferred hosts, as a multiple of `spark.locality.wait`. A cap is
// needed because each request for executors restarts the wait.
const maxLocalityWaits = 3

// profileHost identifies the executors of one profile on one host.
type profileHost struct {
	profile uint32
	host    string
}

// unservedTasks returns how many more of a profile's tasks prefer a host than its executors there can run at a time.
// The result is negative if the executors have slots to spare.
func (d *decision) unservedTasks(p *fsm.ProfileTotal, host string) int64 {
	byHost := func(h *fsm.HostTasks, name string) int { return cmp.Compare(h.Host, name) }
	tasks := int64(0)
	// The driver may name the host as Mesos does or as Spark does, which differs for IPv6 addresses.
	for _, name := range slices.Compact([]string{host, sparkconf.Host(host)}) {
		if i, found := slices.BinarySearchFunc(p.Hosts, name, byHost); found {
			tasks += p.Hosts[i].Tasks
		} else if _, found := slices.BinarySearch(d.App.Hosts, name); found {
			tasks++ // totals from before command set 6 have only the host's name
		}
	}
	return tasks - d.taskSlots[profileHost{p.Profile, host}]
}

// nearData returns the candidates on hosts that have unserved tasks, starting with the host that has the most.
func (d *decision) nearData(candidates []*candidate) []*candidate {
	hasPreferredHosts := func(p *fsm.ProfileTotal) bool { return len(p.Hosts) > 0 }
	if !d.Settings.dynamicAllocation || (len(d.App.Hosts) == 0 && !slices.ContainsFunc(d.App.Totals, hasPreferredHosts)) {
		return nil
	}
	unserved := make(map[*candidate]int64)
	for _, c := range candidates {
		for _, p := range d.App.Totals {
			if n := d.unservedTasks(p, c.offer.Hostname); n > unserved[c] && d.live[p.Profile] < p.Total {
				unserved[c] = n
			}
		}
	}
	near := slices.DeleteFunc(slices.Clone(candidates), func(c *candidate) bool { return unserved[c] == 0 })
	slices.SortStableFunc(near, func(a, b *candidate) int { return cmp.Compare(unserved[b], unserved[a]) })
	return near
}

// localityAllows reports whether an executor may be placed on a host: the host has unserved tasks, no host is
// preferred, or the locality wait has expired. Otherwise, it schedules a retry for the end of the wait.
func (d *decision) localityAllows(p *fsm.ProfileTotal, host string) bool {
	if !d.Settings.dynamicAllocation || len(p.Hosts)+len(d.App.Hosts) == 0 || d.unservedTasks(p, host) > 0 {
		return true
	}
	deadline := d.localitySince.Add(d.Settings.localityWait)
	// Count from the latest request for executors if the state has its time, so that a new leader continues the wait.
	if requestedMs := d.App.TotalsClockMs; requestedMs != 0 {
		deadline = time.UnixMilli(requestedMs).Add(d.Settings.localityWait)
		if latestEnd := d.localitySince.Add(maxLocalityWaits * d.Settings.localityWait); latestEnd.Before(deadline) {
			deadline = latestEnd
		}
	}
	if !d.Now.Before(deadline) {
		return true
	}
	d.retryBy(deadline.UnixMilli() + 1)
	return false
}

// PreferredHosts converts a map from preferred hosts to numbers of tasks into the form that the log
// stores.
func PreferredHosts(tasks map[string]int) (out []*fsm.HostTasks) {
	for _, host := range slices.Sorted(maps.Keys(tasks)) {
		if n := tasks[host]; n > 0 {
			out = append(out, &fsm.HostTasks{Host: host, Tasks: int64(n)})
		}
	}
	return out
}
