package localmesos

import (
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/encoding"
	execproto "github.com/mesos/mesos-go/api/v1/lib/executor"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
)

// This file serves the v1 executor API of an agent. Its first half has the HTTP handlers, which take Mesos.mu. Its
// second half has the methods of executor that carry out SUBSCRIBE and UPDATE, which expect mu to be held.

// endpoint is the agent's port for executors. Each agent has its own, because an
// executor knows only the host and port of its agent. It opens with the first
// executor and stays open.
type endpoint struct {
	once sync.Once
	addr string
	err  error
}

// openEndpoint opens the agent's endpoint on the first call, and returns its address. The caller must not hold mu, and
// must be counted in Mesos.wg, because the server's goroutine is added to that.
func (m *Mesos) openEndpoint(a *agent) (addr string, err error) {
	a.endpoint.once.Do(func() { a.endpoint.addr, a.endpoint.err = m.serveAgent(a) })
	return a.endpoint.addr, a.endpoint.err
}

// serveAgent starts the HTTP server of the agent's executor API on a free loopback port. The server runs until the
// Mesos is closed.
func (m *Mesos) serveAgent(a *agent) (addr string, err error) {
	host, _, _ := net.SplitHostPort(m.servers[0].addr)
	if ip := net.ParseIP(host); !ip.IsLoopback() {
		host = "127.0.0.1" // executors are always local, whatever address the master listens on
	}
	ls, err := m.listenAll(m.ctx, []string{net.JoinHostPort(host, "0")})
	if err != nil {
		return "", err
	}
	mux := http.NewServeMux()
	api := func(w http.ResponseWriter, r *http.Request) { m.executorAPI(a, w, r) }
	mux.HandleFunc("/api/v1/executor", api)
	mux.HandleFunc(fmt.Sprintf("/slave(%d)/api/v1/executor", a.number), api)
	server := &http.Server{
		Handler: rejectBrowsers(mux), ReadHeaderTimeout: 30 * time.Second, MaxHeaderBytes: 64 << 10,
		ErrorLog: slog.NewLogLogger(m.log.Handler(), slog.LevelDebug),
	}
	context.AfterFunc(m.ctx, func() { server.Close() })
	m.wg.Go(func() {
		if err := server.Serve(ls[0]); !errors.Is(err, http.ErrServerClosed) {
			m.log.Error("agent stopped serving", "agent", a.id, "err", err)
		}
	})
	return ls[0].Addr().String(), nil
}

// executorAPI serves POST /api/v1/executor of one agent, with the same checks in
// the same order as src/slave/http.cpp.
func (m *Mesos) executorAPI(a *agent, w http.ResponseWriter, r *http.Request) {
	if m.agentPhase(a) == agentDown {
		panic(http.ErrAbortHandler) // there is no process that could respond
	}
	err := m.checkMethod(w, r)
	call := &execproto.Call{}
	if err == nil {
		err = decodeCall(w, r, call, nil)
	}
	if err == nil {
		err = validateExecutorCall(call)
	}
	if err == nil {
		err = m.handleExecutorCall(a, w, r, call)
	}
	var httpErr httpError
	if errors.As(err, &httpErr) {
		writeText(w, httpErr.status, httpErr.text)
	}
}

// agentPhase returns the phase of a, for callers that do not hold mu.
func (m *Mesos) agentPhase(a *agent) agentPhase {
	m.mu.Lock()
	defer m.mu.Unlock()
	return a.phase
}

// handleExecutorCall executes a valid call, subject to Faults.ExecutorCall, and writes the response unless it returns
// an error. For a SUBSCRIBE, it returns only when the stream has ended.
func (m *Mesos) handleExecutorCall(a *agent, w http.ResponseWriter, r *http.Request, call *execproto.Call) error {
	var media encoding.MediaType
	switch call.Type {
	case execproto.Call_SUBSCRIBE:
		if media = eventMediaType(r.Header.Values("Accept")); media == "" {
			return httpError{http.StatusNotAcceptable,
				"Expecting 'Accept' to allow 'application/x-protobuf' or 'application/json'"}
		}
	case execproto.Call_HEARTBEAT:
		w.WriteHeader(http.StatusAccepted)
		return nil
	}
	action := m.executorFault(call)
	if action == Refuse {
		return httpError{http.StatusServiceUnavailable, "Agent has not finished recovery"}
	}
	if call.Type == execproto.Call_SUBSCRIBE {
		return m.serveExecutor(a, w, r, call, media)
	}
	if action != Drop {
		if err := m.applyExecutorCall(a, r, call); err != nil {
			return err
		}
	}
	if action == LoseAnswer {
		panic(http.ErrAbortHandler)
	}
	w.WriteHeader(http.StatusAccepted)
	return nil
}

