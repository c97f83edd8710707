package query

import (
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// usage is what this cluster runs on one agent, according to the replicated state.
type usage struct {
	host      string
	drivers   []*fsm.Driver
	executors []api.AgentTask
	used      map[string]float64 // by the name of the resource; memory is in MiB
}

func (u *usage) addResources(cpus, mem, gpus float64) {
	u.used["cpus"] += cpus
	u.used["mem"] += mem
	u.used["gpus"] += gpus
}

func (u *usage) addExecutor(executor api.AgentTask, gpus int64) {
	u.executors = append(u.executors, executor)
	u.addResources(executor.Cores, float64(executor.MemMiB), float64(gpus))
}

// usageByAgent returns what this cluster runs, by agent ID.
func usageByAgent(v *fsm.View) map[string]*usage {
	return usageOfAgents(v, func(string) bool { return true })
}

// usageOfAgents is like usageByAgent, but only for the agents for whose ID isWanted returns true.
func usageOfAgents(v *fsm.View, isWanted func(agent string) bool) map[string]*usage {
	all := make(map[string]*usage)
	usageOf := func(agent, host string) *usage {
		u := all[agent]
		if u == nil {
			u = &usage{host: host, used: make(map[string]float64)}
			all[agent] = u
		}
		return u
	}
	for d := range v.Active {
		a := d.Current()
		if !isWanted(a.AgentID) {
			continue
		}
		u := usageOf(a.AgentID, a.AgentHost)
		u.drivers = append(u.drivers, d)
		u.addResources(d.Cores, float64(d.MemMiB), 0) // the state does not record a driver's GPUs
	}
	for a := range v.Apps {
		for _, e := range a.AgentExecutors { // those of fine-grained mode
			if !isWanted(e.AgentId) {
				continue
			}
			task := api.AgentTask{App: a.ID, ID: e.AgentId, State: string(fsm.ExecutorRunning), Cores: e.Cpus, MemMiB: e.MemMib}
			usageOf(e.AgentId, e.Host).addExecutor(task, 0)
		}
		v.Live(a.ID, func(e *fsm.Executor) bool {
			if !isWanted(e.AgentID) {
				return true
			}
			cores := float64(e.Cores) + e.CPUs // covers both executors and fine-grained tasks
			task := api.AgentTask{
				App: a.ID, ID: e.TaskID(), Name: Redact(e.Name), State: string(e.State), Cores: cores, MemMiB: e.MemMiB,
			}
			usageOf(e.AgentID, e.Host).addExecutor(task, e.GPUs)
			return true
		})
	}
	return all
}

// tasks lists the drivers and executors of u. u may be nil.
func (u *usage) tasks() (drivers, executors []api.AgentTask) {
	if u == nil {
		return nil, nil
	}
	for _, d := range u.drivers {
		task := api.AgentTask{ID: d.ID, Name: Redact(d.Name), State: string(d.State), Cores: d.Cores, MemMiB: d.MemMiB}
		drivers = append(drivers, task)
	}
	return drivers, u.executors
}

// hidePrivateText leaves only the IDs, states and amounts of the jobs on a that the view seen hides.
func hidePrivateText(a *api.Agent, seen *fsm.View) {
	if seen == seen.Whole() {
		return
	}
	for i := range a.Drivers {
		if _, shown := seen.Driver(a.Drivers[i].ID); !shown {
			a.Drivers[i].Name = ""
		}
	}
	for i := range a.Executors {
		if _, shown := seen.App(a.Executors[i].App); !shown {
			a.Executors[i].Name = ""
		}
	}
	for i := range a.Exclusions {
		if _, shown := seen.App(a.Exclusions[i].App); !shown {
			a.Exclusions[i].Reason = ""
		}
	}
}

// exclusions returns the exclusions of the running applications, by agent ID and by host name in lower case. Each
// exclusion is in only one of the maps.
func (l *AgentList) exclusions(v *fsm.View) (byAgent, byHost map[string][]api.HostExclusion) {
	byAgent, byHost = make(map[string][]api.HostExclusion), make(map[string][]api.HostExclusion)
	if l.cfg.Apps == nil {
		return byAgent, byHost
	}
	apps := l.cfg.Apps(v).Applications
	for i := range apps {
		if apps[i].Over() {
			continue
		}
		for _, x := range apps[i].Exclusions {
			e := api.HostExclusion{App: apps[i].ID, Until: x.Until, Reason: x.Reason}
			switch {
			case x.AgentID != "":
				byAgent[x.AgentID] = append(byAgent[x.AgentID], e)
			case x.Host != "*": // "*" only means that the application's driver is disconnected
				byHost[strings.ToLower(x.Host)] = append(byHost[strings.ToLower(x.Host)], e)
			}
		}
	}
	return byAgent, byHost
}
