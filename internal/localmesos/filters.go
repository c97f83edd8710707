package localmesos

import (
	"slices"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
)

// This file has the ways in which a framework limits the offers that it gets: filters on declined resources, and
// suppressed roles. All methods expect Mesos.mu to be held.

// filter withholds declined resources from a framework until it expires. It applies to one agent and one role, and to
// any subset of the resources, so the framework gets an offer again as soon as more is free.
type filter struct {
	role      string
	resources mesos.Resources
	until     time.Time
}

// isFiltered reports whether a filter withholds rs from the framework. As a side effect, it drops the agent's expired filters.
func (f *framework) isFiltered(a *agent, role string, rs mesos.Resources) bool {
	now := time.Now()
	f.dropFilters(a, func(x filter) bool { return !x.until.After(now) })
	return slices.ContainsFunc(f.filters[a], func(x filter) bool { return x.role == role && contains(x.resources, rs) })
}

// dropFilters removes the framework's filters on a for which drop returns true.
func (f *framework) dropFilters(a *agent, drop func(filter) bool) {
	if f.filters[a] = slices.DeleteFunc(f.filters[a], drop); len(f.filters[a]) == 0 {
		delete(f.filters, a)
	}
}

// decline handles a DECLINE.
func (m *Mesos) decline(f *framework, call *scheduler.Call_Decline) {
	for _, id := range call.OfferIDs {
		// A missing offer is not an error: it may have just been rescinded.
		if o := m.master.offers[id.Value]; o != nil && o.framework == f {
			m.removeOffer(o)
			m.addFilter(f, o.agent, o.role, o.resources, call.Filters)
		}
	}
}

// addFilter installs the filter of a DECLINE, or that for the unused resources of an ACCEPT. It wakes the allocator
// just after the filter has expired.
func (m *Mesos) addFilter(f *framework, a *agent, role string, rs mesos.Resources, filters *mesos.Filters) {
	d := refuseDuration(filters)
	if d == 0 || len(rs) == 0 {
		return
	}
	f.filters[a] = append(f.filters[a], filter{role, rs, time.Now().Add(d)})
	m.after(d+time.Millisecond, m.wakeAllocator)
}

// refuseDuration returns how long a call's filters last. A missing, negative or NaN refuse_seconds means the default.
func refuseDuration(filters *mesos.Filters) time.Duration {
	if filters != nil && filters.RefuseSeconds != nil {
		switch s := *filters.RefuseSeconds; {
		case s >= maxRefuseDuration.Seconds():
			return maxRefuseDuration
		case s >= 0: // also false for NaN
			return seconds(s)
		}
	}
	return defaultRefuseDuration
}

// revive handles a REVIVE. It clears the filters and the suppression of the given roles, or of all roles if none are
// given.
func (m *Mesos) revive(f *framework, roles []string) {
	if len(roles) == 0 {
		roles = f.roles()
	}
	for _, role := range roles {
		delete(f.suppressed, role)
	}
	m.clearFilters(f, roles)
	m.wakeAllocator()
}

// clearFilters clears the framework's filters in these roles, and all of its inverse offer filters.
func (m *Mesos) clearFilters(f *framework, roles []string) {
	for a := range f.filters {
		f.dropFilters(a, func(x filter) bool { return slices.Contains(roles, x.role) })
	}
	for _, a := range m.agents {
		if o := a.inverseOffers[f.id]; o != nil {
			o.filteredUntil = time.Time{}
		}
	}
}

// suppress handles a SUPPRESS. It stops offers in the given roles, or in all roles if none are given.
func (m *Mesos) suppress(f *framework, roles []string) {
	if len(roles) == 0 {
		roles = f.roles()
	}
	for _, role := range roles {
		f.suppressed[role] = true
	}
}

// suppressOnly suppresses these roles, and revives the others that were suppressed.
func (m *Mesos) suppressOnly(f *framework, roles []string) {
	for role := range f.suppressed {
		if !slices.Contains(roles, role) {
			m.revive(f, []string{role})
		}
	}
	if len(roles) > 0 {
		m.suppress(f, roles)
	}
}
