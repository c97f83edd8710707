package localmesos

import (
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"

	"github.com/mesos/mesos-go/api/v1/lib/encoding"
	execproto "github.com/mesos/mesos-go/api/v1/lib/executor"
)

// This file serves the v1 executor API of an agent. Its HTTP handlers take Mesos.mu, and pass the calls on to the
// methods in executor_calls.go.

// endpoint is the agent's port for executors. Each agent has its own, because an
// executor knows only the host and port of its agent. It opens with the first
// executor and stays open.
type endpoint struct {
	once sync.Once
	addr string
	err  error
}

// openEndpoint opens the agent's endpoint on the first call, and returns its address. The caller must not hold mu, and
// must be counted in Mesos.wg, because openEndpoint adds the server's goroutine to Mesos.wg.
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
	server := m.httpServer(rejectBrowsers(mux))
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
	call := &execproto.Call{}
	err := decodeCall(w, r, call, nil)
	if err == nil {
		err = validateExecutorCall(call)
	}
	if err == nil {
		err = m.handleExecutorCall(a, w, r, call)
	}
	if httpErr, ok := errors.AsType[httpError](err); ok {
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
	action := Pass
	if hook := m.faults.Load().ExecutorCall; hook != nil {
		action = hook(call)
	}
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
