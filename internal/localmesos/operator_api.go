package localmesos

import (
	"encoding/json"
	"net/http"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

// operatorAPI serves POST /api/v1 of a master, in JSON only. It supports GET_FRAMEWORKS and the calls that take an
// agent out of service or bring it back, and responds to all others with 501.
func (m *Mesos) operatorAPI(w http.ResponseWriter, r *http.Request) {
	type agentID struct {
		ID struct{ Value string } `json:"agent_id"`
	}
	var call struct {
		Type string
		// The arguments of each type of call.
		Gone  agentID `json:"mark_agent_gone"`
		Back  agentID `json:"reactivate_agent"`
		Pause agentID `json:"deactivate_agent"`
		Leave struct {
			agentID
			MaxGracePeriod *mesos.DurationInfo `json:"max_grace_period"`
			MarkGone       bool                `json:"mark_gone"`
		} `json:"drain_agent"`
	}
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxCallBytes)).Decode(&call); err != nil {
		writeText(w, http.StatusBadRequest, "Failed to parse body into JSON: "+err.Error())
		return
	}
	var err error
	switch {
	case call.Type == "GET_FRAMEWORKS":
		m.delay(r, true /* isList */)
		m.getFrameworks(w)
	case call.Type == "DRAIN_AGENT" && !call.Leave.MarkGone:
		err = m.withAgent(call.Leave.ID.Value, func(a *agent) { a.startDraining(call.Leave.MaxGracePeriod) })
	case call.Type == "DEACTIVATE_AGENT":
		err = m.withAgent(call.Pause.ID.Value, func(a *agent) {
			a.deactivated = true
			m.rescindAll(a)
		})
	case call.Type == "REACTIVATE_AGENT":
		err = m.withAgent(call.Back.ID.Value, func(a *agent) {
			a.draining, a.deactivated = false, false
			m.wakeAllocator()
		})
	case call.Type == "MARK_AGENT_GONE":
		err = m.RemoveAgent(call.Gone.ID.Value)
	default:
		writeText(w, http.StatusNotImplemented, "The embedded Mesos only supports GET_FRAMEWORKS, DRAIN_AGENT without mark_gone, "+
			"DEACTIVATE_AGENT, REACTIVATE_AGENT and MARK_AGENT_GONE here")
		return
	}
	if err != nil {
		writeText(w, http.StatusBadRequest, "Unknown agent")
	}
}

// startDraining kills all of an agent's tasks. The agent gets no new ones until an operator reactivates it. If maxGrace
// is not nil, it is the grace period of the tasks that have a longer one or none. The caller holds mu.
func (a *agent) startDraining(maxGrace *mesos.DurationInfo) {
	a.draining, a.drainingAt = true, time.Now()
	a.m.rescindAll(a)
	if !a.connected {
		return // reregister calls startDraining again
	}
	for _, at := range a.tasks {
		var policy *mesos.KillPolicy
		taskGrace := at.info.KillPolicy.GetGracePeriod()
		if maxGrace != nil && (taskGrace == nil || taskGrace.Nanoseconds > maxGrace.Nanoseconds) {
			policy = &mesos.KillPolicy{GracePeriod: maxGrace}
		}
		at.kill(policy)
	}
}

// getFrameworks responds to GET_FRAMEWORKS with the frameworks that have not been removed.
func (m *Mesos) getFrameworks(w http.ResponseWriter) {
	var all []object
	m.mu.Lock()
	for _, f := range m.master.frameworks {
		connected := f.stream != nil
		all = append(all, object{"framework_info": f.info, "active": connected, "connected": connected, "recovered": f.recovered})
	}
	m.mu.Unlock()
	writeJSON(w, object{"type": "GET_FRAMEWORKS", "get_frameworks": object{"frameworks": all}})
}
