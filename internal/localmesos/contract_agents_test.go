package localmesos_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/codecs"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// states are what Mesos says about a task that it does not have.
type states struct{ gone, unknown, unreachable, byOperator mesos.TaskState }

// wantAnswer reconciles a task that does not exist.
func (f *framework) wantAnswer(agent string, state mesos.TaskState, message string) {
	f.t.Helper()
	f.reconcile("none", agent)
	s := f.update("none")
	if s.GetState() != state || s.GetMessage() != message || s.GetReason() != mesos.REASON_RECONCILIATION ||
		s.GetSource() != mesos.SOURCE_MASTER || s.UUID != nil || (s.UnreachableTime != nil) != (message == "Reconciliation: Task is unreachable") {
		f.t.Errorf("%v, want %s %q", s, state, message)
	}
}

// wantAgent waits until an operator sees an agent in a state, and returns it.
func wantAgent(t *testing.T, m eachMesos, id string, state mesosapi.State) (found mesosapi.Agent) {
	t.Helper()
	master := &mesosapi.Client{Master: func() string { return "http://" + m.addr }}
	testutil.WaitUntil(t, id+" is "+string(state), func() bool {
		agents, err := master.Agents(t.Context())
		assert.NoError(t, err)
		i := slices.IndexFunc(agents, func(a mesosapi.Agent) bool { return a.ID == id })
		if i >= 0 {
			found = agents[i]
		}
		return found.State == state
	})
	if unknown := []mesosapi.State{mesosapi.Recovering, mesosapi.Disconnected,
		mesosapi.Deactivated}; found.Since.IsZero() != slices.Contains(unknown, state) {
		t.Errorf("since when? %+v", found)
	}
	return found
}

