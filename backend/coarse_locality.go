package backend

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// localityWaits caps the total wait for preferred hosts, as a multiple of `spark.locality.wait`. A cap is
// needed because each request for executors restarts the wait.
const localityWaits = 3

// place identifies the executors of one profile on one host.
type place struct {
	profile uint32
	host    string
}

// lacks returns how many tasks with data on a host could use another executor there.
func (d *decision) lacks(p *fsm.ProfileTotal, host string) int64 {
	tasks := int64(0)
	for _, name := range slices.Compact([]string{host, sparkconf.Host(host)}) {
		if i, found := slices.BinarySearchFunc(p.Hosts, name, func(h *fsm.HostTasks, name string) int { return cmp.Compare(h.Host, name) }); found {
			tasks += p.Hosts[i].Tasks
		} else if _, found := slices.BinarySearch(d.App.Hosts, name); found {
			tasks++
		}
	}
	return tasks - d.slots[place{p.Profile, host}]
}

// nearData returns the offers from hosts with data, starting with the host that most tasks are waiting for.
func (d *decision) nearData(slots []*slot) []*slot {
	preferred := func(p *fsm.ProfileTotal) bool { return len(p.Hosts) > 0 }
	if !d.Settings.DynamicAllocation || len(d.App.Hosts) == 0 && !slices.ContainsFunc(d.App.Totals, preferred) {
		return nil
	}
	most := make(map[*slot]int64)
	for _, m := range slots {
		for _, p := range d.App.Totals {
			if n := d.lacks(p, m.offer.Hostname); n > most[m] && d.live[p.Profile] < p.Total {
				most[m] = n
			}
		}
	}
	near := slices.DeleteFunc(slices.Clone(slots), func(m *slot) bool { return most[m] == 0 })
	slices.SortStableFunc(near, func(a, b *slot) int { return cmp.Compare(most[b], most[a]) })
	return near
}

// local reports whether locality allows an executor on a host: the host has data, no host is preferred, or
// the locality wait has expired.
func (d *decision) local(p *fsm.ProfileTotal, host string) bool {
	if !d.Settings.DynamicAllocation || len(p.Hosts)+len(d.App.Hosts) == 0 || d.lacks(p, host) > 0 {
		return true
	}
	end := d.localitySince.Add(d.Settings.LocalityWait)
	if began := d.App.TotalsClockMs; began != 0 { // even if another node was the leader then
		end = time.UnixMilli(began).Add(d.Settings.LocalityWait)
		if last := d.localitySince.Add(localityWaits * d.Settings.LocalityWait); last.Before(end) {
			end = last
		}
	}
	if !d.Now.Before(end) {
		return true
	}
	d.retryBy(end.UnixMilli() + 1)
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

// WithoutTasks removes the numbers of tasks from a request, for members older than fsm.HostTasksSince,
// which only support the names of preferred hosts.
func WithoutTasks(c *fsmpb.SetTotals) {
	for _, p := range c.Totals {
		for _, h := range p.Hosts {
			c.Hosts = append(c.Hosts, h.Host)
		}
		p.Hosts = nil
	}
}