// executorFault asks Faults.ExecutorCall what to do with a call. The hook runs without mu.
func (m *Mesos) executorFault(call *execproto.Call) Action {
	m.mu.Lock()
	hook := m.faults.Load().ExecutorCall
	m.mu.Unlock()
	if hook == nil {
		return Pass
	}
	return hook(call)
}

// findExecutor returns the executor that sent the call, after checking its token if it has one. The caller holds mu.
func (a *agent) findExecutor(r *http.Request, call *execproto.Call) (*executor, error) {
	if e := a.executors[executorKey{call.FrameworkID.Value, call.ExecutorID.Value}]; e != nil {
		token := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
		if subtle.ConstantTimeCompare([]byte(token), []byte(e.token)) != 1 && e.token != "" {
			return nil, httpError{http.StatusUnauthorized, ""}
		}
		return e, nil
	}
	if a.frameworks[call.FrameworkID.Value] == nil {
		return nil, badRequest("Framework cannot be found")
	}
	return nil, badRequest("Executor cannot be found")
}

// serveExecutor handles a SUBSCRIBE, and writes the executor's events until the stream ends. A recovering agent accepts
// this call, unlike the others, because its recovery waits for it.
func (m *Mesos) serveExecutor(a *agent, w http.ResponseWriter, r *http.Request, call *execproto.Call, media encoding.MediaType) error {
	s := newExecutorStream(media)
	m.mu.Lock()
	e, err := a.findExecutor(r, call)
	// The process may subscribe before startExecutor has recorded its pid. Wait for that, because the container status
	// in the executor's updates needs the pid.
	if err == nil && e.pid == 0 {
		m.mu.Unlock()
		select {
		case <-e.started:
		case <-r.Context().Done():
		}
		m.mu.Lock()
	}
	if err == nil && m.closed {
		err = httpError{http.StatusServiceUnavailable, "Agent is stopping"}
	}
	if err == nil {
		e.subscribe(call.Subscribe, s)
	}
	m.mu.Unlock()
	if err != nil {
		return err
	}
	defer func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		if e.stream == s {
			e.stream = nil
		}
	}()
	s.serve(w, r.Context().Done(), executorHeartbeatInterval)
	return nil
}

// applyExecutorCall executes an UPDATE or a MESSAGE of a subscribed executor.
func (m *Mesos) applyExecutorCall(a *agent, r *http.Request, call *execproto.Call) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if a.phase != agentUp {
		return httpError{http.StatusServiceUnavailable, "Agent has not finished recovery"}
	}
	e, err := a.findExecutor(r, call)
	if err != nil {
		return err
	}
	if e.state == registering {
		return httpError{http.StatusForbidden, "Executor is not subscribed"}
	}
	switch call.Type {
	case execproto.Call_UPDATE:
		if status := &call.Update.Status; e.update(status) {
			e.acknowledge(status)
		}
	case execproto.Call_MESSAGE:
		m.executorMessage(e, call.Message.Data)
	}
	return nil
}

// subscribe makes s the executor's stream (slave.cpp, Slave::subscribe). An executor that subscribes again, as after
// its agent's restart, repeats the updates and the tasks that were not acknowledged. The agent processes those before
// it delivers the queued tasks.
func (e *executor) subscribe(call *execproto.Call_Subscribe, s *stream) {
	if e.orphan || e.state == terminating || e.state == terminated {
		s.push(&execproto.Event{Type: execproto.Event_SHUTDOWN})
		s.finish()
		return
	}
	a, m := e.agent, e.agent.m
	if e.stream != nil {
		e.stream.finish()
	}
	m.cancelTimer(e.registrationTimer)
	e.state, e.stream = running, s
	m.log.Info("executor subscribed", "executor", e.executorID, "framework", e.frameworkID)
	var toAcknowledge []*mesos.TaskStatus
	for i := range call.UnacknowledgedUpdates {
		if status := &call.UnacknowledgedUpdates[i].Status; validateStatus(e.executorID, status) == nil && e.update(status) {
			toAcknowledge = append(toAcknowledge, status)
		}
	}
	e.dropUndelivered(call.UnacknowledgedTasks)
	if !e.hasHadTasks() {
		e.shutdown() // all tasks that it was started for have been killed meanwhile
		a.maybeFinishRecovery()
		return
	}
	e.send(e.subscribedEvent())
	for _, status := range toAcknowledge {
		e.acknowledge(status)
	}
	for _, at := range e.tasks {
		if at.queued && !isTerminal(at.state) {
			e.deliver(at)
		}
	}
	a.maybeFinishRecovery()
}

