package agents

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
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/operator"
)

const (
	// lostFor is how long a lost agent is listed. Masters remember them for weeks.
	lostFor = 24 * time.Hour
	// driversSearched is how many recent drivers are searched for a lost agent's host name.
	driversSearched = 10_000
)

// agent is the master's report on one agent, prepared for searching and sorting.
type agent struct {
	api.Agent
	key  string // sort key
	text string // for searches, in lower case
}

var numbers = regexp.MustCompile("[0-9]+")

// newAgent builds the sort key and search text, so a's ID, host, state and attributes must already be set.
func newAgent(a api.Agent) agent {
	out := agent{Agent: a}
	key := "0" + numbers.ReplaceAllStringFunc(strings.ToLower(a.Host), func(n string) string { // agent-9 before agent-10
		return strings.Repeat("0", max(0, 10-len(n))) + n
	})
	if lost(a.State) && a.Since != nil { // most recently lost first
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

func lost(state string) bool { return state == api.AgentUnreachable || state == api.AgentGone }

// read converts the master's response to a sorted list of agents.
func (l *List) read(said []operator.Agent) []agent {
	v := l.cfg.View()
	now := l.cfg.Clock()
	run, oldest := running(v), now.Add(-lostFor)
	hosts := l.hosts(v, said, run)
	out := make([]agent, 0, len(said))
	for i := range said {
		s := &said[i]
		a := api.Agent{ID: s.ID, Host: cmp.Or(s.Host, hosts[s.ID]), State: string(s.State), Version: s.Version}
		if lost(a.State) && s.Since.Before(oldest) && run[s.ID] == nil {
			continue
		}
		if !s.Since.IsZero() {
			a.Since = new(s.Since.UTC())
		}
		setMaintenance(&a, s.Maintenance, now)
		for name, value := range s.Attributes {
			if a.Attributes == nil {
				a.Attributes = make(map[string]string, len(s.Attributes))
			}
			if number, ok := value.(float64); ok {
				value = strconv.FormatFloat(number, 'f', -1, 64)
			}
			a.Attributes[name] = fmt.Sprint(value)
		}
		l.count(&a, s.Resources, s.Refined, run[s.ID])
		out = append(out, newAgent(a))
	}
	slices.SortFunc(out, func(a, b agent) int { return cmp.Compare(a.key, b.key) })
	return out
}

// setMaintenance records an agent's maintenance window, unless that is over, and changes the agent's state
// while placement avoids it.
func setMaintenance(a *api.Agent, w operator.Window, now time.Time) {
	over := !w.End.IsZero() && !now.Before(w.End)
	if w.Begin.IsZero() || over && a.State != api.AgentDown {
		return
	}
	a.Maintenance = &api.Maintenance{Begin: w.Begin.UTC()}
	u := &mesos.Unavailability{Start: mesos.TimeInfo{Nanoseconds: w.Begin.UnixNano()}}
	if !w.End.IsZero() {
		a.Maintenance.End = new(w.End.UTC())
		u.Duration = &mesos.DurationInfo{Nanoseconds: w.End.Sub(w.Begin).Nanoseconds()}
	}
	if a.State == api.AgentActive && mesosutil.InMaintenance(u, now) {
		a.State, a.Since = api.AgentMaintenance, nil
	}
}

// hosts finds the host names of the agents that the master knows only by ID.
func (l *List) hosts(v *fsm.View, said []operator.Agent, run map[string]*usage) map[string]string {
	hosts := make(map[string]string)
	for i := range said {
		if said[i].Host == "" {
			hosts[said[i].ID] = ""
		}
	}
	if len(hosts) == 0 {
		return nil
	}
	learn := func(id, host string) {
		if old, wanted := hosts[id]; wanted && old == "" {
			hosts[id] = host
		}
	}
	l.mu.Lock()
	known := l.known
	l.mu.Unlock()
	if known != nil {
		for i := range known.agents {
			learn(known.agents[i].ID, known.agents[i].Host)
		}
	}
	for id, o := range run {
		learn(id, o.host)
	}
	v.Apps(func(a *fsm.App) bool {
		for _, on := range a.Agents {
			learn(on.Id, on.Host)
		}
		return true
	})
	left := driversSearched
	v.Before(math.MaxUint64, func(d *fsm.Driver) bool {
		for _, a := range d.Attempts {
			learn(a.AgentID, a.AgentHost)
		}
		left--
		return left > 0
	})
	return hosts
}

// count fills in the resources of an agent.
func (l *List) count(a *api.Agent, all, refined []operator.Resource, run *usage) {
	for i := range all {
		r := &all[i]
		if len(a.Resources) == 0 || a.Resources[len(a.Resources)-1].Name != r.Name { // they are sorted
			a.Resources = append(a.Resources, api.AgentResource{Name: r.Name})
		}
		sum := &a.Resources[len(a.Resources)-1]
		sum.Total += r.Total
		sum.Others += r.Used
		switch {
		case !r.OpenTo(l.cfg.Role):
			a.Reserved = append(a.Reserved, api.Reservation{Role: r.Role, Name: r.Name, Total: r.Total})
		case a.State == api.AgentActive:
			sum.Free += max(0, r.Total-r.Used)
			for _, part := range refined { // Mesos does not offer it to the nodes
				if part.Name == r.Name && part.Role == r.Role {
					sum.Free = max(0, sum.Free-(part.Total-part.Used))
				}
			}
		}
	}
	for i := range a.Resources {
		r := &a.Resources[i]
		if run != nil {
			mine := run.used[r.Name]
			if r.Name == "gpus" && r.Others > mine && l.cfg.GPUs != nil {
				for _, d := range run.drivers {
					mine += l.cfg.GPUs(d)
				}
			}
			// The state and the master may disagree about tasks that are launching or have just ended.
			r.Ours = min(mine, r.Others)
			r.Others -= r.Ours
		}
	}
	normalize(a.Resources)
}

// normalize rounds the amounts as Mesos does, and sorts the standard resources first.
func normalize(all []api.AgentResource) {
	for i := range all {
		for _, n := range []*float64{&all[i].Total, &all[i].Ours, &all[i].Others, &all[i].Free} {
			*n = math.Round(*n*1000) / 1000
		}
	}
	slices.SortStableFunc(all, func(a, b api.AgentResource) int { return rank(a.Name) - rank(b.Name) })
}

func rank(name string) int {
	if i := slices.Index([]string{"cpus", "mem", "gpus", "disk"}, name); i >= 0 {
		return i
	}
	return 4
}
