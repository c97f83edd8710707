package localmesos

import (
	"encoding/binary"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

// This file builds the JSON documents of the master's endpoints, such as /state and /frameworks. Those about agents
// are in state_agents.go. The documents have Mesos' field names, so that its tools can read them, but omit fields that
// would always be empty here.
//
// Unless noted, a method that returns a whole document takes Mesos.mu, and its helpers expect mu to be held. The
// document is encoded after mu is released, so it must not refer to state that is modified in place.

// mesosVersion is the version of Mesos whose behavior this package follows.
const mesosVersion = "1.11.0"

// object is a JSON object.
type object = map[string]any

// describeAll returns the result of describe for each element of list. It is never nil, so that JSON has [] and not null.
func describeAll[T, D any](list []T, describe func(T) D) []D {
	all := make([]D, len(list))
	for i, x := range list {
		all[i] = describe(x)
	}
	return all
}

// versionJSON returns the document of GET /version.
func versionJSON() object {
	return object{"version": mesosVersion, "build_user": "localmesos", "git_tag": mesosVersion}
}

// masterInfo describes the leading master, of which there must be one. The caller holds mu.
func (m *Mesos) masterInfo() *mesos.MasterInfo {
	s := m.master.server
	a := address(s.addr)
	info := &mesos.MasterInfo{
		ID: m.master.id, Port: new(uint32(a.Port)), PID: new("master@" + s.addr), Hostname: a.Hostname, Address: &a,
		Version: new(mesosVersion), Capabilities: []mesos.MasterInfo_Capability{{Type: mesos.MasterInfo_Capability_AGENT_UPDATE}},
	}
	if ip := net.ParseIP(a.GetHostname()).To4(); ip != nil {
		// The number is in network byte order, read as little-endian.
		info.IP = binary.LittleEndian.Uint32(ip)
	}
	return info
}

// stateJSON returns the document of GET /state, which includes those of /frameworks and /slaves.
func (m *Mesos) stateJSON() any {
	m.mu.Lock()
	defer m.mu.Unlock()
	doc := m.frameworksDoc("")
	s := m.master.server
	if s == nil { // the leader was stopped meanwhile
		return object{"version": mesosVersion}
	}
	host := *address(s.addr).Hostname
	active, deactivated := 0, 0
	for _, a := range m.agents {
		switch {
		case a.connected && (a.draining || a.deactivated):
			deactivated++
		case a.connected:
			active++
		}
	}
	maps.Copy(doc, object{
		"version": mesosVersion, "id": m.master.id, "pid": "master@" + s.addr, "hostname": host,
		"leader":      "master@" + s.addr,
		"leader_info": object{"id": m.master.id, "pid": "master@" + s.addr, "port": address(s.addr).Port, "hostname": host},
		"start_time":  unixSeconds(m.started), "elected_time": unixSeconds(m.master.elected),
		"activated_slaves": active, "unreachable_slaves": len(m.master.unreachable),
		"deactivated_slaves": deactivated, "flags": object{"work_dir": m.workDir}, "orphan_tasks": []any{},
	})
	maps.Copy(doc, m.slavesDoc())
	return doc
}

// resourcesJSON returns resources by name. Scalars are summed across reservations, and the four standard ones are
// always present.
func resourcesJSON(rs mesos.Resources) object {
	doc := object{"cpus": 0.0, "mem": 0.0, "disk": 0.0, "gpus": 0.0}
	for i := range rs {
		r := &rs[i]
		if r.GetType() == mesos.SCALAR {
			old, _ := doc[r.Name].(float64)
			doc[r.Name] = old + r.GetScalar().GetValue()
		} else {
			doc[r.Name] = formatValue(r)
		}
	}
	return doc
}

// attributesJSON returns attributes by name. Ranges and sets become text.
func attributesJSON(attributes []mesos.Attribute) object {
	doc := object{}
	for _, a := range attributes {
		switch a.Type {
		case mesos.SCALAR:
			doc[a.Name] = a.GetScalar().GetValue()
		case mesos.TEXT:
			doc[a.Name] = a.GetText().GetValue()
		default:
			doc[a.Name] = formatValue(&mesos.Resource{Type: a.Type.Enum(), Ranges: a.Ranges, Set: a.Set})
		}
	}
	return doc
}

// frameworksJSON returns the document of GET /frameworks, for the framework with this ID, or for all if id is empty.
func (m *Mesos) frameworksJSON(id string) any {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.frameworksDoc(id)
}

// frameworksDoc is frameworksJSON for callers that hold mu.
func (m *Mesos) frameworksDoc(id string) object {
	return object{
		"frameworks":              frameworkList(m.master.frameworks, id),
		"completed_frameworks":    frameworkList(m.master.completed, id),
		"unregistered_frameworks": []any{},
	}
}

// frameworkList describes the framework in all that has this ID, or all of them if id is empty.
func frameworkList(all map[string]*framework, id string) []object {
	if id == "" {
		return describeAll(sortedFrameworks(all), (*framework).json)
	}
	if f := all[id]; f != nil {
		return []object{f.json()}
	}
	return []object{}
}

// sortedFrameworks returns the frameworks in order of their IDs.
func sortedFrameworks(all map[string]*framework) []*framework {
	return slices.SortedFunc(maps.Values(all), func(x, y *framework) int { return strings.Compare(x.id, y.id) })
}

// json describes a framework with its tasks.
func (f *framework) json() object {
	capabilities := describeAll(f.info.Capabilities, func(c mesos.FrameworkInfo_Capability) string { return c.Type.String() })
	tasks := describeAll(f.sortedTasks(), (*task).json)
	unreachable := describeAll(slices.Collect(maps.Values(f.unreachable)), (*task).json)
	var used mesos.Resources
	for _, t := range f.tasks {
		if t.holdsResources {
			used.Add(t.resources...)
		}
	}

	return object{
		"id": f.id, "name": f.info.Name, "user": f.info.User, "principal": f.info.GetPrincipal(),
		"hostname": f.info.GetHostname(), "webui_url": f.info.GetWebUiURL(), "labels": f.info.Labels.GetLabels(),
		"active": f.stream != nil, "connected": f.stream != nil, "recovered": f.recovered,
		"failover_timeout": f.info.GetFailoverTimeout(), "checkpoint": f.info.GetCheckpoint(),
		"registered_time": unixSeconds(f.registered), "reregistered_time": unixSeconds(f.reregistered),
		"unregistered_time": unixSeconds(f.unregistered),
		"roles":             f.roles(), "capabilities": capabilities, "used_resources": resourcesJSON(used), "resources": resourcesJSON(used),
		"tasks": tasks, "unreachable_tasks": sortByID(unreachable), "completed_tasks": describeAll(f.completed, (*task).json),
	}
}

// sortByID sorts objects in place by their member "id", and returns them.
func sortByID(objects []object) []object {
	slices.SortFunc(objects, func(x, y object) int { return strings.Compare(x["id"].(string), y["id"].(string)) })
	return objects
}

// json describes a task as the master knows it.
func (t *task) json() object {
	statuses := []object{}
	for i := range t.statuses {
		s := &t.statuses[i]
		doc := object{"state": s.GetState().String(), "timestamp": s.GetTimestamp()}
		if s.ContainerStatus != nil {
			doc["container_status"] = object{"container_id": object{"value": s.ContainerStatus.GetContainerID().GetValue()}}
		}
		statuses = append(statuses, doc)
	}
	executor := t.info.GetExecutor().GetExecutorID().Value
	labels := describeAll(t.info.GetLabels().GetLabels(), func(l mesos.Label) object { return object{"key": l.Key, "value": l.GetValue()} })
	return object{
		"id": t.id(), "name": t.info.Name, "framework_id": t.frameworkID, "executor_id": executor, "slave_id": t.agent.id,
		"state": t.state.String(), "role": t.role, "resources": resourcesJSON(t.resources), "statuses": statuses, "labels": labels,
	}
}

// tasksJSON returns the document of GET /tasks: the current and the completed tasks of all frameworks.
func (m *Mesos) tasksJSON() any {
	m.mu.Lock()
	defer m.mu.Unlock()
	var tasks []*task
	for _, f := range slices.Concat(sortedFrameworks(m.master.frameworks), sortedFrameworks(m.master.completed)) {
		tasks = append(tasks, slices.Concat(f.sortedTasks(), f.completed)...)
	}
	return object{"tasks": describeAll(tasks, (*task).json)}
}

// metricsJSON returns the document of GET /metrics/snapshot of master i. A standby reports only its uptime, and that it
// is not elected.
func (m *Mesos) metricsJSON(i int) object {
	m.mu.Lock()
	defer m.mu.Unlock()
	doc := object{"master/elected": 0, "master/uptime_secs": time.Since(m.started).Seconds()}
	if m.leader != i {
		return doc
	}
	var active, tasks, connected int
	for _, a := range m.agents {
		if a.connected {
			active++
		}
	}
	for _, f := range m.master.frameworks {
		tasks += len(f.tasks)
		if f.stream != nil {
			connected++
		}
	}
	doc["master/elected"] = 1
	doc["master/slaves_active"] = active
	doc["master/slaves_unreachable"] = len(m.master.unreachable)
	doc["master/frameworks_connected"] = connected
	doc["master/frameworks_disconnected"] = len(m.master.frameworks) - connected
	doc["master/outstanding_offers"] = len(m.master.offers)
	doc["master/tasks_running"] = tasks
	return doc
}
