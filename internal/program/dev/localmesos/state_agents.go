package localmesos

import (
	"encoding/json"
	"iter"
	"slices"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

// slavesJSON locks for one agent at a time, because describing thousands would hold up everything else.
func (m *Mesos) slavesJSON() any {
	return m.describeAgents(func(yield func(*agent) bool) {
		for _, a := range m.agents {
			m.mu.Lock()
			more := yield(a)
			m.mu.Unlock()
			if !more {
				return
			}
		}
	})
}

func (m *Mesos) slavesDoc() object { return m.describeAgents(slices.Values(m.agents)) }

func (m *Mesos) describeAgents(agents iter.Seq[*agent]) object {
	slaves, recovered := []object{}, []object{}
	for a := range agents {
		switch {
		case a.registered:
			slaves = append(slaves, a.json())
		case m.master.recovered[a.id]:
			recovered = append(recovered, object{"id": a.id, "hostname": a.hostname, "attributes": attributesJSON(a.attributes)})
		}
	}
	return object{"slaves": slaves, "recovered_slaves": recovered}
}

func (a *agent) json() object {
	reserved, reservedFull := object{}, map[string]mesos.Resources{}
	var free mesos.Resources
	for i := range a.total {
		if role := a.total[i].GetRole(); role != unreserved {
			reservedFull[role] = append(reservedFull[role], a.total[i])
			reserved[role] = resourcesJSON(reservedFull[role])
		} else {
			free.Add1(a.total[i])
		}
	}
	doc := object{
		"id": a.id, "pid": a.pid(), "hostname": a.hostname, "port": address(a.m.servers[0].addr).Port,
		"active": a.connected && !a.draining && !a.deactivated, "deactivated": a.draining || a.deactivated,
		"version": version, "registered_time": unixSeconds(a.registeredAt), "attributes": attributesJSON(a.attributes),
		"resources": resourcesJSON(a.total), "used_resources": resourcesJSON(a.used), "offered_resources": resourcesJSON(a.offered),
		"reserved_resources": reserved, "unreserved_resources": resourcesJSON(free),
		"reserved_resources_full": encoded(reservedFull), "unreserved_resources_full": encoded(free),
		"used_resources_full": encoded(a.used), "offered_resources_full": encoded(a.offered),
		"capabilities": []string{"MULTI_ROLE", "HIERARCHICAL_ROLE", "RESERVATION_REFINEMENT"},
	}
	if state := a.drainState(); state != "" {
		doc["estimated_drain_start_time_seconds"] = unixSeconds(a.drainingAt)
		doc["drain_info"] = object{"state": state, "config": object{"mark_gone": false}}
	}
	return doc
}

// encoded takes a JSON snapshot of v, because resources are modified in place.
func encoded(v any) json.RawMessage {
	data, err := json.Marshal(v)
	if err != nil {
		panic(err) // resources can always be encoded
	}
	return data
}

func (a *agent) drainState() string {
	switch {
	case !a.draining:
		return ""
	case len(a.runs)+len(a.executors) > 0:
		return "DRAINING"
	}
	return "DRAINED"
}

// registryJSON is what a master remembers of its agents after a failover.
func (m *Mesos) registryJSON() any {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.master.server == nil {
		return object{}
	}
	var admitted, unreachable, gone, machines []object
	for _, a := range m.agents {
		id := object{"value": a.id}
		since, lost := m.master.lost[a.id]
		switch {
		case !m.master.gone[a.id].IsZero():
			gone = append(gone, object{"id": id, "timestamp": object{"nanoseconds": m.master.gone[a.id].UnixNano()}})
		case lost:
			unreachable = append(unreachable, object{"id": id, "timestamp": object{"nanoseconds": since.UnixNano()}})
		default:
			admitted = append(admitted, object{"info": object{"id": id, "hostname": a.hostname}})
		}
		if a.unavailable != nil {
			machines = append(machines, object{"info": object{
				"id": object{"hostname": a.hostname, "ip": address(m.servers[0].addr).IP}, "mode": "DRAINING", "unavailability": a.unavailable,
			}})
		}
	}
	return object{
		"master": object{"info": m.masterInfo()}, "slaves": object{"slaves": admitted}, "unreachable": object{"slaves": unreachable},
		"gone": object{"slaves": gone}, "machines": object{"machines": machines},
	}
}

// agentStateJSON returns the state of an agent. The sandbox of each task is its
// executor's directory.
func (m *Mesos) agentStateJSON(a *agent) object {
	current, past := map[string][]object{}, map[string][]object{}
	for _, r := range a.runs {
		if r.exec == nil && r.sandbox != "" {
			current[r.frameworkID] = append(current[r.frameworkID], r.json("tasks"))
		}
	}
	for _, e := range a.executors {
		current[e.frameworkID] = append(current[e.frameworkID], e.json())
	}
	for _, r := range a.past {
		if r.sandbox != "" {
			past[r.frameworkID] = append(past[r.frameworkID], r.json("completed_tasks"))
		}
	}
	for _, e := range a.pastExecs {
		past[e.frameworkID] = append(past[e.frameworkID], e.json())
	}
	for id := range past {
		if current[id] == nil {
			current[id] = []object{}
		}
	}
	frameworks, completed := []object{}, []object{}
	for id, list := range current {
		doc := object{"id": id, "name": a.frameworks[id].GetName(), "executors": sortByID(list), "completed_executors": past[id]}
		if len(list) > 0 {
			frameworks = append(frameworks, doc)
		} else {
			completed = append(completed, doc)
		}
	}
	return object{
		"id": a.id, "pid": a.pid(), "hostname": a.hostname, "version": version,
		"attributes": attributesJSON(a.attributes), "resources": resourcesJSON(a.total),
		"flags": object{"work_dir": m.workDir}, "frameworks": sortByID(frameworks), "completed_frameworks": sortByID(completed),
	}
}

func (r *run) json(tasks string) object {
	return object{
		"id": r.executorID, "name": r.info.Name, "source": r.id(), "container": r.containerID, "directory": r.sandbox,
		tasks: []object{r.taskJSON()},
	}
}

func (r *run) taskJSON() object {
	return object{"id": r.id(), "name": r.info.Name, "state": r.state.String(), "slave_id": r.agent.id, "framework_id": r.frameworkID}
}

func (e *executor) json() object {
	queued, tasks, completed := []object{}, []object{}, []object{}
	for _, r := range e.tasks {
		if r.queued {
			queued = append(queued, r.taskJSON())
		} else {
			tasks = append(tasks, r.taskJSON())
		}
	}
	for _, r := range e.completed {
		completed = append(completed, r.taskJSON())
	}
	return object{
		"id": e.executorID, "name": e.info.GetName(), "source": e.info.GetSource(), "container": e.containerID, "directory": e.sandbox,
		"queued_tasks": queued, "tasks": tasks, "completed_tasks": completed,
	}
}
