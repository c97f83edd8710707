package mesosapi

import (
	"cmp"
	"strings"
	"time"
)

// This file decodes the master's registry, from which Client.Agents learns about lost agents and maintenance.

// registryJSON is what a master's registry says about agents that are not in /slaves, and about
// maintenance.
type registryJSON struct {
	Master            *struct{} // nil if the master that responded is not the leader
	Unreachable, Gone struct{ Slaves []lostAgentJSON }
	Machines          struct {
		Machines []struct {
			Info struct {
				ID             machineID
				Mode           string
				Unavailability struct {
					Start    nanoseconds
					Duration *nanoseconds
				}
			}
		}
	}
}

// lostAgentJSON is the registry's entry for an agent that is unreachable or gone.
type lostAgentJSON struct {
	ID        struct{ Value string }
	Timestamp nanoseconds
}

// nanoseconds is the JSON form of Mesos' TimeInfo and DurationInfo.
type nanoseconds struct{ Nanoseconds int64 }

// time interprets n as a Unix time. It returns the zero Time if n is not set.
func (n nanoseconds) time() time.Time {
	if n.Nanoseconds == 0 {
		return time.Time{}
	}
	return time.Unix(0, n.Nanoseconds)
}

// mergeInto returns agents with the registry's information added: an entry for each unreachable or gone agent and for
// each machine that is down, and the maintenance windows of the other agents. machines has the machine of each
// registered agent, by agent ID.
func (r *registryJSON) mergeInto(agents []Agent, machines map[string]machineID) []Agent {
	listed := make(map[string]bool, len(agents)) // an agent may be lost between the two requests
	for i := range agents {
		listed[agents[i].ID] = true
	}
	for state, lostAgents := range map[State][]lostAgentJSON{Unreachable: r.Unreachable.Slaves, Gone: r.Gone.Slaves} {
		for _, lost := range lostAgents {
			if !listed[lost.ID.Value] {
				agents = append(agents, Agent{ID: lost.ID.Value, State: state, Since: lost.Timestamp.time()})
			}
		}
	}
	planned := make(map[machineID]Window)
	for _, m := range r.Machines.Machines {
		host := cmp.Or(m.Info.ID.Hostname, m.Info.ID.IP)
		w := Window{Begin: time.Unix(0, m.Info.Unavailability.Start.Nanoseconds)}
		if length := m.Info.Unavailability.Duration; length != nil {
			w.End = w.Begin.Add(time.Duration(length.Nanoseconds))
		}
		switch m.Info.Mode {
		case "DOWN":
			agents = append(agents, Agent{Host: host, State: Down, Maintenance: w})
		case "DRAINING": // Mesos' mode for a machine that has a maintenance schedule, but is not down
			planned[machineID{strings.ToLower(m.Info.ID.Hostname), m.Info.ID.IP}] = w
		}
	}
	for i := range agents {
		if w, found := planned[machines[agents[i].ID]]; found {
			agents[i].Maintenance = w
		}
	}
	return agents
}
