package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gogo/protobuf/proto"
	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/codecs"
	"github.com/mesos/mesos-go/api/v1/lib/executor"
	"github.com/mesos/mesos-go/api/v1/lib/recordio"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

const waitTimeout = time.Minute // only stops tests that hang; measures nothing

// fakeAgent does what its test tells it; by default it accepts everything and
// acknowledges nothing.
type fakeAgent struct {
	*httptest.Server
	streams chan *agentStream

	mu       sync.Mutex
	updates  []string // task and state of each accepted UPDATE, in order
	headers  []http.Header
	onCall   func(*executor.Call) (status int, text string) // 0: accept it
	greeting []*executor.Event                              // instead of SUBSCRIBED
}

type agentStream struct {
	call   *executor.Call
	events chan *executor.Event // closing it ends the stream
}

func startAgent(t *testing.T) *fakeAgent {
	a := &fakeAgent{streams: make(chan *agentStream, 100)}
	a.Server = httptest.NewServer(a)
	t.Cleanup(a.Close)
	return a
}

func (a *fakeAgent) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	call := &executor.Call{}
	if err := proto.Unmarshal(body, call); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	a.mu.Lock()
	hook, greeting := a.onCall, a.greeting
	a.headers = append(a.headers, r.Header)
	a.mu.Unlock()
	if hook != nil {
		if status, text := hook(call); status != 0 {
			w.WriteHeader(status)
			_, _ = io.WriteString(w, text)
			return
		}
	}
	if call.Type != executor.Call_SUBSCRIBE {
		if call.Type == executor.Call_UPDATE {
			a.mu.Lock()
			a.updates = append(a.updates, call.Update.Status.TaskID.Value+" "+call.Update.Status.GetState().String())
			a.mu.Unlock()
		}
		w.WriteHeader(http.StatusAccepted)
		return
	}
	s := &agentStream{call: call, events: make(chan *executor.Event, 1000)}
	if greeting == nil {
		greeting = []*executor.Event{{Type: executor.Event_SUBSCRIBED, Subscribed: &executor.Event_Subscribed{
			AgentInfo: mesos.AgentInfo{ID: &mesos.AgentID{Value: "agent"}}}}}
	}
	w.Header().Set("Content-Type", string(codecs.MediaTypeProtobuf))
	records := recordio.NewWriter(w)
	write := func(e *executor.Event) {
		b, _ := proto.Marshal(e)
		_ = records.WriteFrame(b)
		w.(http.Flusher).Flush()
	}
	for _, e := range greeting {
		write(e)
	}
	a.streams <- s
	if greeting[len(greeting)-1].Type == executor.Event_SHUTDOWN {
		return
	}
	for {
		select {
		case e, open := <-s.events:
			if !open {
				return
			}
			write(e)
		case <-r.Context().Done():
			return
		}
	}
}

func (a *fakeAgent) taken() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.updates)
}

func (s *agentStream) ack(task mesos.TaskID, uuid []byte) {
	s.events <- &executor.Event{Type: executor.Event_ACKNOWLEDGED, Acknowledged: &executor.Event_Acknowledged{TaskID: task, UUID: uuid}}
}

// startExecutor runs a client and discards its events.
func startExecutor(t *testing.T, a *fakeAgent, change func(*Config)) (*Client, chan error) {
	t.Helper()
	cfg := Config{FrameworkID: "fw", ExecutorID: "e", AgentEndpoint: strings.TrimPrefix(a.URL, "http://"),
		Checkpoint: true, SubscriptionBackoffMax: 10 * time.Millisecond, RetryInterval: time.Hour, Logger: slog.New(slog.DiscardHandler)}
	if change != nil {
		change(&cfg)
	}
	d, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		for range d.Events() {
		}
	}()
	finished := make(chan struct{})
	go func() { defer close(finished); done <- d.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-finished })
	return d, done
}

func receive[T any](t *testing.T, c <-chan T, what string) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(waitTimeout):
		t.Fatalf("timed out waiting for: %s", what)
		panic("unreachable")
	}
}

func statusOf(task string, state mesos.TaskState) mesos.TaskStatus {
	return mesos.TaskStatus{TaskID: mesos.TaskID{Value: task}, State: &state}
}

func send(t *testing.T, d *Client, task string, state mesos.TaskState) {
	t.Helper()
	if err := d.Update(context.Background(), statusOf(task, state)); err != nil {
		t.Fatal(err)
	}
}

