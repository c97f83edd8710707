package query

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file converts the master's report on its agents to the types of the REST API.

const (
	// lostRetention is how long an unreachable or gone agent stays in the list, unless something still runs on it.
	// Masters remember such agents for weeks.
	lostRetention = 24 * time.Hour
	// maxDriversSearched is how many recent drivers are searched for a lost agent's host name.
	maxDriversSearched = 10_000
)

// agent is the master's report on one agent, prepared for searching and sorting.
type agent struct {
	api.Agent
	key  string // sort key
	text string // for searches, in lower case
}

var digits = regexp.MustCompile("[0-9]+")

// newAgent adds the sort key and the search text to a, whose ID, host, state and attributes must already be set.
//
// The key sorts agents by host name. Lost agents whose time of loss is known follow the others, because their keys
// start with "1". The ID makes each key unique, so that a key can serve as a cursor.
func newAgent(a api.Agent) agent {
	out := agent{Agent: a}
	// Pad numbers with zeros, so that agent-9 sorts before agent-10.
	key := "0" + digits.ReplaceAllStringFunc(strings.ToLower(a.Host), func(n string) string {
		return strings.Repeat("0", max(0, 10-len(n))) + n
	})
	if isLost(a.State) && a.Since != nil { // most recently lost first
		key = fmt.Sprintf("1%020d", math.MaxInt64-a.Since.UnixNano())
	}
	out.key = key + "\x00" + a.ID
	var text strings.Builder
	text.WriteString(a.ID + "\n" + a.Host)
	for name, value := range a.Attributes {
		text.WriteString("\n" + name + ":" + value)
	}
	out.text = strings.ToLower(text.String())
	return out
}

func isLost(state string) bool { return state == api.AgentUnreachable || state == api.AgentGone }

// convert converts the master's response to a list of agents that is sorted by key.
func (l *AgentList) convert(reported []mesosapi.Agent) []agent {
	v := l.cfg.View()
	now := l.cfg.Clock()
	usages := usageByAgent(v)
	cutoff := now.Add(-lostRetention)
	hosts := l.findHosts(v, reported, usages)
	out := make([]agent, 0, len(reported))
	for i := range reported {
		source := &reported[i]
		a := api.Agent{ID: source.ID, Host: cmp.Or(source.Host, hosts[source.ID]), State: string(source.State), Version: source.Version}
		if isLost(a.State) && source.Since.Before(cutoff) && usages[source.ID] == nil {
			continue
		}
		if !source.Since.IsZero() {
			a.Since = new(source.Since.UTC())
		}
		var avoided bool
		if a.Maintenance, avoided = maintenanceOf(source.Maintenance, a.State, now); avoided {
			a.State, a.Since = api.AgentMaintenance, nil
		}
		for name, value := range source.Attributes {
			if a.Attributes == nil {
				a.Attributes = make(map[string]string, len(source.Attributes))
			}
			if number, ok := value.(float64); ok {
				value = strconv.FormatFloat(number, 'f', -1, 64)
			}
			a.Attributes[name] = fmt.Sprint(value)
		}
		a.Resources, a.Reserved = l.sumResources(source.Resources, source.Refined, a.State)
		for j := range a.Resources {
			r := &a.Resources[j]
			r.Ours = l.usedByUs(usages[source.ID], r.Name, r.Others)
			r.Others -= r.Ours
		}
		normalize(a.Resources)
		out = append(out, newAgent(a))
	}
	slices.SortFunc(out, func(a, b agent) int { return cmp.Compare(a.key, b.key) })
	return out
}

// maintenanceOf returns the maintenance window of an agent in the given state, or nil if the window is over and the agent
// is not down. avoided means that the agent is active, but that placement avoids it now.
func maintenanceOf(w mesosapi.Window, state string, now time.Time) (m *api.Maintenance, avoided bool) {
	over := !w.End.IsZero() && !now.Before(w.End)
	if w.Begin.IsZero() || (over && state != api.AgentDown) {
		return nil, false
	}
	m = &api.Maintenance{Begin: w.Begin.UTC()}
	u := &mesos.Unavailability{Start: mesos.TimeInfo{Nanoseconds: w.Begin.UnixNano()}}
	if !w.End.IsZero() {
		m.End = new(w.End.UTC())
		u.Duration = &mesos.DurationInfo{Nanoseconds: w.End.Sub(w.Begin).Nanoseconds()}
	}
	return m, state == api.AgentActive && mesosutil.InMaintenance(u, now)
}

