package rest

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// This file has the requests that register, change and stop an application.

// registerApp handles POST /v1/apps. With the parameter wait, it delays the response for up to that long, until Mesos
// knows the application.
func (x *exchange) registerApp() error {
	var a api.Application
	if f := x.decodeBody(&a); f != nil {
		return f
	}
	if f := x.checkFramework(&a); f != nil {
		return f
	}
	wait, err := parseWait(x.r.URL.Query().Get("wait"))
	if err != nil {
		return err
	}
	r, f := x.admitChange()
	if f != nil {
		return f
	}
	st, known, err := x.srv.apps.Register(x.r.Context(), a, r)
	// Only the original registrant gets the secret again. To others, a hidden application shows only that its id is taken.
	exists := (known && err == nil) || isRefusal(err, fsm.CodeTerminated)
	if exists && st.Secret == "" && x.srv.isAppHidden(x.r.Context(), a.ID) {
		message := "application " + a.ID + " is registered with other properties; register under another id"
		return &fsm.RefusedError{Code: fsm.CodeConflict, Message: message}
	}
	if err != nil {
		return err
	}
	if wait > 0 {
		x.releaseSlot() // don't hold a slot while waiting
		// The client may see what it has registered, even if it is a driver without a user in a private queue.
		ctx := query.WithCaller(x.r.Context(), query.Caller{Role: fsm.RoleOperate})
		st.AppStatus = x.srv.awaitMesos(ctx, st.AppStatus, wait)
	}
	// Only the original registrant gets the secret again, so this is the application's driver, which has come back.
	if known && st.Secret != "" {
		x.srv.heartbeats.record(&st.AppStatus)
	}
	x.target = st.ID // for the audit log, since the path has no id
	x.w.Header().Set("Location", "/v1/apps/"+url.PathEscape(st.ID))
	status := http.StatusCreated
	if known {
		status = http.StatusOK
	}
	x.replyJSONStatus(status, st)
	return nil
}

// isAppHidden reports whether the application with this id may be one that the client must not see.
func (s *Server) isAppHidden(ctx context.Context, id string) bool {
	v, err := s.service.View(ctx, dispatcher.Stale)
	if err != nil {
		return true
	}
	_, shown := v.App(id)
	_, exists := v.Whole().App(id)
	return exists && !shown
}

// maxRegistrationWait is the longest that a registration may wait for Mesos.
const maxRegistrationWait = time.Minute