// oldest returns the first update that the agent has accepted.
func oldest(t *testing.T, d *Client) (s mesos.TaskStatus) {
	t.Helper()
	testutil.WaitUntil(t, "an update was accepted", func() bool {
		d.outbox.mu.Lock()
		defer d.outbox.mu.Unlock()
		e := d.outbox.sent.Front()
		if e != nil {
			s = e.Value.(*pendingUpdate).status
		}
		return e != nil
	})
	return s
}

// The agent disappears with unacknowledged updates. The next agent gets exactly
// those, and the tasks without an acknowledged update.
func TestExecutorResubscribesWithUnacknowledgedUpdatesAndTasks(t *testing.T) {
	a := startAgent(t)
	d, _ := startExecutor(t, a, nil)
	s := receive(t, a.streams, "subscription")
	for _, id := range []string{"a", "b"} {
		s.events <- &executor.Event{Type: executor.Event_LAUNCH, Launch: &executor.Event_Launch{
			Task: mesos.TaskInfo{TaskID: mesos.TaskID{Value: id}, Data: []byte("large")}}}
	}
	testutil.WaitUntil(t, "the agent is known", func() bool { d.mu.Lock(); defer d.mu.Unlock(); return len(d.unackedTasks) == 2 })
	send(t, d, "a", mesos.TASK_RUNNING)
	send(t, d, "a", mesos.TASK_FINISHED)
	send(t, d, "b", mesos.TASK_RUNNING)
	testutil.WaitUntil(t, "all are taken", func() bool { return len(a.taken()) == 3 })
	if got := fmt.Sprint(a.taken()); got != "[a TASK_RUNNING a TASK_FINISHED b TASK_RUNNING]" {
		t.Errorf("the agent received %s, want [a TASK_RUNNING a TASK_FINISHED b TASK_RUNNING]", got)
	}
	first := oldest(t, d)
	if len(first.UUID) != 16 {
		t.Errorf("the update's UUID has %d bytes, want 16", len(first.UUID))
	}
	if first.GetSource() != mesos.SOURCE_EXECUTOR || first.AgentID.GetValue() != "agent" || first.ExecutorID.GetValue() != "e" {
		t.Errorf("source, agent and executor = %v, %q, %q, want SOURCE_EXECUTOR, agent, e",
			first.GetSource(), first.AgentID.GetValue(), first.ExecutorID.GetValue())
	}
	s.ack(first.TaskID, first.UUID)
	testutil.WaitUntil(t, "the acknowledgement",
		func() bool { d.outbox.mu.Lock(); defer d.outbox.mu.Unlock(); return len(d.outbox.byUUID) == 2 })
	close(s.events)
	s = receive(t, a.streams, "second subscription")
	sub := s.call.Subscribe
	if len(sub.UnacknowledgedUpdates) != 2 || sub.UnacknowledgedUpdates[0].Status.GetState() != mesos.TASK_FINISHED ||
		sub.UnacknowledgedUpdates[1].Status.TaskID.Value != "b" {
		t.Errorf("unacknowledged updates = %v, want TASK_FINISHED, then one of task b", sub.UnacknowledgedUpdates)
	}
	if len(sub.UnacknowledgedTasks) != 1 || sub.UnacknowledgedTasks[0].TaskID.Value != "b" || sub.UnacknowledgedTasks[0].Data != nil {
		t.Errorf("unacknowledged tasks = %v, want only b, without its data", sub.UnacknowledgedTasks)
	}
	for _, u := range sub.UnacknowledgedUpdates {
		s.ack(u.Status.TaskID, u.Status.UUID)
	}
	if err := d.Flush(t.Context()); err != nil {
		t.Error(err)
	}
	if n := len(a.taken()); n != 3 {
		t.Errorf("%d updates were sent", n)
	}
}

