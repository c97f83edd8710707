package localmesos

import (
	"fmt"
	"math"
	"slices"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
)

// framework is the master's state of one framework.
type framework struct {
	id       string
	info     *mesos.FrameworkInfo // replaced, never modified
	stream   *stream              // nil while disconnected
	failover *timer               // runs while disconnected

	recovered                bool // known only from agents since a master failover
	registered, reregistered time.Time
	unregistered             time.Time
	suppressed               map[string]bool
	filters                  map[*agent][]filter
	cpus, memory             float64 // held by tasks and offers

	tasks       map[string]*task // current ones: not terminal, or not acknowledged
	unreachable map[string]*task
	completed   []*task
}

func (f *framework) can(c mesos.FrameworkInfo_Capability_Type) bool {
	return slices.ContainsFunc(f.info.Capabilities, func(x mesos.FrameworkInfo_Capability) bool { return x.Type == c })
}

func (f *framework) partitionAware() bool {
	return f.can(mesos.FrameworkInfo_Capability_PARTITION_AWARE)
}

func (f *framework) roles() []string {
	if f.can(mesos.FrameworkInfo_Capability_MULTI_ROLE) {
		return f.info.Roles
	}
	return []string{f.info.GetRole()} // "*" if not set
}

func newFramework(id string, info *mesos.FrameworkInfo) *framework {
	return &framework{id: id, info: info, registered: time.Now(), suppressed: map[string]bool{}, filters: map[*agent][]filter{},
		tasks: map[string]*task{}, unreachable: map[string]*task{}}
}

// subscribe connects a framework to a stream. If it refuses, it sends an ERROR
// event and returns nil.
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
		m.withdraw(f)
	}
	m.master.frameworks[id] = f
	if f.stream != nil {
		f.stream.push(errorEvent("Framework failed over"))
		f.stream.finish()
	}
	m.cancel(f.failover)
	f.info, f.stream, f.failover, f.recovered = info, s, nil, false
	m.suppressOnly(f, call.SuppressedRoles)
	m.tellAgents(f)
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
		for key, r := range a.runs {
			if key.framework == f.id {
				r.resumeUpdates()
			}
		}
	}
}

func refuseSubscription(s *stream, err error) *framework {
	s.push(errorEvent(err.Error()))
	s.finish()
	return nil
}

func errorEvent(message string) *scheduler.Event {
	return &scheduler.Event{Type: scheduler.Event_ERROR, Error: &scheduler.Event_Error{Message: message}}
}

func (m *Mesos) subscribedEvent(id string) *scheduler.Event {
	seconds := m.opts.HeartbeatInterval.Seconds()
	return &scheduler.Event{Type: scheduler.Event_SUBSCRIBED, Subscribed: &scheduler.Event_Subscribed{
		FrameworkID: &mesos.FrameworkID{Value: id}, HeartbeatIntervalSeconds: &seconds, MasterInfo: m.masterInfo()}}
}

// sendEvent puts an event on the stream of a framework, if it is connected.
func (m *Mesos) sendEvent(f *framework, e *scheduler.Event) {
	if f.stream == nil {
		return
	}
	action := Pass
	if hook := m.faults.Load().Event; hook != nil {
		action = hook(f.id, e)
	}
	switch action {
	case Drop:
	case Hold:
		m.heldEvents = append(m.heldEvents, heldEvent{f.id, e})
	case Duplicate:
		f.stream.push(e)
		f.stream.push(e)
	default:
		f.stream.push(e)
	}
}

// disconnected handles the end of a stream. It ignores frameworks that have
// moved to another stream or whose master is gone.
func (m *Mesos) disconnected(f *framework, s *stream) {
	if f == nil || f.stream != s {
		return
	}
	f.stream = nil
	if m.master.frameworks[f.id] != f {
		return
	}
	m.log.Info("framework disconnected", "framework", f.id)
	m.withdraw(f)
	m.unfilter(f, f.roles())
	f.failover = m.after(seconds(f.info.GetFailoverTimeout()), func() {
		m.log.Info("framework failover timeout", "framework", f.id)
		m.removeFramework(f)
	})
}

// withdraw removes all offers and inverse offers of a framework without notifying it.
func (m *Mesos) withdraw(f *framework) {
	for _, o := range m.master.offers {
		if o.framework == f {
			m.removeOffer(o)
		}
	}
	for _, a := range m.agents {
		if o := a.inverse[f.id]; o != nil {
			o.id = ""
		}
	}
}

// removeFramework removes a framework: its tasks are killed without updates. This master
// refuses its id for as long as it remembers the framework.
func (m *Mesos) removeFramework(f *framework) {
	m.withdraw(f)
	m.cancel(f.failover)
	for _, t := range m.sortedTasks(f) {
		status := m.masterStatus(t, mesos.TASK_KILLED, mesos.REASON_FRAMEWORK_REMOVED, "Framework "+f.id+" removed")
		t.record(status)
		m.complete(f, t)
	}
	for _, t := range f.unreachable {
		m.complete(f, t)
	}
	clear(f.unreachable)
	for _, a := range m.agents {
		for key := range a.known {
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
	for _, a := range m.agents {
		if a.connected {
			a.shutdownFramework(f.id)
		} // disconnected agents are told when they re-register
	}
	m.wakeAllocator()
}

// updateFramework replaces the FrameworkInfo of a subscribed framework.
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
	m.tellAgents(f)
	m.wakeAllocator()
	return nil
}

// tellAgents sends a new FrameworkInfo to the agents that run the framework's
// tasks.
func (m *Mesos) tellAgents(f *framework) {
	for _, a := range m.agents {
		if a.frameworks[f.id] != nil {
			a.frameworks[f.id] = f.info
		}
	}
}

// maxSeconds is the longest duration that Go and Mesos can represent.
const maxSeconds = math.MaxInt64 / 1e9

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }
