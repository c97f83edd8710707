package localmesos

import (
	"fmt"
	"slices"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
)

// This file has the master's side of a framework's life: it subscribes, may disconnect and fail over to another
// scheduler, and is removed by TEARDOWN or when its failover timeout passes. All methods expect Mesos.mu to be held.

// framework is the master's state of one framework.
type framework struct {
	id            string
	info          *mesos.FrameworkInfo // replaced, never modified
	stream        *stream              // nil while disconnected
	failoverTimer *time.Timer          // removes the framework when its failover timeout passes; set while disconnected

	recovered                bool // known only from agents, and has not subscribed with this master yet
	registered, reregistered time.Time
	unregistered             time.Time
	suppressed               map[string]bool // the roles in which it wants no offers
	filters                  map[*agent][]filter
	cpus, memory             float64 // held by its tasks, executors and offers; see compareShare

	tasks       map[string]*task // by ID; not terminal, or their terminal update is not acknowledged
	unreachable map[string]*task // by ID; their agent is unreachable
	completed   []*task          // oldest first; at most maxCompletedTasks
}

// hasCapability reports whether a framework has a capability. info may be nil.
func hasCapability(info *mesos.FrameworkInfo, c mesos.FrameworkInfo_Capability_Type) bool {
	return slices.ContainsFunc(info.GetCapabilities(), func(x mesos.FrameworkInfo_Capability) bool { return x.Type == c })
}

// visibleState returns the state that a framework sees in place of one that only PARTITION_AWARE frameworks understand,
// such as TASK_DROPPED. The others get TASK_LOST. info may be nil.
func visibleState(info *mesos.FrameworkInfo, state mesos.TaskState) mesos.TaskState {
	if hasCapability(info, mesos.FrameworkInfo_Capability_PARTITION_AWARE) {
		return state
	}
	return mesos.TASK_LOST
}

// roles returns the roles that the framework is subscribed to, whether or not it is MULTI_ROLE capable.
func (f *framework) roles() []string {
	if hasCapability(f.info, mesos.FrameworkInfo_Capability_MULTI_ROLE) {
		return f.info.Roles
	}
	return []string{f.info.GetRole()} // "*" if not set
}

func newFramework(id string, info *mesos.FrameworkInfo) *framework {
	return &framework{
		id: id, info: info, registered: time.Now(), suppressed: map[string]bool{}, filters: map[*agent][]filter{},
		tasks: map[string]*task{}, unreachable: map[string]*task{},
	}
}

// subscribe handles a SUBSCRIBE, and makes s the framework's stream. If another scheduler is still connected, that one
// gets an ERROR event and loses its stream. If the call is rejected, subscribe sends an ERROR event on s and returns
// nil.
func (m *Mesos) subscribe(call *scheduler.Call_Subscribe, s *stream) *framework {
	s.silent = m.silent
	info := call.FrameworkInfo
	if err := m.validateFramework(info); err != nil {
		return refuseSubscription(s, err)
	}
	id := info.GetID().GetValue()
	f := m.master.frameworks[id]
	switch {
	case id == "":
		id = fmt.Sprintf("%s-%04d", m.master.id, m.master.nextFramework)
		m.master.nextFramework++
		info.ID = &mesos.FrameworkID{Value: id}
		f = newFramework(id, info)
	case f == nil:
		// After a master failover, any id that no agent knows is accepted,
		// because the master stores no list of frameworks.
		f = newFramework(id, info)
	default:
		info.User, info.Checkpoint = f.info.User, f.info.Checkpoint // Mesos ignores changes of these
		if err := validateUpdate(f.info, info); err != nil {
			return refuseSubscription(s, err)
		}
		if !f.recovered {
			f.reregistered = time.Now()
		}
		m.removeOffers(f)
	}
	m.master.frameworks[id] = f
	if f.stream != nil {
		f.stream.push(errorEvent("Framework failed over"))
		f.stream.finish()
	}
	m.cancelTimer(f.failoverTimer)
	f.info, f.stream = info, s
	f.failoverTimer = nil
	f.recovered = false
	m.suppressOnly(f, call.SuppressedRoles)
	m.updateAgents(f)
	m.log.Info("framework subscribed", "framework", id, "name", info.Name)
	m.sendEvent(f, m.subscribedEvent(id))
	m.sendEvent(f, &scheduler.Event{Type: scheduler.Event_HEARTBEAT})
	m.resumeUpdates(f)
	m.wakeAllocator()
	return f
}

// resumeUpdates resends what the previous scheduler did not acknowledge. Mesos'
// agents do this when the master announces the new scheduler; otherwise, later
// updates would wait for the next retry.
func (m *Mesos) resumeUpdates(f *framework) {
	for _, a := range m.agents {
		for key, at := range a.tasks {
			if key.framework == f.id {
				at.resumeUpdates()
			}
		}
	}
}

// refuseSubscription ends s with an ERROR event. It always returns nil, for subscribe to return.
func refuseSubscription(s *stream, err error) *framework {
	s.push(errorEvent(err.Error()))
	s.finish()
	return nil
}