// dropUndelivered ends the tasks that the agent no longer has queued, but that never reached the executor: the executor
// has sent no update for them, and does not list them as unacknowledged.
func (e *executor) dropUndelivered(unacknowledged []mesos.TaskInfo) {
	state := mesos.TASK_LOST
	if info := e.agent.frameworks[e.frameworkID]; info != nil {
		state = (&framework{info: info}).droppedState()
	}
	for _, at := range slices.Clone(e.tasks) {
		if !at.queued && at.state == mesos.TASK_STAGING &&
			!slices.ContainsFunc(unacknowledged, func(t mesos.TaskInfo) bool { return t.TaskID.Value == at.id() }) {
			at.report(state, mesos.SOURCE_AGENT, mesos.REASON_AGENT_RESTARTED.Enum(), "Task launched during agent restart")
		}
	}
}

// hasHadTasks reports whether the executor has ever reported on a task, or has one that has not ended.
func (e *executor) hasHadTasks() bool {
	return e.everSentTask || slices.ContainsFunc(e.tasks, func(at *agentTask) bool { return !isTerminal(at.state) })
}

func (e *executor) subscribedEvent() *execproto.Event {
	a, port := e.agent, address(e.agent.m.servers[0].addr).Port
	return &execproto.Event{Type: execproto.Event_SUBSCRIBED, Subscribed: &execproto.Event_Subscribed{
		ExecutorInfo: *e.info, FrameworkInfo: *a.frameworks[e.frameworkID], ContainerID: &mesos.ContainerID{Value: e.containerID},
		AgentInfo: mesos.AgentInfo{ID: &mesos.AgentID{Value: a.id}, Hostname: a.hostname, Port: &port,
			Resources: a.total, Attributes: a.attributes},
	}}
}

// acknowledge confirms to the executor that the agent has stored an update and
// will deliver it.
func (e *executor) acknowledge(s *mesos.TaskStatus) {
	e.send(&execproto.Event{Type: execproto.Event_ACKNOWLEDGED,
		Acknowledged: &execproto.Event_Acknowledged{TaskID: s.TaskID, UUID: s.UUID}})
}

// update processes a status update from the executor, and reports whether to acknowledge it (slave.cpp,
// Slave::statusUpdate and what follows it). The agent may keep and modify s.
func (e *executor) update(s *mesos.TaskStatus) (acknowledge bool) {
	a := e.agent
	if e.orphan {
		return false
	}
	if s.AgentID == nil {
		s.AgentID = &mesos.AgentID{Value: a.id}
	}
	if s.Timestamp == nil {
		s.Timestamp = timestamp(time.Now())
	}
	if s.AgentID.Value != a.id {
		a.m.log.Warn("update ignored: it names another agent", "task", s.TaskID.Value, "agent", s.AgentID.Value)
		return false
	}
	at := a.tasks[taskKey{e.frameworkID, s.TaskID.Value}]
	switch {
	case at == nil || at.executor == nil:
		// The agent has forgotten the task, for example because the update was
		// acknowledged before the agent restarted. Mesos forwards it but,
		// because no executor has the task, does not acknowledge it.
		e.forwardUnknownUpdate(s)
		return false
	case at.received[string(s.UUID)]: // a repetition
		return true
	case isTerminal(at.state), at.queued && !isTerminal(s.GetState()):
		a.m.log.Info("update dropped: the task has ended, or not begun", "task", at.id(), "state", s.GetState())
		return true
	}
	e.everSentTask = true
	at.received[string(s.UUID)] = true
	s.ContainerStatus = at.containerStatus()
	at.enqueueUpdate(s)
	return true
}

// forwardUnknownUpdate sends an update for a task that the agent does not have to the framework. It does so once,
// whereas Mesos would repeat it.
func (e *executor) forwardUnknownUpdate(s *mesos.TaskStatus) {
	m := e.agent.m
	if f := m.master.frameworks[e.frameworkID]; f != nil && e.agent.connected {
		m.sendEvent(f, &scheduler.Event{Type: scheduler.Event_UPDATE, Update: &scheduler.Event_Update{Status: *s}})
	}
}
