package localmesos_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/codecs"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// If a task ends during the partition, the update arrives afterwards. If a
// framework is removed during the partition, its tasks are killed when the
// agent returns.
func TestAPartitionedAgentCatchesUpWhenItReturns(t *testing.T) {
	m, f := start(t, localmesos.Options{Agents: 1})
	f.run(shell("ends", "while ! test -f go; do sleep 0.01; done"))
	f.decline(f.offer(), refuseFor(time.Hour))
	g := subscribe(t, m.Addr(), codecs.MediaTypeProtobuf, aware())
	g.run(shell("stays", forever))
	ends, stays := viewOf(t, m, "ends"), viewOf(t, m, "stays")
	m.LoseAgent(ends.AgentID)
	f.until("ends", mesos.TASK_UNREACHABLE)
	writeFile(t, ends.Sandbox+"/go")
	testutil.WaitUntil(t, "the end of the task", func() bool { return !testutil.IsAlive(ends.PID) && viewOf(t, m, "ends").Unacked == 1 })
	g.call(&scheduler.Call{Type: scheduler.Call_TEARDOWN})
	if !testutil.IsAlive(stays.PID) {
		t.Error("the teardown reached a partitioned agent")
	}
	m.ReturnAgent(ends.AgentID)
	gone(t, stays.PID)
	if s := f.update("ends"); s.GetState() != mesos.TASK_FINISHED || s.GetReason() != mesos.REASON_AGENT_REREGISTERED {
		t.Errorf("update after the partition = %v, want TASK_FINISHED with REASON_AGENT_REREGISTERED", s)
	}
	f.until("ends", mesos.TASK_FINISHED) // the agent's own update
}

func TestADeactivatedAgentIsOfferedOnlyAfterItsReactivation(t *testing.T) {
	m, f := start(t, localmesos.Options{Agents: 1})
	id := f.offer().AgentID.Value
	operate := func(call, agent, more string) int {
		body := fmt.Sprintf(`{"type":%q,%q:{"agent_id":{"value":%q}%s}}`, call, strings.ToLower(call), agent, more)
		resp := assert.Must(do(assert.Must(http.NewRequest(http.MethodPost, m.URL()+"/api/v1", strings.NewReader(body)))))
		defer resp.Body.Close()
		return resp.StatusCode
	}
	assert.Equal(t, "an unknown agent", operate("DEACTIVATE_AGENT", "unknown", ""), http.StatusBadRequest)
	assert.Equal(t, "draining with mark_gone", operate("DRAIN_AGENT", id, `,"mark_gone":true`), http.StatusNotImplemented)
	assert.Equal(t, "the deactivation", operate("DEACTIVATE_AGENT", id, ""), http.StatusOK)
	f.next(scheduler.Event_RESCIND)
	f.call(&scheduler.Call{Type: scheduler.Call_REVIVE})
	f.silent(scheduler.Event_OFFERS)
	assert.Equal(t, "the reactivation", operate("REACTIVATE_AGENT", id, ""), http.StatusOK)
	assert.Equal(t, "the agent of the next offer", f.offer().AgentID.Value, id)
}

func TestAFrameworkCannotUseUpTheOfferOfAnother(t *testing.T) {
	m, f := start(t, localmesos.Options{Agents: 1})
	o := f.offer()
	task := shell("t", "true")
	task.AgentID = o.AgentID
	g := subscribe(t, m.Addr(), codecs.MediaTypeProtobuf, aware())
	g.decline(o, noFilter)
	g.accept(noFilter, []mesos.OfferID{o.ID}, task)
	g.until("t", mesos.TASK_DROPPED)
	f.accept(noFilter, []mesos.OfferID{o.ID}, task)
	f.until("t", mesos.TASK_STARTING)
}