// Three agents, each with a task: one is lost and returns, one is drained, and one is gone.
func TestLostDrainedAndRemovedAgentsAreReportedOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{info: checkpointing, agents: 3, lossy: true, waits: true}, func(t *testing.T, m eachMesos, f *framework) {
		taskOn := map[string]string{}
		for agent, o := range f.offersOfAll(3) {
			task := shell(fmt.Sprint("t", len(taskOn)), forever)
			task.AgentID, taskOn[agent] = o.AgentID, task.TaskID.Value
			f.accept(noFilter, []mesos.OfferID{o.ID}, task)
			f.until(taskOn[agent], mesos.TASK_STARTING, mesos.TASK_RUNNING)
		}
		plain := subscribe(t, m.addr, codecs.MediaTypeJSON, plainInfo(), "*")
		frameworks := map[*framework]states{
			f:     {mesos.TASK_GONE, mesos.TASK_UNKNOWN, mesos.TASK_UNREACHABLE, mesos.TASK_GONE_BY_OPERATOR},
			plain: {mesos.TASK_LOST, mesos.TASK_LOST, mesos.TASK_LOST, mesos.TASK_LOST},
		}
		for f, want := range frameworks {
			for agent := range taskOn {
				f.wantAnswer(agent, want.gone, "Reconciliation: Task is unknown to the agent")
			}
			f.wantAnswer("", want.unknown, "Reconciliation: Task is unknown")
			f.wantAnswer("nowhere", want.unknown, "Reconciliation: Task is unknown")
			f.kill("none", 0) // is answered like a reconciliation
			f.until("none", want.unknown)
		}
		f.call(&scheduler.Call{Type: scheduler.Call_RECONCILE, Reconcile: &scheduler.Call_Reconcile{}})
		for range taskOn {
			s := f.next(scheduler.Event_UPDATE).Update.Status
			assert.Equal(t, "the state after an implicit reconciliation", s.GetState(), mesos.TASK_RUNNING)
			assert.Equal(t, "the reason after an implicit reconciliation", s.GetReason(), mesos.REASON_RECONCILIATION)
		}

		held := f.offersOfAll(3)
		for id := range taskOn {
			used := mesosapi.Resource{Name: "cpus", Role: "*", Total: 4, Used: 0.1}
			if a := wantAgent(t, m, id, mesosapi.Active); a.Host != "127.0.0.1" || !slices.Contains(a.Resources, used) {
				t.Errorf("agent = %+v, want host 127.0.0.1 and resource %+v", a, used)
			}
		}
		m.loseAgent(t, 0)
		s := f.next(scheduler.Event_UPDATE).Update.Status
		lost := s.AgentID.Value
		if s.TaskID.Value != taskOn[lost] || s.GetState() != mesos.TASK_UNREACHABLE || s.GetReason() != mesos.REASON_AGENT_REMOVED || s.UnreachableTime == nil || s.UUID != nil {
			t.Errorf("update = %v, want TASK_UNREACHABLE for %s with REASON_AGENT_REMOVED, an unreachable time and no UUID", &s, taskOn[lost])
		}
		if r := f.next(scheduler.Event_RESCIND).Rescind; r.OfferID != held[lost].ID {
			t.Errorf("rescinded %v, want the offer of %s", r, lost)
		}
		if e := f.next(scheduler.Event_FAILURE).Failure; e.AgentID.Value != lost || e.ExecutorID != nil {
			t.Errorf("failure event = %v, want agent %s and no executor", e, lost)
		}
		wantAgent(t, m, lost, mesosapi.Unreachable)
		for f, want := range frameworks {
			f.wantAnswer(lost, want.unreachable, "Reconciliation: Task is unreachable")
		}
		m.returnAgent(t, 0)
		if s := f.until(taskOn[lost], mesos.TASK_RUNNING); s.GetReason() != mesos.REASON_AGENT_REREGISTERED || s.UUID != nil {
			t.Errorf("update after the agent's return = %v, want REASON_AGENT_REREGISTERED and no UUID", s)
		}
		delete(taskOn, lost)

		var others []string
		for agent := range taskOn {
			others = append(others, agent)
		}
		drained, removed := others[0], others[1]
		assert.NoError(t, realmesos.DrainAgent(t.Context(), "http://"+m.addr, drained))
		if r := f.next(scheduler.Event_RESCIND).Rescind; r.OfferID != held[drained].ID {
			t.Errorf("rescinded %v, want the offer of %s", r, drained)
		}
		if s := f.until(taskOn[drained], mesos.TASK_KILLING, mesos.TASK_KILLED); s.GetReason() != mesos.REASON_AGENT_DRAINING || s.UUID == nil {
			t.Errorf("update from the drained agent = %v, want REASON_AGENT_DRAINING and a UUID", s)
		}
		wantAgent(t, m, drained, mesosapi.Drained)
		f.wantAnswer(drained, mesos.TASK_GONE, "Reconciliation: Task is unknown to the agent")

		assert.NoError(t, realmesos.MarkAgentGone(t.Context(), "http://"+m.addr, removed))
		if s := f.until(taskOn[removed], mesos.TASK_GONE_BY_OPERATOR); s.GetReason() != mesos.REASON_AGENT_REMOVED_BY_OPERATOR || s.UUID != nil {
			t.Errorf("update for the removed agent = %v, want REASON_AGENT_REMOVED_BY_OPERATOR and no UUID", s)
		}
		for f, want := range frameworks {
			f.wantAnswer(removed, want.byOperator, "Reconciliation: Task is gone")
		}
		wantAgent(t, m, removed, mesosapi.Gone)
		f.decline(held[removed], noFilter) // no error: Mesos has taken it back
		f.onlyOffered(lost)
		wantAgent(t, m, lost, mesosapi.Active)
		assert.NoError(t, realmesos.DeactivateAgent(t.Context(), "http://"+m.addr, lost))
		if a := wantAgent(t, m, lost, mesosapi.Deactivated); !slices.ContainsFunc(a.Resources,
			func(r mesosapi.Resource) bool { return r.Used > 0 }) {
			t.Errorf("its task has ended: %+v", a)
		}
	})
}

