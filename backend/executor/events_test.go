package executor_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/codecs"
	execproto "github.com/mesos/mesos-go/api/v1/lib/executor"
	"github.com/mesos/mesos-go/api/v1/lib/recordio"

	"github.com/ha-dispatcher/ha-dispatcher/backend/executor"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/agent"
)

// scriptedAgent sends the events that a test gives it to an executor in this process, and acknowledges all updates.
type scriptedAgent struct {
	t       *testing.T
	events  chan *execproto.Event
	updates chan mesos.TaskStatus
	cancel  func()       // ends the context of Run
	stop    func() error // ends the context of Run, and returns its result
}

func runScripted(t *testing.T, runner executor.Runner, capabilities ...mesos.FrameworkInfo_Capability) *scriptedAgent {
	a := &scriptedAgent{t: t, events: make(chan *execproto.Event, 100), updates: make(chan mesos.TaskStatus, 100)}
	a.events <- &execproto.Event{Type: execproto.Event_SUBSCRIBED, Subscribed: &execproto.Event_Subscribed{
		AgentInfo: mesos.AgentInfo{ID: &mesos.AgentID{Value: "agent"}}, FrameworkInfo: mesos.FrameworkInfo{Capabilities: capabilities},
	}}
	server := httptest.NewServer(a)
	t.Cleanup(server.Close)
	cfg := executor.Config{Logger: slog.New(slog.DiscardHandler), KillGrace: time.Hour, Mesos: agent.Config{
		FrameworkID: "f", ExecutorID: "e", AgentEndpoint: server.Listener.Addr().String(),
		CallTimeout: waitTimeout, RetryInterval: time.Hour, ShutdownGracePeriod: waitTimeout,
	}}
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error, 1)
	go func() { result <- executor.Run(ctx, cfg, runner) }()
	a.cancel = cancel
	a.stop = sync.OnceValue(func() error {
		cancel()
		return <-result
	})
	t.Cleanup(func() { assert.ErrorIs(t, "Run", a.stop(), context.Canceled) })
	return a
}

func (a *scriptedAgent) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var call execproto.Call
	if err := call.Unmarshal(assert.Must(io.ReadAll(r.Body))); err != nil {
		a.t.Error(err)
	}
	if call.Type == execproto.Call_UPDATE {
		st := call.Update.Status
		a.updates <- st
		ack := &execproto.Event_Acknowledged{TaskID: st.TaskID, UUID: st.UUID}
		a.events <- &execproto.Event{Type: execproto.Event_ACKNOWLEDGED, Acknowledged: ack}
		w.WriteHeader(http.StatusAccepted)
		return
	}
	w.Header().Set("Content-Type", string(codecs.MediaTypeProtobuf))
	for {
		select {
		case e := <-a.events:
			_ = recordio.NewWriter(w).WriteFrame(assert.Must(e.Marshal())) // the executor may have gone
			w.(http.Flusher).Flush()
		case <-r.Context().Done():
			return
		}
	}
}

// launch starts a task whose ID and data are the word.
func (a *scriptedAgent) launch(word string) { a.launchWith(word, word) }

func (a *scriptedAgent) launchWith(id, data string) {
	task := mesos.TaskInfo{TaskID: mesos.TaskID{Value: id}, Data: []byte(data)}
	a.events <- &execproto.Event{Type: execproto.Event_LAUNCH, Launch: &execproto.Event_Launch{Task: task}}
}

func (a *scriptedAgent) kill(id string) {
	a.events <- &execproto.Event{Type: execproto.Event_KILL, Kill: &execproto.Event_Kill{TaskID: mesos.TaskID{Value: id}}}
}

// want checks the next updates, and returns the last.
func (a *scriptedAgent) want(id string, states ...mesos.TaskState) (st mesos.TaskStatus) {
	a.t.Helper()
	for _, state := range states {
		select {
		case st = <-a.updates:
			assert.Equal(a.t, "the next update", fmt.Sprint(st.TaskID.Value, " ", st.GetState()), fmt.Sprint(id, " ", state))
		case <-time.After(waitTimeout):
			a.t.Fatalf("got no update, want %s for %s", state, id)
		}
	}
	return st
}

func TestATaskWhoseResultIsLostHasFailed(t *testing.T) {
	a := runScripted(t, words{})
	a.launch("large")
	wantText(t, a.want("large", starting, running, failedResult), "task status too large")
}

func TestATaskThatIsLaunchedTwiceRunsOnceAndEndsWithTheExecutor(t *testing.T) {
	a := runScripted(t, words{})
	a.launch("wait")
	a.want("wait", starting, running)
	a.launch("wait")
	a.kill("unknown")
	a.launch("stateless")
	a.want("stateless", starting, failedResult)
	assert.ErrorIs(t, "Run", a.stop(), context.Canceled)
	a.want("wait", killed)
	assert.Equal(t, "further updates", len(a.updates), 0)
}

