package localmesos_test

import (
	"context"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/codecs"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// The tests in the files contract_*_test.go hold what internal/framework and the policies on
// it rely on in Mesos. Each runs on the embedded Mesos and on the real one, which is the
// reference: if they differ, the embedded one is wrong, and so may be the code that was
// tested with it. To run them all, in about a minute:
//
//	HA_DISPATCHER_REAL=1 go test -run OnEachMesos ./internal/localmesos
//
//	contract_offers_test.go      offers, filters, suppressed roles; tasks and offers that are refused
//	contract_frameworks_test.go  failover and fencing; acknowledgements; removed frameworks
//	contract_agents_test.go      agents that are lost, drained, gone or under maintenance; reconciliation
//	contract_restarts_test.go    restarts of the master and of agents
//	contract_executors_test.go   custom executors
//	contract_limits_test.go      commands that are too large to start
//	contract_fetcher_test.go     files in the sandbox

// eachMesos is the Mesos of a test. Its agents are numbered from 0, in no particular order.
type eachMesos struct {
	addr string
	// stopAgent is like kill -9 for the agent, but not for what it runs.
	stopAgent, startAgent func(t *testing.T, i int)
	// loseAgent cuts the connection of an agent until the master gives up on it.
	loseAgent, returnAgent func(t *testing.T, i int)
	// stopMaster leaves Mesos without a master until restartMaster.
	stopMaster func()
	// restartMaster restarts the master while these agents are stopped.
	restartMaster func(t *testing.T, stopped ...int)
}

// setting is what a test needs; the zero value is one agent and a framework that does not
// checkpoint.
type setting struct {
	info   func() *mesos.FrameworkInfo
	agents int
	lossy  bool // the master soon gives up on agents that do not respond
	waits  bool // the test mostly waits, so it runs beside others
	// patient makes a restarted agent wait for its executors for longer than Mesos' default of 2 s.
	patient bool

	switchesUser bool // the real agent tries that even without root
}

// onEachMesos runs a test with a framework on both.
func onEachMesos(t *testing.T, s setting, story func(*testing.T, eachMesos, *framework)) {
	if s.info == nil {
		s.info = rooted
	}
	if s.waits {
		t.Parallel()
	}
	run := func(t *testing.T, m eachMesos) { story(t, m, subscribe(t, m.addr, codecs.MediaTypeProtobuf, s.info())) }
	t.Run("local", func(t *testing.T) {
		opts := localmesos.Options{Agents: s.agents, UpdateRetry: 100 * time.Millisecond}
		opts.AgentOptions = []localmesos.AgentOptions{{MissingUsers: []string{missingUser}}}
		if s.patient {
			opts.ExecutorReregistrationTimeout = waitTimeout // it continues as soon as all are back
		}
		m := localmesos.ForTest(t, opts)
		onAgent := func(do func(string) error) func(*testing.T, int) {
			return func(t *testing.T, i int) { t.Helper(); assert.NoError(t, do(m.Agents()[i].ID)) }
		}
		run(t, eachMesos{
			addr: m.Addr(), stopAgent: onAgent(m.StopAgent), startAgent: onAgent(m.StartAgent),
			loseAgent: onAgent(m.LoseAgent), returnAgent: onAgent(m.ReturnAgent),
			stopMaster: m.StopMaster,
			restartMaster: func(t *testing.T, stopped ...int) {
				for _, i := range stopped {
					assert.NoError(t, m.StopAgent(m.Agents()[i].ID))
				}
				assert.NoError(t, m.FailoverMaster(context.Background()))
			},
		})
	})
	t.Run("real", func(t *testing.T) {
		env := []string{"MESOS_ALLOCATION_INTERVAL=50ms"}
		if s.lossy {
			// An agent gives up on its master after timeout times count, which must be longer than the interval between pings.
			env = append(env, "MESOS_AGENT_PING_TIMEOUT=1secs", "MESOS_MAX_AGENT_PING_TIMEOUTS=4")
		}
		if s.switchesUser {
			env = append(env, "MESOS_SWITCH_USER=true")
		}
		if !s.patient {
			env = append(env, "MESOS_EXECUTOR_REREGISTRATION_TIMEOUT=2secs")
		}
		m := realmesos.Require(t, realmesos.Options{Separate: true, Agents: s.agents, Env: env})
		run(t, eachMesos{
			addr:       m.Addr(),
			stopAgent:  func(t *testing.T, i int) { assert.NoError(t, m.KillAgent(i)) },
			startAgent: func(t *testing.T, i int) { assert.NoError(t, m.RestartAgent(context.Background(), i)) },
			loseAgent:  func(t *testing.T, i int) { assert.NoError(t, m.PauseAgent(i)) }, returnAgent: func(t *testing.T,
				i int) {
				assert.NoError(t, m.ResumeAgent(i))
			},
			stopMaster: m.KillMaster,
			restartMaster: func(t *testing.T, stopped ...int) {
				m.KillMaster()
				for _, i := range stopped {
					assert.NoError(t, m.KillAgent(i))
				}
				assert.NoError(t, m.RestartMaster(context.Background()))
			},
		})
	})
}

func checkpointing() *mesos.FrameworkInfo {
	info, yes := rooted(), true
	info.Checkpoint = &yes
	return info
}

func rooted() *mesos.FrameworkInfo {
	info := aware()
	info.User = "root"
	return info
}

func (f *framework) revive() { f.t.Helper(); f.call(&scheduler.Call{Type: scheduler.Call_REVIVE}) }

// successor subscribes the framework again, like another leader.
func (f *framework) successor(suppressed ...string) *framework {
	f.t.Helper()
	next := subscribe(f.t, f.addr, f.media, f.info, suppressed...)
	if next.id != f.id {
		f.t.Errorf("subscribed as %s, want %s", next.id, f.id)
	}
	return next
}

// disconnect closes the stream, and waits until the master knows.
func (f *framework) disconnect() {
	f.t.Helper()
	f.stop()
	testutil.WaitUntil(f.t, "the end of the subscription", func() bool {
		status, body, err := f.post(&scheduler.Call{Type: scheduler.Call_RECONCILE, Reconcile: &scheduler.Call_Reconcile{}})
		return err == nil && status == 403 && body == "Framework is not subscribed"
	})
}

// teardown removes the framework.
func (f *framework) teardown() {
	f.t.Helper()
	f.call(&scheduler.Call{Type: scheduler.Call_TEARDOWN})
	f.ended()
}

// offersOfAll waits until offers of n agents are held, and returns them by agent.
func (f *framework) offersOfAll(n int) map[string]mesos.Offer {
	f.t.Helper()
	held := map[string]mesos.Offer{}
	for len(held) < n {
		o := f.offer()
		held[o.AgentID.Value] = o
	}
	return held
}