func TestMaintenanceIsAnnouncedToFrameworksOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{}, func(t *testing.T, m eachMesos, f *framework) {
		o := f.launch(shell("t", forever))
		f.until("t", mesos.TASK_STARTING, mesos.TASK_RUNNING)
		begin := time.Now().Add(time.Minute)
		announced := func(u *mesos.Unavailability) bool {
			return u != nil && u.Start.Nanoseconds == begin.UnixNano() && u.Duration.GetNanoseconds() == int64(time.Hour)
		}
		inverse := func(f *framework) mesos.OfferID {
			t.Helper()
			i := f.next(scheduler.Event_INVERSE_OFFERS).InverseOffers.InverseOffers[0]
			if i.AgentID.GetValue() != o.AgentID.Value || !announced(&i.Unavailability) {
				t.Errorf("inverse offer = %v, want agent %s to be unavailable for an hour from %v", i, o.AgentID.Value, begin)
			}
			return i.OfferID
		}
		accept := func(f *framework, id mesos.OfferID, filters *mesos.Filters) {
			t.Helper()
			f.call(&scheduler.Call{Type: scheduler.Call_ACCEPT_INVERSE_OFFERS, AcceptInverseOffers: &scheduler.Call_AcceptInverseOffers{
				InverseOfferIDs: []mesos.OfferID{id}, Filters: filters}})
		}
		assert.NoError(t, realmesos.ScheduleMaintenance(t.Context(), "http://"+m.addr, begin))
		if a := wantAgent(t, m, o.AgentID.Value, mesosapi.Active); !a.Maintenance.Begin.Equal(begin) ||
			!a.Maintenance.End.Equal(begin.Add(time.Hour)) {
			t.Errorf("%+v, want a maintenance at %v", a, begin)
		}
		first := inverse(f)
		accept(f, first, noFilter)
		if again := inverse(f); again == first {
			t.Error("the same inverse offer again")
		}
		next := f.successor() // is asked, too, although its predecessor has not answered
		accept(next, inverse(next), refuseFor(time.Hour))
		next.revive() // ends filters of both kinds
		inverse(next)
		for o := next.offer(); !announced(o.Unavailability); o = next.offer() {
			next.decline(o, noFilter)
		}
		assert.NoError(t, realmesos.ScheduleMaintenance(t.Context(), "http://"+m.addr, time.Time{}))
		for o := next.offer(); o.Unavailability != nil; o = next.offer() {
			next.decline(o, noFilter)
		}
	})
}

// Unlike Mesos, the built-in one applies such a window. Its offers and its list of agents must agree on that.
func TestAMaintenanceWindowMatchesByHostNameOrAddressAlone(t *testing.T) {
	for _, field := range []string{"hostname", "ip"} {
		m := localmesos.ForTest(t, localmesos.Options{})
		first := subscribe(t, m.Addr(), codecs.MediaTypeProtobuf, rooted())
		o, begin := first.offer(), time.Now().Add(time.Minute)
		value := map[string]string{"hostname": o.Hostname, "ip": "127.0.0.1"}[field]
		body := fmt.Sprintf(`{"windows": [{"machine_ids": [{%q: %q}], "unavailability": {"start": {"nanoseconds": %d}}}]}`, field, value, begin.UnixNano())
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+m.Addr()+"/maintenance/schedule", strings.NewReader(body))
		assert.NoError(t, err)
		resp, err := http.DefaultClient.Do(req)
		assert.NoError(t, err)
		assert.NoError(t, resp.Body.Close())
		if a := wantAgent(t, eachMesos{addr: m.Addr()}, o.AgentID.Value, mesosapi.Active); !a.Maintenance.Begin.Equal(begin) {
			t.Errorf("%s: %+v, want a maintenance at %v", field, a, begin)
		}
		if o = first.offer(); o.Unavailability == nil {
			t.Errorf("%s: the offer has no unavailability", field)
		}
	}
}

func TestMarkingALostAgentAsGoneEndsItsTasksOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{info: checkpointing, lossy: true, waits: true}, func(t *testing.T, m eachMesos, f *framework) {
		f.run(shell("t", forever))
		m.loseAgent(t, 0)
		agent := f.reaches("t", mesos.TASK_UNREACHABLE).AgentID.Value
		assert.NoError(t, realmesos.MarkAgentGone(t.Context(), "http://"+m.addr, agent))
		f.reaches("t", mesos.TASK_GONE_BY_OPERATOR)
	})
}
