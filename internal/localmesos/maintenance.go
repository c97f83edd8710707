package localmesos

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/allocator"
	"github.com/mesos/mesos-go/api/v1/lib/maintenance"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
)

// An operator schedules maintenance by giving machines an unavailability. Offers of such an agent carry the
// unavailability, and frameworks with tasks on it get inverse offers. The maintenance itself never begins, because
// there is no /machine/down.

// inverseOffer is the master's record of its requests that one framework vacate one agent.
type inverseOffer struct {
	id            string                        // the ID of the outstanding inverse offer; empty if there is none
	filteredUntil time.Time                     // no new one is sent before this time
	status        *allocator.InverseOfferStatus // the framework's latest response; nil if there was none
}

// setMaintenance serves POST /maintenance/schedule, which replaces the schedule for all agents. Agents are matched by
// host name or, if none is given, by address. All offers are rescinded, so that new ones carry the new unavailability.
func (m *Mesos) setMaintenance(w http.ResponseWriter, r *http.Request) {
	var schedule maintenance.Schedule
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxCallBytes)).Decode(&schedule); err != nil {
		writeText(w, http.StatusBadRequest, fmt.Sprintf("Failed to convert JSON into protobuf: %v", err))
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, a := range m.agents {
		a.unavailability, a.inverseOffers = nil, nil
		for i := range schedule.Windows {
			for _, machine := range schedule.Windows[i].MachineIDs {
				matchesIP := machine.Hostname == nil && machine.GetIP() == *address(a.m.servers[0].addr).IP
				if machine.GetHostname() == a.hostname || matchesIP {
					a.unavailability = &schedule.Windows[i].Unavailability
				}
			}
		}
		m.rescindAll(a)
	}
	m.wakeAllocator()
}

// maintenanceStatus returns the document of GET /maintenance/status: the agents that are scheduled for maintenance, and
// their frameworks' responses.
func (m *Mesos) maintenanceStatus() any {
	m.mu.Lock()
	defer m.mu.Unlock()
	var out maintenance.ClusterStatus
	for _, a := range m.agents {
		if a.unavailability == nil {
			continue
		}
		machine := maintenance.ClusterStatus_DrainingMachine{ID: mesos.MachineID{Hostname: &a.hostname}}
		for _, o := range a.inverseOffers {
			if o.status != nil {
				machine.Statuses = append(machine.Statuses, *o.status)
			}
		}
		out.DrainingMachines = append(out.DrainingMachines, machine)
	}
	return &out
}

// sendInverseOffers sends an inverse offer to each connected framework with tasks on a, if a is scheduled for
// maintenance. It skips frameworks that have one outstanding or have filtered them. The caller holds mu.
func (m *Mesos) sendInverseOffers(a *agent) {
	if a.unavailability == nil {
		return
	}
	for id, f := range m.master.frameworks {
		o := a.inverseOffers[id]
		outstandingOrFiltered := o != nil && (o.id != "" || o.filteredUntil.After(time.Now()))
		if f.stream == nil || !f.hasTasksOn(a) || outstandingOrFiltered {
			continue
		}
		if a.inverseOffers == nil {
			a.inverseOffers = map[string]*inverseOffer{}
		}
		if o == nil {
			o = &inverseOffer{}
			a.inverseOffers[id] = o
		}
		o.id = fmt.Sprintf("%s-O%d", m.master.id, m.master.nextOffer)
		m.master.nextOffer++
		m.sendEvent(f, &scheduler.Event{Type: scheduler.Event_INVERSE_OFFERS, InverseOffers: &scheduler.Event_InverseOffers{
			InverseOffers: []mesos.InverseOffer{{
				OfferID: mesos.OfferID{Value: o.id}, FrameworkID: mesos.FrameworkID{Value: id},
				AgentID: &mesos.AgentID{Value: a.id}, URL: a.url(), Unavailability: *a.unavailability,
			}},
		}})
	}
}

// hasTasksOn reports whether one of the framework's tasks holds resources on a.
func (f *framework) hasTasksOn(a *agent) bool {
	for _, t := range f.tasks {
		if t.agent == a && t.holdsResources {
			return true
		}
	}
	return false
}

// respondToInverseOffers handles ACCEPT_INVERSE_OFFERS and DECLINE_INVERSE_OFFERS. Either way, it records the response,
// and the framework is asked again when the filter expires. The caller holds mu.
func (m *Mesos) respondToInverseOffers(
	f *framework, ids []mesos.OfferID, filters *mesos.Filters, response allocator.InverseOfferStatus_Status,
) {
	for _, a := range m.agents {
		o := a.inverseOffers[f.id]
		if o != nil && slices.Contains(ids, mesos.OfferID{Value: o.id}) {
			refuseFor := refuseDuration(filters)
			*o = inverseOffer{filteredUntil: time.Now().Add(refuseFor), status: &allocator.InverseOfferStatus{
				Status: &response, FrameworkID: mesos.FrameworkID{Value: f.id},
				Timestamp: mesos.TimeInfo{Nanoseconds: time.Now().UnixNano()},
			}}
			m.after(refuseFor+time.Millisecond, m.wakeAllocator)
		}
	}
}