// obedient is a Runner whose tasks end when the scheduler sends a message, and not before.
type obedient chan string

func (o obedient) Message(data []byte) { o <- string(data) }

func (o obedient) Run(_ context.Context, t *executor.Task) executor.Result {
	t.Running()
	select {
	case text := <-o:
		return executor.Result{Message: text}
	case <-t.Overdue():
		return executor.Result{}
	}
}

func TestAKillIsConfirmedOnceIfTheFrameworkUnderstandsThat(t *testing.T) {
	for capability, confirmation := range map[mesos.FrameworkInfo_Capability_Type][]mesos.TaskState{
		mesos.FrameworkInfo_Capability_TASK_KILLING_STATE: {killing},
		mesos.FrameworkInfo_Capability_GPU_RESOURCES:      nil,
	} {
		a := runScripted(t, make(obedient, 1), mesos.FrameworkInfo_Capability{Type: capability})
		a.launch("task")
		a.want("task", starting, running)
		a.kill("task")
		a.kill("task")
		a.want("task", confirmation...)
		a.events <- &execproto.Event{Type: execproto.Event_MESSAGE, Message: &execproto.Event_Message{Data: []byte("enough")}}
		wantText(t, a.want("task", killed), "enough")
	}
}

// runnerFunc is a Runner that receives no messages.
type runnerFunc func(context.Context, *executor.Task) executor.Result

func (f runnerFunc) Run(ctx context.Context, t *executor.Task) executor.Result { return f(ctx, t) }

func TestATasksStateNeverGoesBackward(t *testing.T) {
	ended := make(chan *executor.Task, 1)
	proceed := make(chan struct{})
	a := runScripted(t, runnerFunc(func(_ context.Context, task *executor.Task) executor.Result {
		if task.ID() == "finishes" {
			task.Running()
			task.Running()
			ended <- task
			return executor.Result{State: mesos.TASK_FINISHED}
		}
		task.Running()
		select {
		case <-proceed:
		case <-t.Context().Done():
		}
		task.Report(nil)
		return executor.Result{Data: make([]byte, agent.MaxStatusBytes+1)}
	}), mesos.FrameworkInfo_Capability{Type: mesos.FrameworkInfo_Capability_TASK_KILLING_STATE})
	a.launch("finishes")
	a.want("finishes", starting, running, mesos.TASK_FINISHED)
	(<-ended).Report(nil)
	a.events <- &execproto.Event{Type: execproto.Event_MESSAGE, Message: &execproto.Event_Message{Data: []byte("ignored")}}
	a.launch("is killed")
	a.want("is killed", starting, running)
	a.kill("is killed")
	a.want("is killed", killing)
	close(proceed)
	wantText(t, a.want("is killed", killed), "task status too large")
}

func TestATaskThatStartsAfterItsKillIsNotReportedAsRunning(t *testing.T) {
	called := make(chan struct{})
	a := runScripted(t, runnerFunc(func(ctx context.Context, task *executor.Task) executor.Result {
		close(called)
		<-ctx.Done()
		task.Running()
		return executor.Result{}
	}))
	a.launch("task")
	<-called
	a.kill("task")
	a.want("task", starting, killed)
}

func TestAFailureHasTheRunnersMessageUpToALimit(t *testing.T) {
	a := runScripted(t, runnerFunc(func(_ context.Context, task *executor.Task) executor.Result {
		return executor.Result{State: mesos.TASK_FAILED, Message: string(task.Info.Data)}
	}))
	limit := strings.Repeat("x", 16<<10)
	for message, want := range map[string]string{"": "", limit: limit, limit + "y": limit + "…"} {
		id := fmt.Sprint(len(message))
		a.launchWith(id, message)
		st := a.want(id, starting, failedResult)
		assert.Equal(t, "the message of "+id+" bytes is as expected", st.GetMessage() == want, true)
	}
}

func TestNoTaskStartsDuringAShutdown(t *testing.T) {
	closing, proceed := make(chan struct{}), make(chan struct{})
	a := runScripted(t, runnerFunc(func(ctx context.Context, task *executor.Task) executor.Result {
		if task.ID() == "first" {
			task.Running()
			<-ctx.Done()
			close(closing)
			select {
			case <-proceed:
			case <-t.Context().Done():
			}
		}
		return executor.Result{}
	}))
	a.launch("first")
	a.want("first", starting, running)
	for range 2 {
		a.events <- &execproto.Event{Type: execproto.Event_SHUTDOWN}
	}
	<-closing
	a.launch("late")
	wantText(t, a.want("late", killed), "shutting down")
	a.cancel()
	close(proceed)
	a.want("first", killed)
}

func TestANegativeLimitOfTasksIsRefused(t *testing.T) {
	assert.ErrorIs(t, "Run", executor.Run(t.Context(), executor.Config{MaxTasks: -1}, words{}), executor.ErrConfig)
}
