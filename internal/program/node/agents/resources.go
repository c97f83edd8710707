package agents

import (
	"math"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/operator"
)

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