// parseWait parses the parameter wait of a registration. An empty text means no waiting.
func parseWait(text string) (time.Duration, error) {
	if text == "" {
		return 0, nil
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 || d > maxRegistrationWait {
		return 0, malformedError("wait must be a duration between 0s and " + maxRegistrationWait.String() + ", such as 10s")
	}
	return d, nil
}

// awaitMesos waits until the application leaves the state STARTING, because Mesos knows it or it has ended, and returns
// its latest status. It returns earlier if the timeout passes, ctx ends or the server stops.
func (s *Server) awaitMesos(ctx context.Context, st api.AppStatus, timeout time.Duration) api.AppStatus {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	feed := s.service.Feed()
	next := feed.Next() // before the status is read, so that no change is missed
	for {
		// This node may not know of the registration yet.
		if latest, err := s.appStatus(ctx, st.ID, dispatcher.Stale); err == nil {
			st = latest
		}
		if st.State != api.AppStarting {
			return st
		}
		// Wait for a change of this application. Lost changes may have included one.
		for changed := false; !changed; {
			changes, lost, wake := feed.Since(next, sseBatchSize)
			if lost {
				next, changed = feed.Next(), true
			}
			for i := range changes {
				next = changes[i].Number + 1
				changed = changed || concernsApp(&changes[i], st.ID)
			}
			if changed || len(changes) > 0 {
				continue
			}
			select {
			case <-wake:
			case <-ctx.Done():
				return st
			case <-s.stopping:
				return st
			}
		}
	}
}

// concernsApp reports whether a change concerns the given application.
func concernsApp(c *fsm.Change, id string) bool {
	return (c.Kind == fsm.ChangeApp || c.Kind == fsm.ChangeExecutor) && c.ID == id
}

// stopApp handles DELETE /v1/apps/{id}, for the clients that checkAppOwner accepts.
func (x *exchange) stopApp() error {
	if f := x.checkAppOwner(); f != nil {
		return f
	}
	return x.endApp(false)
}

// forceStopApp handles POST /v1/apps/{id}/force-stop.
func (x *exchange) forceStopApp() error { return x.endApp(true) }

// endApp stops the application in the path. One that is already stopped is not an error. With force, the application ends
// without waiting for Mesos, which its own driver may not request.
func (x *exchange) endApp(force bool) error {
	const maxReasonBytes = 1024
	reason := strings.ToValidUTF8(x.r.URL.Query().Get("reason"), "\uFFFD")
	if len(reason) > maxReasonBytes {
		return malformedError("reason is longer than 1024 bytes")
	}
	r, f := x.admitChange()
	if f != nil {
		return f
	}
	r.Operator = x.fromOperator(r) && query.CallerOf(x.r.Context()).Role != fsm.RoleSubmit // a stand-in is no operator
	r.Force = force
	if force && !r.Operator {
		return &fsm.RefusedError{Code: fsm.CodeForbidden, Message: "an application's own secret is not sufficient to force it to stop; " +
			"ask an operator"}
	}
	err := x.srv.apps.Stop(x.r.Context(), x.target, reason, r)
	if err != nil && !isRefusal(err, fsm.CodeTerminated) {
		return err
	}
	x.replyCommitted()
	return nil
}

// fromOperator reports whether a request comes from somebody other than the application's driver. If the application
// has no secret, only the name of the client can tell. The result is false if the application cannot be found.
func (x *exchange) fromOperator(r propose.Request) bool {
	// A stale read is usually enough, but this node may not know the application yet.
	for _, c := range []dispatcher.Consistency{dispatcher.Stale, dispatcher.Linearizable} {
		v, err := x.srv.service.View(x.r.Context(), c)
		if err != nil {
			break
		}
		if a, found := v.App(x.target); found {
			return !x.isDriverOf(a) || (len(a.SecretHash) == 0 && r.User != a.RegisteredBy)
		}
	}
	return false
}

// setAppTotals handles PUT /v1/apps/{id}/totals.
func (x *exchange) setAppTotals() error {
	var t api.AppTotals
	return x.serveAppChange(&t, func(r propose.Request) error {
		// Totals may be omitted only by a request that sets nothing but the excluded hosts.
		if t.Totals == nil && (t.ExcludedHosts == nil || t.Hosts != nil || t.ProfileHosts != nil) {
			return malformedError("'totals' is missing; use an empty list to request no executors")
		}
		return x.srv.apps.SetTotals(x.r.Context(), x.target, t, r)
	})
}

// killExecutors handles POST /v1/apps/{id}/kill.
func (x *exchange) killExecutors() error {
	var k api.AppKill
	return x.serveAppChange(&k, func(r propose.Request) error {
		r.Operator = x.fromOperator(r)
		kill := x.srv.apps.Kill
		if k.Unregistered {
			kill = x.srv.apps.KillUnregistered
		}
		err := kill(x.r.Context(), x.target, k.Executors, r)
		if isRefusal(err, fsm.CodeNotFound) {
			// If the application exists, it was an executor that was not found, which is a conflict.
			if _, appErr := x.srv.appStatus(x.r.Context(), x.target, dispatcher.Stale); appErr == nil {
				return &fsm.RefusedError{Code: fsm.CodeConflict, Message: err.Error()}
			}
		}
		return err
	})
}

// excludeHost handles POST /v1/apps/{id}/exclude.
func (x *exchange) excludeHost() error {
	var e api.AppExclude
	return x.serveAppChange(&e, func(r propose.Request) error {
		x.journalDetail = e.Host
		period := "permanently"
		if e.DurationMs > 0 {
			period = "for " + (time.Duration(e.DurationMs) * time.Millisecond).String()
		}
		x.journalChange = period
		return x.srv.apps.Exclude(x.r.Context(), x.target, e, r)
	})
}

// admitHost handles POST /v1/apps/{id}/admit.
func (x *exchange) admitHost() error {
	var e api.AppExclude
	return x.serveAppChange(&e, func(r propose.Request) error {
		if e.DurationMs != 0 || e.Reason != "" {
			return malformedError("admitting a host takes no duration or reason; send only 'host'")
		}
		x.journalDetail = e.Host
		return x.srv.apps.Admit(x.r.Context(), x.target, e.Host, r)
	})
}

// serveAppChange decodes the body into v, admits the request, calls apply, and responds with a receipt. If the request
// comes from the application's driver, it counts as a heartbeat.
func (x *exchange) serveAppChange(v any, apply func(propose.Request) error) error {
	if f := x.decodeBody(v); f != nil {
		return f
	}
	r, f := x.admitChange()
	if f != nil {
		return f
	}
	if err := apply(r); err != nil {
		return err
	}
	if v, err := x.srv.service.View(x.r.Context(), dispatcher.Stale); err == nil {
		if a, found := v.App(x.target); found && x.isDriverOf(a) {
			if st, err := x.srv.apps.App(v, x.target); err == nil {
				x.srv.heartbeats.record(&st)
			}
		}
	}
	x.replyCommitted()
	return nil
}

// replyCommitted responds to a change of an application that has been committed.
func (x *exchange) replyCommitted() { x.replyJSON(api.AppReceipt{ID: x.target, Committed: true}) }

// commitAppHeartbeat handles POST /v1/apps/{id}/heartbeat. Unless this node has committed a heartbeat very recently, it
// responds only once this one is committed. A body is ignored.
func (x *exchange) commitAppHeartbeat() error {
	if f := x.admit(); f != nil {
		return f
	}
	st, err := x.srv.appStatus(x.r.Context(), x.target, dispatcher.Stale)
	switch {
	case err == nil && st.StoppedAt != nil:
		err = &fsm.RefusedError{Code: fsm.CodeTerminated, Message: "application " + st.ID + " is stopped"}
	case err == nil && !st.DriverAway() && time.Since(x.srv.heartbeats.lastCommitted(x.target)) < commitInterval(&st)/2:
		// A very recent heartbeat covers this one too.
	default: // also after an error, because this node may not know the application yet
		err = x.srv.heartbeats.commit(x.r.Context(), x.target)
	}
	if err != nil {
		return err
	}
	x.replyCommitted()
	return nil
}
