package mesostest_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"go.uber.org/goleak"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, testutil.IgnoreClosing) }

// launch starts a framework that runs a task with the id "task" on the first offer.
func launch(t *testing.T, m *mesostest.Mesos) {
	t.Helper()
	info, err := scheduler.Framework{Name: "test", User: "u", FailoverTimeout: time.Hour}.Info()
	if err != nil {
		t.Fatal(err)
	}
	c, err := scheduler.New(scheduler.Config{Master: m.Addr(), Framework: info, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ran, launched := make(chan struct{}), make(chan struct{})
	t.Cleanup(func() { cancel(); <-ran })
	go func() { defer close(ran); c.Run(ctx) }()
	go func() {
		first := true
		for event := range c.Events() {
			switch e := event.(type) {
			case scheduler.EventOffers:
				if o := e.Offers[0]; first {
					first = false
					c.Accept(ctx, []string{o.ID.Value}, []mesos.TaskInfo{{
						Name: "task", TaskID: mesos.TaskID{Value: "task"}, AgentID: o.AgentID, Resources: o.Resources,
						Command: &mesos.CommandInfo{Value: new("exec sleep 1000")},
					}}, time.Hour)
					close(launched)
				}
			case scheduler.EventUpdate:
				c.Acknowledge(ctx, e.Status.AgentID.GetValue(), e.Status.TaskID.Value, e.Status.UUID)
			}
		}
	}()
	<-launched
}

// only waits until exactly one task is in this state.
func only(t *testing.T, m *mesostest.Mesos, state mesos.TaskState) mesostest.Task {
	t.Helper()
	var tasks []mesostest.Task
	testutil.WaitUntil(t, "a task in "+state.String(), func() bool { tasks = m.Tasks(state); return len(tasks) == 1 })
	return tasks[0]
}

func TestTheExitCodeDecidesHowATaskEnds(t *testing.T) {
	for _, simulated := range []bool{false, true} {
		for code, state := range map[int]mesos.TaskState{0: mesos.TASK_FINISHED, 137: mesos.TASK_FAILED} {
			t.Run(fmt.Sprint("simulated ", simulated, ", code ", code), func(t *testing.T) {
				m := mesostest.Start(t, mesostest.Options{Simulated: simulated})
				launch(t, m)
				m.EndTask(only(t, m, mesos.TASK_RUNNING), code)
				only(t, m, state)
				if all := m.Tasks(); len(all) != 1 || all[0].ID != "task" || all[0].State != state {
					t.Errorf(`tasks = %v, want only "task" in state %v`, all, state)
				}
			})
		}
	}
}

func TestALostAgentReturnsWithItsTask(t *testing.T) {
	m := mesostest.Start(t, mesostest.Options{Agents: 2, Resources: "cpus:1;mem:64"})
	launch(t, m)
	task := only(t, m, mesos.TASK_RUNNING)
	m.LoseAgent(task.AgentID)
	testutil.WaitUntil(t, "no running task", func() bool { return len(m.Tasks(mesos.TASK_RUNNING)) == 0 })
	m.ReturnAgent(task.AgentID)
	if back := only(t, m, mesos.TASK_RUNNING); back != task {
		t.Errorf("%v came back as %v", task, back)
	}
}

func TestMistakesFailTheTest(t *testing.T) {
	var p storetest.Program
	defer p.End()
	m := mesostest.Start(&p, mesostest.Options{Simulated: true})
	launch(t, m)
	task := only(t, m, mesos.TASK_RUNNING)
	m.EndTask(task, 0)
	for want, mistake := range map[string]func(){
		"want 1 to 1000": func() { mesostest.Start(&p, mesostest.Options{Agents: -1}) },
		"many":           func() { mesostest.Start(&p, mesostest.Options{Resources: "many"}) },
		"nobody":         func() { m.LoseAgent("nobody") },
		"absent":         func() { m.RestartAgent("absent") },
		"stranger":       func() { m.ReturnAgent("stranger") },
		"Mesos.Tasks":    func() { m.EndTask(mesostest.Task{ID: "task"}, 0) },
		"0 to 255":       func() { m.EndTask(task, 256) },
		"is not running": func() { m.EndTask(task, 1) },
	} {
		func() {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("got %q, want a failure with %q", got, want)
				}
			}()
			mistake()
		}()
	}
}