// Updates stay in order even when calls fail.
func TestExecutorSendsUpdatesInOrder(t *testing.T) {
	a := startAgent(t)
	n := 0
	a.onCall = func(c *executor.Call) (int, string) {
		a.mu.Lock()
		defer a.mu.Unlock()
		if n++; c.Type == executor.Call_UPDATE && n%2 == 0 {
			return []int{500, 503}[n/2%2], "busy"
		}
		return 0, ""
	}
	d, _ := startExecutor(t, a, nil)
	receive(t, a.streams, "subscription") // earlier updates are sent with it
	var want []string
	for i := range 10 {
		send(t, d, fmt.Sprint(i), mesos.TASK_RUNNING)
		want = append(want, fmt.Sprint(i, " TASK_RUNNING"))
	}
	testutil.WaitUntil(t, "all are taken", func() bool { return len(a.taken()) >= 10 })
	if got := a.taken(); !slices.Equal(got, want) {
		t.Errorf("the agent received %v, want %v", got, want)
	}
}

func TestExecutorSendsAgainWhatIsNotAcknowledged(t *testing.T) {
	a := startAgent(t)
	d, _ := startExecutor(t, a, func(c *Config) { c.RetryInterval = 10 * time.Millisecond })
	s := receive(t, a.streams, "subscription")
	send(t, d, "a", mesos.TASK_RUNNING)
	testutil.WaitUntil(t, "it is sent thrice", func() bool { return len(a.taken()) >= 3 })
	status := oldest(t, d)
	s.ack(status.TaskID, status.UUID)
	if err := d.Flush(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestExecutorUpdatesWaitForRoom(t *testing.T) {
	a := startAgent(t)
	d, _ := startExecutor(t, a, func(c *Config) { c.MaxUnacknowledged = 2 })
	s := receive(t, a.streams, "subscription")
	send(t, d, "a", mesos.TASK_RUNNING)
	send(t, d, "b", mesos.TASK_RUNNING)
	full, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := d.Update(full, statusOf("c", mesos.TASK_RUNNING)); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Update with a full outbox = %v, want context.DeadlineExceeded", err)
	}
	waiting := make(chan error, 1)
	go func() { waiting <- d.Update(context.Background(), statusOf("c", mesos.TASK_RUNNING)) }()
	testutil.WaitUntil(t, "two are taken", func() bool { return len(a.taken()) == 2 })
	status := oldest(t, d)
	s.ack(status.TaskID, status.UUID)
	if err := receive(t, waiting, "room"); err != nil {
		t.Error(err)
	}
	large := statusOf("d", mesos.TASK_FINISHED)
	large.Data = make([]byte, MaxStatusBytes)
	if err := d.Update(t.Context(), large); !errors.Is(err, ErrStatusSize) {
		t.Errorf("Update with too much data = %v, want ErrStatusSize", err)
	}
}

// A restarted agent returns 404 until its routes are installed.
func TestExecutorWaitsForItsAgentToStart(t *testing.T) {
	a := startAgent(t)
	answers := []int{http.StatusNotFound, http.StatusServiceUnavailable}
	a.onCall = func(*executor.Call) (status int, text string) {
		a.mu.Lock()
		defer a.mu.Unlock()
		if len(answers) > 0 {
			status, answers = answers[0], answers[1:]
		}
		return status, ""
	}
	startExecutor(t, a, nil)
	receive(t, a.streams, "subscription")
}

func TestTheRecoveryTimeoutCountsFromTheLossOfTheAgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := new(raftstore.MemNetwork)
		a := &fakeAgent{streams: make(chan *agentStream, 1)}
		a.Server = &httptest.Server{Listener: assert.Must(network.Listen("agent:5051")), Config: &http.Server{Handler: a}}
		a.Start()
		t.Cleanup(a.Close)
		_, done := startExecutor(t, a, func(c *Config) { c.Dialer, c.RecoveryTimeout = network, 10*time.Second })
		s := receive(t, a.streams, "subscription")
		time.Sleep(time.Minute)
		a.mu.Lock()
		a.onCall = agentSays(503, "Agent has not finished recovery")
		a.mu.Unlock()
		lostAt := time.Now()
		close(s.events)
		assert.ErrorIs(t, "Run", receive(t, done, "end"), ErrAgentLost)
		assert.Equal(t, "the wait for the agent", time.Since(lostAt), 10*time.Second)
	})
}

func TestALargeSubscriptionGetsMoreTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := new(raftstore.MemNetwork)
		a := &fakeAgent{streams: make(chan *agentStream, 1)}
		a.Server = &httptest.Server{Listener: assert.Must(network.Listen("agent:5051")), Config: &http.Server{Handler: a}}
		a.Start()
		t.Cleanup(a.Close)
		c, _ := startExecutor(t, a, func(c *Config) { c.Dialer = network })
		s := receive(t, a.streams, "subscription")
		result := mesos.TaskStatus{TaskID: mesos.TaskID{Value: "t"}, State: mesos.TASK_FINISHED.Enum(), Data: make([]byte, 3<<20)}
		assert.NoError(t, c.Update(t.Context(), result))
		synctest.Wait()
		a.mu.Lock()
		a.onCall = func(*executor.Call) (int, string) {
			time.Sleep(12 * time.Second)
			return 0, ""
		}
		a.mu.Unlock()
		close(s.events)
		assert.Equal(t, "updates in the call", len(receive(t, a.streams, "subscription").call.Subscribe.UnacknowledgedUpdates), 1)
		synctest.Wait()
		c.mu.Lock()
		defer c.mu.Unlock()
		assert.Equal(t, "subscribed", c.subscriptionCtx != nil && c.subscriptionCtx.Err() == nil, true)
	})
}

func TestExecutorEndsOnUnrecoverableErrors(t *testing.T) {
	shutdown := &executor.Event{Type: executor.Event_SHUTDOWN}
	for name, c := range map[string]struct {
		script func(*fakeAgent)
		change func(*Config)
		cut    bool // the first stream
		want   error
	}{
		"framework unknown": {func(a *fakeAgent) { a.onCall = agentSays(400, "Framework cannot be found") }, nil, false, ErrUnknown},
		"executor unknown":  {func(a *fakeAgent) { a.onCall = agentSays(400, "Executor cannot be found") }, nil, false, ErrUnknown},
		"token refused":     {func(a *fakeAgent) { a.onCall = agentSays(401, "") }, nil, false, mesosutil.ErrUnauthorized},
		"call refused":      {func(a *fakeAgent) { a.onCall = agentSays(400, "Failed to validate Executor::Call") }, nil, false, ErrRefused},
		"no checkpoints":    {func(*fakeAgent) {}, func(c *Config) { c.Checkpoint = false }, true, ErrAgentLost},
		"agent stays away":  {func(a *fakeAgent) { a.onCall = agentSays(503, "Agent has not finished recovery") }, func(c *Config) { c.RecoveryTimeout = 50 * time.Millisecond }, false, ErrAgentLost},
		"shut down at once": {func(a *fakeAgent) { a.greeting = []*executor.Event{shutdown} }, nil, false, nil},
		"error event": {func(a *fakeAgent) {
			a.greeting = []*executor.Event{{Type: executor.Event_ERROR, Error: &executor.Event_Error{Message: "no"}}}
		}, nil, false, ErrRefused},
		"SUBSCRIBED not heard": {func(a *fakeAgent) { a.greeting = []*executor.Event{{Type: executor.Event_HEARTBEAT}} }, func(c *Config) { c.CallTimeout, c.Checkpoint = 20*time.Millisecond, false }, false, ErrAgentLost},
	} {
		t.Run(name, func(t *testing.T) {
			a := startAgent(t)
			c.script(a)
			d, done := startExecutor(t, a, c.change)
			if c.cut {
				close(receive(t, a.streams, "subscription").events)
			}
			if err := receive(t, done, "end"); !errors.Is(err, c.want) || c.want == nil && err != nil {
				t.Errorf("%v, want %v", err, c.want)
			}
			if err := d.Update(t.Context(), statusOf("a", mesos.TASK_FINISHED)); !errors.Is(err, ErrDone) {
				t.Errorf("Update after the end = %v, want ErrDone", err)
			}
			if err := d.Message(t.Context(), nil); !errors.Is(err, mesosutil.ErrNotSubscribed) {
				t.Errorf("Message after the end = %v, want ErrNotSubscribed", err)
			}
			if err := d.Run(t.Context()); !errors.Is(err, ErrUsed) {
				t.Errorf("second run: %v", err)
			}
		})
	}
}

func agentSays(status int, text string) func(*executor.Call) (int, string) {
	return func(*executor.Call) (int, string) { return status, text }
}