// findHosts returns the host names, by agent ID, of the agents that the master knows only by ID. It looks in the
// previous response, and in the records of running work, applications and recent drivers.
func (l *AgentList) findHosts(v *fsm.View, reported []mesosapi.Agent, usages map[string]*usage) map[string]string {
	hosts := make(map[string]string)
	for i := range reported {
		if reported[i].Host == "" {
			hosts[reported[i].ID] = ""
		}
	}
	if len(hosts) == 0 {
		return nil
	}
	recordHost := func(id, host string) {
		if old, wanted := hosts[id]; wanted && old == "" {
			hosts[id] = host
		}
	}
	l.mu.Lock()
	cached := l.cached
	l.mu.Unlock()
	if cached != nil {
		for i := range cached.agents {
			recordHost(cached.agents[i].ID, cached.agents[i].Host)
		}
	}
	for id, u := range usages {
		recordHost(id, u.host)
	}
	for a := range v.Apps {
		for _, appAgent := range a.Agents {
			recordHost(appAgent.Id, appAgent.Host)
		}
	}
	remaining := maxDriversSearched
	v.Before(math.MaxUint64, func(d *fsm.Driver) bool {
		for _, a := range d.Attempts {
			recordHost(a.AgentID, a.AgentHost)
		}
		remaining--
		return remaining > 0
	})
	return hosts
}

// sumResources sums up by name the resources of an agent in the given state, and lists those that are reserved for other
// roles. All that is used counts as Others. all is sorted by name, and refined is its part with refined reservations.
func (l *AgentList) sumResources(all, refined []mesosapi.Resource, state string) (sums []api.AgentResource, reserved []api.Reservation) {
	for i := range all {
		r := &all[i]
		if len(sums) == 0 || sums[len(sums)-1].Name != r.Name {
			sums = append(sums, api.AgentResource{Name: r.Name})
		}
		total := &sums[len(sums)-1]
		total.Total += r.Total
		total.Others += r.Used
		switch {
		case !r.OpenTo(l.cfg.Role):
			reserved = append(reserved, api.Reservation{Role: r.Role, Name: r.Name, Total: r.Total})
		case state == api.AgentActive:
			total.Free += max(0, r.Total-r.Used)
			// Mesos does not offer refined reservations to the nodes, so they are not free.
			for _, part := range refined {
				if part.Name == r.Name && part.Role == r.Role {
					total.Free = max(0, total.Free-(part.Total-part.Used))
				}
			}
		}
	}
	return sums, reserved
}

// usedByUs returns this cluster's part of the used amount of a resource. ours is nil if it runs nothing on the agent.
func (l *AgentList) usedByUs(ours *usage, name string, used float64) float64 {
	if ours == nil {
		return 0
	}
	mine := ours.used[name]
	// The state doesn't record the GPUs of drivers, so look those up if some GPUs are unaccounted for.
	if name == "gpus" && used > mine && l.cfg.GPUs != nil {
		for _, d := range ours.drivers {
			mine += l.cfg.GPUs(d)
		}
	}
	return min(mine, used) // the state and the master may disagree about tasks that are launching or have just ended
}

// normalize rounds the amounts to three decimals, as Mesos does, and sorts the standard resources first.
func normalize(all []api.AgentResource) {
	for i := range all {
		for _, n := range []*float64{&all[i].Total, &all[i].Ours, &all[i].Others, &all[i].Free} {
			*n = math.Round(*n*1000) / 1000
		}
	}
	slices.SortStableFunc(all, func(a, b api.AgentResource) int { return resourceRank(a.Name) - resourceRank(b.Name) })
}

// resourceRank returns the position of a standard resource in lists. All other resources come last.
func resourceRank(name string) int {
	if i := slices.Index([]string{"cpus", "mem", "gpus", "disk"}, name); i >= 0 {
		return i
	}
	return 4
}
