package localmesos

import (
	"encoding/json"
	"errors"
	"net/http"

	"github.com/mesos/mesos-go/api/v1/lib/allocator"
	"github.com/mesos/mesos-go/api/v1/lib/encoding"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
)

// This file serves the v1 scheduler API. A call is authenticated, decoded and validated without the lock. Then it
// passes Faults.Call, and is executed with Mesos.mu held. The handler of a SUBSCRIBE stays, to write the framework's
// events.

// schedulerAPI serves POST /api/v1/scheduler, with the same checks in the same
// order as src/master/http.cpp.
func (m *Mesos) schedulerAPI(w http.ResponseWriter, r *http.Request) {
	m.delay(r, false /* isList */)
	var principal string
	if len(m.opts.Credentials) > 0 {
		principal, _, _ = r.BasicAuth() // requireAuth has checked the secret
	}
	call := &scheduler.Call{}
	err := decodeCall(w, r, call, requireFields)
	if err == nil {
		err = validateCall(call, principal)
	}
	if err == nil {
		err = m.handleCall(w, r, call, principal)
	}
	if httpErr, ok := errors.AsType[httpError](err); ok {
		writeText(w, httpErr.status, httpErr.text)
	}
}

// requireFields checks that the JSON of a SUBSCRIBE has the required fields of its FrameworkInfo. Mesos rejects a call
// without them, but mesos-go's decoder does not notice their absence.
func requireFields(body []byte) error {
	var probe struct {
		Subscribe *struct {
			Info map[string]json.RawMessage `json:"framework_info"`
		} `json:"subscribe"`
	}
	if err := json.Unmarshal(body, &probe); err != nil {
		return badRequest("Failed to convert JSON into Call protobuf: %v", err)
	}
	if probe.Subscribe == nil {
		return nil
	}
	for _, field := range []string{"user", "name"} {
		if _, ok := probe.Subscribe.Info[field]; !ok {
			return badRequest("Failed to convert JSON into Call protobuf: Missing required fields: subscribe.framework_info.%s", field)
		}
	}
	return nil
}

// handleCall executes a valid call and writes the response, unless it returns an error. For a SUBSCRIBE, it returns
// only when the stream has ended.
func (m *Mesos) handleCall(w http.ResponseWriter, r *http.Request, call *scheduler.Call, principal string) error {
	var media encoding.MediaType
	if call.Type == scheduler.Call_SUBSCRIBE {
		if media = eventMediaType(r.Header.Values("Accept")); media == "" {
			return httpError{http.StatusNotAcceptable,
				"Expecting 'Accept' to allow 'application/x-protobuf' or 'application/json'"}
		}
		if r.Header.Get("Mesos-Stream-Id") != "" {
			return badRequest("Subscribe calls should not include the 'Mesos-Stream-Id' header")
		}
		if info := call.Subscribe.FrameworkInfo; principal != "" && info.Principal == nil {
			info.Principal = &principal
		}
	}
	action, err := m.injectCallFault(r, call)
	if err != nil {
		return err
	}
	if call.Type == scheduler.Call_SUBSCRIBE && action != Drop {
		s := newStream(media)
		m.mu.Lock()
		f := m.subscribe(call.Subscribe, s)
		m.mu.Unlock()
		// serve panics if the stream is cut, so the cleanup must be deferred.
		defer func() {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.streamClosed(f, s)
		}()
		s.serve(w, r.Context().Done(), m.opts.HeartbeatInterval)
		return nil
	}
	if action != Drop {
		if err := m.executeCall(r, call, principal); err != nil {
			return err
		}
	}
	if action == LoseAnswer {
		panic(http.ErrAbortHandler) // cuts the connection
	}
	if call.Type == scheduler.Call_UPDATE_FRAMEWORK {
		return nil // 200: this call is complete
	}
	w.WriteHeader(http.StatusAccepted)
	return nil
}