func TestExecutorResendsPendingUpdatesDuringShutdown(t *testing.T) {
	a := startAgent(t)
	d, done := startExecutor(t, a, nil)
	s := receive(t, a.streams, "subscription")
	send(t, d, "a", mesos.TASK_KILLED)
	testutil.WaitUntil(t, "it is taken", func() bool { return len(a.taken()) == 1 })
	s.events <- &executor.Event{Type: executor.Event_SHUTDOWN}
	close(s.events)
	// An update is left: the executor tries again and is told to exit.
	again := receive(t, a.streams, "second subscription")
	if len(again.call.Subscribe.UnacknowledgedUpdates) != 1 {
		t.Errorf("second subscription = %v, want 1 unacknowledged update", again.call)
	}
	again.events <- &executor.Event{Type: executor.Event_SHUTDOWN}
	u := again.call.Subscribe.UnacknowledgedUpdates[0].Status
	again.ack(u.TaskID, u.UUID)
	close(again.events)
	if err := receive(t, done, "end"); err != nil {
		t.Error(err)
	}
}

func TestExecutorSendsItsToken(t *testing.T) {
	a := startAgent(t)
	d, _ := startExecutor(t, a, func(c *Config) { c.Token = "secret" })
	receive(t, a.streams, "subscription")
	testutil.WaitUntil(t, "a message is taken", func() bool { return d.Message(t.Context(), []byte("x")) == nil })
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, h := range a.headers {
		if h.Get("Authorization") != "Bearer secret" {
			t.Errorf(`Authorization = %q, want "Bearer secret"`, h.Get("Authorization"))
		}
	}
}

// Without its name, the call would reach another agent, which does not know the executor.
func TestExecutorFindsItsAgentAmongSeveralOnOnePort(t *testing.T) {
	a := startAgent(t)
	port := http.NewServeMux()
	port.Handle("/slave(2)/api/v1/executor", a)
	shared := httptest.NewServer(port)
	t.Cleanup(shared.Close)
	addr := strings.TrimPrefix(shared.URL, "http://")
	env := map[string]string{
		"MESOS_FRAMEWORK_ID": "f", "MESOS_EXECUTOR_ID": "e", "MESOS_SANDBOX": "/s", "MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD": "5secs",
		"MESOS_AGENT_ENDPOINT": addr, "MESOS_SLAVE_PID": "slave(2)@" + addr,
	}
	cfg, err := ConfigFromEnv(func(name string) string { return env[name] })
	if err != nil {
		t.Fatal(err)
	}
	d, _ := startExecutor(t, a, func(c *Config) { *c = cfg })
	receive(t, a.streams, "subscription")
	send(t, d, "t", mesos.TASK_RUNNING)
	testutil.WaitUntil(t, "the update arrives", func() bool { return len(a.taken()) == 1 })
}

func TestExecutorConfigIsReadFromTheEnvironment(t *testing.T) {
	good := map[string]string{
		"MESOS_FRAMEWORK_ID": "f", "MESOS_EXECUTOR_ID": "e", "MESOS_AGENT_ENDPOINT": "h:5051", "MESOS_SANDBOX": "/s",
		"MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD": "5secs", "MESOS_CHECKPOINT": "1", "MESOS_RECOVERY_TIMEOUT": "15mins",
		"MESOS_SUBSCRIPTION_BACKOFF_MAX": "250ms", "MESOS_EXECUTOR_AUTHENTICATION_TOKEN": "secret",
	}
	c, err := ConfigFromEnv(func(name string) string { return good[name] })
	if err != nil {
		t.Fatalf("ConfigFromEnv failed: %v", err)
	}
	if !c.Checkpoint {
		t.Error("Checkpoint = false, want true")
	}
	if c.RecoveryTimeout != 15*time.Minute || c.SubscriptionBackoffMax != 250*time.Millisecond || c.ShutdownGracePeriod != 5*time.Second {
		t.Errorf("recovery timeout, backoff and grace period = %v, %v, %v, want 15m, 250ms, 5s",
			c.RecoveryTimeout, c.SubscriptionBackoffMax, c.ShutdownGracePeriod)
	}
	if c.Token != "secret" || c.Sandbox != "/s" || c.TLS != nil {
		t.Errorf("token, sandbox and TLS = %q, %q, %v, want secret, /s, nil", c.Token, c.Sandbox, c.TLS)
	}
	for name, value := range map[string]string{
		"MESOS_FRAMEWORK_ID": "", "MESOS_AGENT_ENDPOINT": "", "MESOS_CHECKPOINT": "maybe", "MESOS_RECOVERY_TIMEOUT": "soon",
		"MESOS_SUBSCRIPTION_BACKOFF_MAX": "5", "MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD": "-1secs",
	} {
		_, err := ConfigFromEnv(func(n string) string {
			if n == name {
				return value
			}
			return good[n]
		})
		if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), name) || strings.Contains(err.Error(), "secret") {
			t.Errorf("ConfigFromEnv with %s=%q = %v, want an ErrConfig that names the variable and hides the token", name, value, err)
		}
	}
}

