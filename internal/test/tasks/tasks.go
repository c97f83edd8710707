// Package tasks runs tasks on a Mesos, for tests of executors and of Mesos itself.
package tasks

import (
	"bytes"
	"context"
	"log/slog"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

const waitTimeout = 3 * time.Minute // reached only if something is wrong

// Framework is a test framework that acknowledges all of its tasks' updates.
type Framework struct {
	*scheduler.Client
	Agent string // the latest task's agent

	t          fixture.TB
	offers     []mesos.Offer               // received, and not used or declined yet
	failures   []scheduler.EventFailure    // received, and not returned by Failure yet
	lastStatus map[string]mesos.TaskStatus // the latest status, by task ID
}

// Subscribe starts a framework that ends with the test.
func Subscribe(t fixture.TB, master string) *Framework {
	t.Helper()
	info, err := scheduler.Framework{User: "root", Name: t.Name(), FailoverTimeout: time.Hour, Checkpoint: true}.Info()
	if err != nil {
		t.Fatalf("describe the framework: %v", err)
	}
	f := &Framework{t: t, lastStatus: make(map[string]mesos.TaskStatus)}
	if f.Client, err = scheduler.New(scheduler.Config{Master: master, Framework: info, Logger: slog.New(slog.DiscardHandler)}); err != nil {
		t.Fatalf("create the scheduler client: %v", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); _ = f.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		for range f.Events() { // drain the events until the client closes the channel
		}
		<-done
	})
	return f
}

// Next consumes events until one of type E arrives, and returns it. Offers and executor failures that arrive in the
// meantime are kept for Launch and Failure. Next fails the test after waitTimeout.
func Next[E scheduler.Event](f *Framework) E {
	f.t.Helper()
	for timeout := time.After(waitTimeout); ; {
		select {
		case ev, open := <-f.Events():
			if !open {
				f.t.Fatalf("the subscription has ended")
			}
			f.observe(ev)
			if got, ok := ev.(E); ok {
				return got
			}
		case <-timeout:
			var want E
			f.t.Fatalf("no %T; the tasks were last seen as %v", want, f.lastStatus)
		}
	}
}

// observe records the offers, failure or status in ev, and acknowledges a status update that has a UUID.
func (f *Framework) observe(ev scheduler.Event) {
	f.t.Helper()
	switch ev := ev.(type) {
	case scheduler.EventOffers:
		f.offers = append(f.offers, ev.Offers...)
	case scheduler.EventRescind:
		f.offers = nil
	case scheduler.EventFailure:
		f.failures = append(f.failures, ev)
	case scheduler.EventUpdate:
		st := ev.Status
		f.lastStatus[st.TaskID.Value] = st
		if st.UUID != nil {
			if err := f.Acknowledge(context.Background(), st.AgentID.GetValue(), st.TaskID.Value, st.UUID); err != nil {
				f.t.Errorf("acknowledge an update of task %s: %v", st.TaskID.Value, err)
			}
		}
	}
}

// Failure waits for the next executor to exit.
func (f *Framework) Failure() scheduler.EventFailure {
	f.t.Helper()
	for len(f.failures) == 0 {
		Next[scheduler.EventFailure](f)
	}
	ev := f.failures[0]
	f.failures = f.failures[1:]
	return ev
}

// Launch runs a task on the next offer. task must have a command or an executor; Launch fills in its name, IDs and
// resources.
func (f *Framework) Launch(id string, task mesos.TaskInfo) {
	f.t.Helper()
	for len(f.offers) == 0 {
		Next[scheduler.EventOffers](f)
	}
	o := f.offers[0]
	f.offers, f.Agent = f.offers[1:], o.AgentID.Value
	task.Name, task.TaskID.Value = id, id
	task.AgentID, task.Resources = o.AgentID, minimalResources()
	if err := f.Accept(context.Background(), []string{o.ID.Value}, []mesos.TaskInfo{task}, 0); err != nil {
		f.t.Fatalf("launch task %s: %v", id, err)
	}
}

// AwaitOffer declines offers until one has this many CPUs, and keeps that one for Launch.
func (f *Framework) AwaitOffer(cpus float64) {
	f.t.Helper()
	for {
		for len(f.offers) == 0 {
			Next[scheduler.EventOffers](f)
		}
		if mesosutil.ScalarSum(f.offers[0].Resources, "cpus") >= cpus {
			return
		}
		if err := f.Decline(context.Background(), []string{f.offers[0].ID.Value}, 0); err != nil {
			f.t.Fatalf("decline an offer: %v", err)
		}
		f.offers = f.offers[1:]
	}
}

// DropOffers drops all offers received so far. Call it when they have become invalid, as after the restart of an agent.
func (f *Framework) DropOffers() { f.offers = nil }

// minimalResources returns the resources of a test's task or executor.
func minimalResources() []mesos.Resource {
	return []mesos.Resource{mesosutil.NewScalarResource("cpus", 0.1, "", nil), mesosutil.NewScalarResource("mem", 32, "", nil)}
}

// Executor describes an executor that runs a local program. env holds alternating names and values.
func Executor(id string, argv []string, env ...string) *mesos.ExecutorInfo {
	c := &mesos.CommandInfo{Shell: new(false), Value: &argv[0], Arguments: argv, Environment: &mesos.Environment{}}
	for i := 0; i < len(env); i += 2 {
		c.Environment.Variables = append(c.Environment.Variables, mesos.Environment_Variable{Name: env[i], Value: &env[i+1]})
	}
	return &mesos.ExecutorInfo{
		Type: mesos.ExecutorInfo_CUSTOM, ExecutorID: mesos.ExecutorID{Value: id}, Resources: minimalResources(), Command: c,
	}
}

// WaitStates waits until the task has passed through exactly the states in want, in order, and returns its last status.
// Retransmitted updates are ignored.
func (f *Framework) WaitStates(id string, want ...mesos.TaskState) (st mesos.TaskStatus) {
	f.t.Helper()
	for len(want) > 0 {
		previous := f.lastStatus[id].UUID
		st = Next[scheduler.EventUpdate](f).Status
		repeated := len(previous) > 0 && bytes.Equal(st.UUID, previous) // its acknowledgement was slow
		if st.TaskID.Value != id || repeated {
			continue
		}
		if st.GetState() != want[0] {
			f.t.Fatalf("task %s: %v (%s), want %v", id, st.GetState(), st.GetMessage(), want[0])
		}
		want = want[1:]
	}
	return st
}

// WaitState waits until the task is in the state want, and returns its status. It fails the test if the task enters any
// other state than starting, running or killing.
func (f *Framework) WaitState(id string, want mesos.TaskState) mesos.TaskStatus {
	f.t.Helper()
	for {
		st, seen := f.lastStatus[id]
		switch state := st.GetState(); {
		case seen && state == want:
			return st
		case seen && state != mesos.TASK_STARTING && state != mesos.TASK_RUNNING && state != mesos.TASK_KILLING:
			f.t.Fatalf("task %s is %v: %s, want %v", id, state, st.GetMessage(), want)
		}
		Next[scheduler.EventUpdate](f)
	}
}

// KillTask kills a task on the agent that ran the latest task.
func (f *Framework) KillTask(id string, grace time.Duration) {
	f.t.Helper()
	if err := f.Kill(context.Background(), id, f.Agent, &grace); err != nil {
		f.t.Fatalf("kill task %s: %v", id, err)
	}
}
