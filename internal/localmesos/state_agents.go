package localmesos

import (
	"encoding/json"
	"iter"
	"slices"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

// This file builds the JSON documents about agents: the master's list of them, its registry, and each agent's own
// state. See state.go for the conventions.

// slavesJSON returns the document of GET /slaves. It holds mu for one agent at a time, because describing thousands at
// once would hold up everything else.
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

// slavesDoc is slavesJSON for callers that hold mu.
func (m *Mesos) slavesDoc() object { return m.describeAgents(slices.Values(m.agents)) }

// describeAgents lists the registered agents, and those from the registry that have yet to re-register. mu must be held
// whenever agents yields one.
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

// json describes an agent as the master sees it.
func (a *agent) json() object {
	reserved, reservedFull := object{}, map[string]mesos.Resources{}
	var unreservedTotal mesos.Resources
	for i := range a.total {
		if role := a.total[i].GetRole(); role != unreserved {
			reservedFull[role] = append(reservedFull[role], a.total[i])
			reserved[role] = resourcesJSON(reservedFull[role])
		} else {
			unreservedTotal.Add1(a.total[i])
		}
	}
	doc := object{
		"id": a.id, "pid": a.pid(), "hostname": a.hostname, "port": address(a.m.servers[0].addr).Port,
		"active": a.connected && !a.draining && !a.deactivated, "deactivated": a.draining || a.deactivated,
		"version": mesosVersion, "registered_time": unixSeconds(a.registeredAt), "attributes": attributesJSON(a.attributes),
		"resources": resourcesJSON(a.total), "used_resources": resourcesJSON(a.used), "offered_resources": resourcesJSON(a.offered),
		"reserved_resources": reserved, "unreserved_resources": resourcesJSON(unreservedTotal),
		"reserved_resources_full": encodeNow(reservedFull), "unreserved_resources_full": encodeNow(unreservedTotal),
		"used_resources_full": encodeNow(a.used), "offered_resources_full": encodeNow(a.offered),
		"capabilities": []string{"MULTI_ROLE", "HIERARCHICAL_ROLE", "RESERVATION_REFINEMENT"},
	}
	if state := a.drainState(); state != "" {
		doc["estimated_drain_start_time_seconds"] = unixSeconds(a.drainingAt)
		doc["drain_info"] = object{"state": state, "config": object{"mark_gone": false}}
	}
	return doc
}

// encodeNow encodes v at once, while mu is still held. Resources are modified in place, so a document must not refer to
// them.
func encodeNow(v any) json.RawMessage {
	data, err := json.Marshal(v)
	if err != nil {
		panic(err) // resources can always be encoded
	}
	return data
}

// drainState returns Mesos' name for the progress of draining, or "" if the agent is not being drained.
func (a *agent) drainState() string {
	switch {
	case !a.draining:
		return ""
	case len(a.tasks)+len(a.executors) > 0:
		return "DRAINING"
	}
	return "DRAINED"
}

// registryJSON returns the document of GET /registrar(1)/registry. The registry is what a master remembers after a
// failover: the admitted, unreachable and gone agents, and the machines that are scheduled for maintenance.
func (m *Mesos) registryJSON() any {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.master.server == nil {
		return object{}
	}
	var admitted, unreachable, gone, machines []object
	for _, a := range m.agents {
		id := object{"value": a.id}
		since, isUnreachable := m.master.unreachable[a.id]
		switch {
		case !m.master.gone[a.id].IsZero():
			gone = append(gone, object{"id": id, "timestamp": object{"nanoseconds": m.master.gone[a.id].UnixNano()}})
		case isUnreachable:
			unreachable = append(unreachable, object{"id": id, "timestamp": object{"nanoseconds": since.UnixNano()}})
		default:
			admitted = append(admitted, object{"info": object{"id": id, "hostname": a.hostname}})
		}
		if a.unavailability != nil {
			machines = append(machines, object{"info": object{
				"id":   object{"hostname": a.hostname, "ip": address(m.servers[0].addr).IP},
				"mode": "DRAINING", "unavailability": a.unavailability,
			}})
		}
	}
	return object{
		"master": object{"info": m.masterInfo()}, "slaves": object{"slaves": admitted}, "unreachable": object{"slaves": unreachable},
		"gone": object{"slaves": gone}, "machines": object{"machines": machines},
	}
}

// agentStateJSON returns the document of an agent's own GET /state. Clients find a task's sandbox there, as the
// directory of its executor. The caller holds mu.
func (m *Mesos) agentStateJSON(a *agent) object {
	// Collect the executors by framework ID. As in Mesos, each command task has an executor of its own.
	current, ended := map[string][]object{}, map[string][]object{}
	for _, at := range a.tasks {
		if at.executor == nil && at.sandbox != "" {
			current[at.frameworkID] = append(current[at.frameworkID], at.json("tasks"))
		}
	}
	for _, e := range a.executors {
		current[e.frameworkID] = append(current[e.frameworkID], e.json())
	}
	for _, at := range a.completedTasks {
		if at.sandbox != "" {
			ended[at.frameworkID] = append(ended[at.frameworkID], at.json("completed_tasks"))
		}
	}
	for _, e := range a.completedExecutors {
		ended[e.frameworkID] = append(ended[e.frameworkID], e.json())
	}
	for id := range ended {
		if current[id] == nil {
			current[id] = []object{}
		}
	}
	frameworks, completed := []object{}, []object{}
	for id, list := range current {
		doc := object{"id": id, "name": a.frameworks[id].GetName(), "executors": sortByID(list), "completed_executors": ended[id]}
		if len(list) > 0 {
			frameworks = append(frameworks, doc)
		} else {
			completed = append(completed, doc)
		}
	}
	return object{
		"id": a.id, "pid": a.pid(), "hostname": a.hostname, "version": mesosVersion,
		"attributes": attributesJSON(a.attributes), "resources": resourcesJSON(a.total),
		"flags": object{"work_dir": m.workDir}, "frameworks": sortByID(frameworks), "completed_frameworks": sortByID(completed),
	}
}

// json describes the command executor that Mesos would have started for this task. tasksKey is the member under which
// the executor lists the task.
func (at *agentTask) json(tasksKey string) object {
	return object{
		"id": at.executorID, "name": at.info.Name, "source": at.id(), "container": at.containerID, "directory": at.sandbox,
		tasksKey: []object{at.taskJSON()},
	}
}

// taskJSON describes a task as its agent knows it.
func (at *agentTask) taskJSON() object {
	return object{"id": at.id(), "name": at.info.Name, "state": at.state.String(), "slave_id": at.agent.id, "framework_id": at.frameworkID}
}

// json describes a custom executor with its tasks.
func (e *executor) json() object {
	queued, tasks := []object{}, []object{}
	for _, at := range e.tasks {
		if at.queued {
			queued = append(queued, at.taskJSON())
		} else {
			tasks = append(tasks, at.taskJSON())
		}
	}

	return object{
		"id": e.executorID, "name": e.info.GetName(), "source": e.info.GetSource(), "container": e.containerID, "directory": e.sandbox,
		"queued_tasks": queued, "tasks": tasks, "completed_tasks": describeAll(e.completed, (*agentTask).taskJSON),
	}
}