// injectCallFault asks Faults.Call what to do with a call. It carries out Refuse and Hold itself, and leaves the other
// actions to the caller. A held call continues after Release, or when its client has disconnected.
func (m *Mesos) injectCallFault(r *http.Request, call *scheduler.Call) (Action, error) {
	// Load the channel before the hook runs, so that a Release right after the hook's decision is not missed.
	released := m.released.Load()
	hook := m.faults.Load().Call
	if hook == nil {
		return Pass, nil
	}
	action := hook(call)
	switch action {
	case Refuse:
		return action, httpError{http.StatusServiceUnavailable, "Master has not finished recovery"}
	case Hold:
		select {
		case <-*released:
		case <-r.Context().Done():
		case <-m.ctx.Done():
			return action, httpError{http.StatusServiceUnavailable, "Master is stopping"}
		}
	}
	return action, nil
}

// executeCall executes a call other than SUBSCRIBE, if it comes from the framework's current scheduler. The stream ID
// fences off a scheduler that another one has replaced. It takes mu.
func (m *Mesos) executeCall(r *http.Request, call *scheduler.Call, principal string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	id := call.GetFrameworkID().GetValue()
	f := m.master.frameworks[id]
	switch {
	case f == nil:
		return badRequest("Framework cannot be found")
	case principal != "" && f.info.GetPrincipal() != principal:
		return badRequest("Authenticated principal '%s' does not match principal '%s' set in `FrameworkInfo`",
			principal, f.info.GetPrincipal())
	case f.stream == nil:
		return httpError{http.StatusForbidden, "Framework is not subscribed"}
	}
	switch streamID := r.Header.Get("Mesos-Stream-Id"); streamID {
	case "":
		return badRequest("All non-subscribe calls should include the 'Mesos-Stream-Id' header")
	case f.stream.id:
		return m.dispatch(f, call)
	default:
		return badRequest(
			"The stream ID '%s' included in this request didn't match the stream ID currently associated with framework ID %s",
			streamID, id)
	}
}

// dispatch passes a valid call of a subscribed framework to its handler. Only UPDATE_FRAMEWORK can fail; the other
// calls report problems through events, if at all. The caller holds mu.
func (m *Mesos) dispatch(f *framework, call *scheduler.Call) error {
	switch call.Type {
	case scheduler.Call_TEARDOWN:
		m.removeFramework(f)
	case scheduler.Call_ACCEPT:
		m.accept(f, call.Accept)
	case scheduler.Call_DECLINE:
		m.decline(f, call.Decline)
	case scheduler.Call_REVIVE:
		m.revive(f, call.GetRevive().GetRoles())
	case scheduler.Call_SUPPRESS:
		m.suppress(f, call.GetSuppress().GetRoles())
	case scheduler.Call_KILL:
		m.kill(f, call.Kill)
	case scheduler.Call_ACKNOWLEDGE:
		m.acknowledge(f, call.Acknowledge)
	case scheduler.Call_RECONCILE:
		m.reconcile(f, call.Reconcile)
	case scheduler.Call_ACCEPT_INVERSE_OFFERS:
		accept := call.GetAcceptInverseOffers()
		m.respondToInverseOffers(f, accept.GetInverseOfferIDs(), accept.GetFilters(), allocator.InverseOfferStatus_ACCEPT)
	case scheduler.Call_DECLINE_INVERSE_OFFERS:
		decline := call.GetDeclineInverseOffers()
		m.respondToInverseOffers(f, decline.GetInverseOfferIDs(), decline.GetFilters(), allocator.InverseOfferStatus_DECLINE)
	case scheduler.Call_UPDATE_FRAMEWORK:
		return m.updateFramework(f, call.UpdateFramework)
	case scheduler.Call_SHUTDOWN:
		m.shutdownExecutor(f, call.Shutdown)
	case scheduler.Call_MESSAGE:
		m.schedulerMessage(f, call.Message)
	default:
		m.log.Debug("call without effect", "call", call.Type, "framework", f.id)
	}
	return nil
}