func TestEachInvalidSettingIsRefused(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"ExecutorID":             func(c *Config) { c.ExecutorID = "" },
		"AgentEndpoint":          func(c *Config) { c.AgentEndpoint = "http://h:1" },
		"AgentProcess":           func(c *Config) { c.AgentProcess = "a/b" },
		"RecoveryTimeout":        func(c *Config) { c.RecoveryTimeout = -1 },
		"MaxUnacknowledged":      func(c *Config) { c.MaxUnacknowledged = -1 },
		"MaxUnacknowledgedBytes": func(c *Config) { c.MaxUnacknowledgedBytes = -1 },
		"MaxRecordBytes":         func(c *Config) { c.MaxRecordBytes = -1 },
	} {
		cfg := Config{FrameworkID: "fw", ExecutorID: "e", AgentEndpoint: "h:1"}
		change(&cfg)
		_, err := New(cfg)
		assert.ErrorIs(t, name, err, ErrConfig)
	}
}

func TestTheOutboxLimitsBytesAndFreesThemOnce(t *testing.T) {
	o := newOutbox(10, 100)
	add := func(id string, size int) error { return o.add(canceledCtx, mesos.TaskStatus{UUID: []byte(id)}, size) }
	assert.NoError(t, add("a", 60))
	assert.NoError(t, add("b", 40))
	assert.ErrorIs(t, "one byte more", add("c", 1), context.Canceled)
	o.acknowledge([]byte("b"))
	o.acknowledge([]byte("b"))
	assert.ErrorIs(t, "more than was freed", add("c", 41), context.Canceled)
	assert.NoError(t, add("c", 40))
}

func TestTaskGroupsFailAndEmptyEventsAreIgnored(t *testing.T) {
	a := startAgent(t)
	startExecutor(t, a, nil)
	s := receive(t, a.streams, "subscription")
	for _, kind := range []executor.Event_Type{
		executor.Event_SUBSCRIBED, executor.Event_ACKNOWLEDGED, executor.Event_LAUNCH, executor.Event_KILL, executor.Event_MESSAGE,
		executor.Event_ERROR,
	} {
		s.events <- &executor.Event{Type: kind}
	}
	s.events <- &executor.Event{Type: executor.Event_LAUNCH_GROUP, LaunchGroup: &executor.Event_LaunchGroup{
		TaskGroup: mesos.TaskGroupInfo{Tasks: []mesos.TaskInfo{{TaskID: mesos.TaskID{Value: "a"}}, {TaskID: mesos.TaskID{Value: "b"}}}},
	}}
	testutil.WaitUntil(t, "two updates", func() bool { return len(a.taken()) == 2 })
	assert.Elements(t, "the updates", a.taken(), []string{"a TASK_ERROR", "b TASK_ERROR"})
}

func TestAnExecutorThatTheAgentDoesNotCountAsSubscribedSubscribesAgain(t *testing.T) {
	a := startAgent(t)
	a.onCall = func(c *executor.Call) (int, string) {
		if c.Type == executor.Call_UPDATE {
			return http.StatusForbidden, "Executor is not subscribed"
		}
		return 0, ""
	}
	d, _ := startExecutor(t, a, nil)
	receive(t, a.streams, "subscription")
	st := statusOf("a", mesos.TASK_RUNNING)
	st.Timestamp = new(42.0)
	assert.NoError(t, d.Update(t.Context(), st))
	updates := receive(t, a.streams, "second subscription").call.Subscribe.UnacknowledgedUpdates
	assert.Equal(t, "unacknowledged updates", len(updates), 1)
	assert.Equal(t, "the executor's own timestamp", updates[0].Status.GetTimestamp(), 42)
	denial := classifyResponse(http.StatusForbidden, "Authenticated principal 'e' lacks a claim")
	assert.ErrorIs(t, "a denial", denial, mesosutil.ErrUnauthorized)
}