func errorEvent(message string) *scheduler.Event {
	return &scheduler.Event{Type: scheduler.Event_ERROR, Error: &scheduler.Event_Error{Message: message}}
}

// subscribedEvent returns the SUBSCRIBED event for the framework with this ID.
func (m *Mesos) subscribedEvent(id string) *scheduler.Event {
	heartbeatSeconds := m.opts.HeartbeatInterval.Seconds()
	return &scheduler.Event{Type: scheduler.Event_SUBSCRIBED, Subscribed: &scheduler.Event_Subscribed{
		FrameworkID: &mesos.FrameworkID{Value: id}, HeartbeatIntervalSeconds: &heartbeatSeconds, MasterInfo: m.masterInfo(),
	}}
}

// sendEvent puts an event on the stream of a framework, subject to Faults.Event. If the framework is disconnected, the
// event is lost.
func (m *Mesos) sendEvent(f *framework, e *scheduler.Event) {
	if f.stream == nil {
		return
	}
	action := Pass
	if hook := m.faults.Load().Event; hook != nil {
		action = hook(f.id, e)
	}
	if action == Hold {
		m.heldEvents = append(m.heldEvents, heldEvent{f.id, e})
		return
	}
	f.stream.pushAs(action, e)
}

// streamClosed handles the end of stream s: it takes back the framework's offers, and starts its failover timeout. It
// does nothing if the framework has moved to another stream, and starts no timeout if a failover has discarded the
// framework. f is nil if the subscription was rejected.
func (m *Mesos) streamClosed(f *framework, s *stream) {
	if f == nil || f.stream != s {
		return
	}
	f.stream = nil
	if m.master.frameworks[f.id] != f {
		return
	}
	m.log.Info("framework disconnected", "framework", f.id)
	m.removeOffers(f)
	m.clearFilters(f, f.roles())
	f.failoverTimer = m.after(seconds(f.info.GetFailoverTimeout()), func() {
		m.log.Info("framework failover timeout", "framework", f.id)
		m.removeFramework(f)
	})
}

// removeOffers removes all offers and inverse offers of a framework without notifying it.
func (m *Mesos) removeOffers(f *framework) {
	for _, o := range m.master.offers {
		if o.framework == f {
			m.removeOffer(o)
		}
	}
	for _, a := range m.agents {
		if o := a.inverseOffers[f.id]; o != nil {
			o.id = "" // no longer outstanding
		}
	}
}

// removeFramework moves a framework to the completed ones, and shuts down its tasks and executors without status
// updates. This master rejects the framework's ID for as long as it remembers the framework.
func (m *Mesos) removeFramework(f *framework) {
	m.removeOffers(f)
	m.cancelTimer(f.failoverTimer)
	for _, t := range f.sortedTasks() {
		status := m.taskStatus(t, mesos.TASK_KILLED, mesos.REASON_FRAMEWORK_REMOVED, "Framework "+f.id+" removed")
		t.record(status)
		m.completeTask(f, t)
	}
	for _, t := range f.unreachable {
		m.completeTask(f, t)
	}
	clear(f.unreachable)
	for _, a := range m.agents {
		for key := range a.knownExecutors {
			if key.framework == f.id {
				m.removeExecutor(a, key)
			}
		}
	}
	if f.stream != nil {
		f.stream.finish()
		f.stream = nil
	}
	f.unregistered = time.Now()
	delete(m.master.frameworks, f.id)
	m.master.completed[f.id] = f
	if len(m.master.completed) > maxCompletedFrameworks {
		oldest := f
		for _, other := range m.master.completed {
			if other.unregistered.Before(oldest.unregistered) {
				oldest = other
			}
		}
		delete(m.master.completed, oldest.id)
	}
	// Disconnected agents are told when they re-register.
	for _, a := range m.agents {
		if a.connected {
			a.shutdownFramework(f.id)
		}
	}
	m.wakeAllocator()
}

// updateFramework handles an UPDATE_FRAMEWORK, which replaces the FrameworkInfo. Offers in roles that the framework has
// left are rescinded.
func (m *Mesos) updateFramework(f *framework, call *scheduler.Call_UpdateFramework) error {
	info := call.FrameworkInfo
	info.ID = &mesos.FrameworkID{Value: f.id}
	if err := m.validateFramework(&info); err != nil {
		return badRequest("Supplied FrameworkInfo is not valid: %v", err)
	}
	if err := validateUpdate(f.info, &info); err != nil {
		return badRequest("FrameworkInfo update is not valid: %v", err)
	}
	f.info = &info
	m.suppressOnly(f, call.SuppressedRoles)
	for _, o := range m.master.offers {
		if o.framework == f && !slices.Contains(f.roles(), o.role) {
			m.rescind(o)
		}
	}
	m.updateAgents(f)
	m.wakeAllocator()
	return nil
}

// updateAgents passes the framework's current FrameworkInfo to the agents that have its tasks or executors.
func (m *Mesos) updateAgents(f *framework) {
	for _, a := range m.agents {
		if a.frameworks[f.id] != nil {
			a.frameworks[f.id] = f.info
		}
	}
}
