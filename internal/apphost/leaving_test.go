package apphost

import (
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestTheNextLeaderReplacesALeavingExecutorOnlyIfItMovesItsData(t *testing.T) {
	const storage, signal = "spark.storage.decommission.enabled", "spark.executor.decommission.signal"
	for name, c := range map[string]struct {
		props    []string
		launches int
		grace    bool
	}{
		"defaults":        {},
		"migration":       {props: []string{storage, "true"}, launches: 1},
		"at cores.max":    {props: []string{storage, "true", "spark.cores.max", "1"}, launches: 1},
		"on SIGTERM":      {props: []string{storage, "true", signal, "TERM"}, launches: 1, grace: true},
		"no decommission": {props: []string{storage, "true", "spark.decommission.enabled", "false"}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, nil)
			f.log.Clocked.Store(true)
			current := func() *fake.Mesos {
				f.mu.Lock()
				defer f.mu.Unlock()
				return f.mesos["a"]
			}
			f.register(app("a", c.props...))
			stop := f.lead()
			defer stop()
			f.in("a", api.AppRunning)
			f.do(f.SetTotals(t.Context(), "a", executors(1), propose.Request{}))
			f.offer("a", "o1")
			testutil.WaitUntil(t, "an executor", func() bool { return f.status("a").Running == 1 })
			first := current()
			first.Update("0", "a", mesos.TASK_KILLING, func(st *mesos.TaskStatus) { st.Reason = mesos.REASON_AGENT_DRAINING.Enum() })
			testutil.WaitUntil(t, "the notice", func() bool {
				e, _ := f.state.Executor("a", "0")
				return e.LeaveReason != ""
			})

			stop()
			defer f.lead()()
			testutil.WaitUntil(t, "the next subscription", func() bool { return current() != first })
			current().Update("0", "a", mesos.TASK_KILLING, func(st *mesos.TaskStatus) { st.Reason, st.UUID = mesos.REASON_RECONCILIATION.Enum(), nil })
			f.offer("a", "o2")
			var got fake.Call
			testutil.WaitUntil(t, "the answer to the offer", func() (found bool) {
				got, found = current().Next("ACCEPT", "DECLINE")
				return found
			})
			if len(got.Tasks) != c.launches {
				t.Fatalf("got %d launches, want %d", len(got.Tasks), c.launches)
			}
			if c.launches > 0 && (got.Tasks[0].KillPolicy != nil) != c.grace {
				t.Errorf("kill policy = %v, want one: %t", got.Tasks[0].KillPolicy, c.grace)
			}
		})
	}
}
