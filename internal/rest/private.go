package rest

import (
	"context"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/secret"
)

// This file keeps the jobs of private queues from clients that may not see them. Once a request is authenticated, its
// context names the reader. Handlers reach the state only through service, whose View and Driver replace those of the
// Dispatcher and leave out what that reader may not see. So a hidden job takes the same path through a handler as an
// unknown one. A context without a reader sees no private job.
//
// fsm.View.Whole is the only way around this. The feed is the same for all readers, so a stream asks recheck what to show.

// service is the Dispatcher as the handlers see it.
type service struct{ Dispatcher }

// View returns the state as the reader in ctx may see it.
func (s *service) View(ctx context.Context, c dispatcher.Consistency) (*fsm.View, error) {
	v, err := s.Dispatcher.View(ctx, c)
	if err != nil {
		return nil, err
	}
	return query.CallerOf(ctx).View(v), nil
}

// Driver returns a driver, or dispatcher.ErrNotFound if there is none that the reader in ctx may see.
func (s *service) Driver(ctx context.Context, id string, c dispatcher.Consistency) (*fsm.Driver, error) {
	d, err := s.Dispatcher.Driver(ctx, id, c)
	reader := query.CallerOf(ctx)
	seesAll := reader.Role.Includes(fsm.RoleOperate) && !reader.Unverified
	if err != nil || seesAll || !s.mayHideJobs() {
		return d, err
	}
	v, err := s.View(ctx, dispatcher.Stale) // at least as new as d, which it may therefore have deleted
	if err != nil {
		return nil, err
	}
	if !v.ShowsChange(&fsm.Change{Queue: query.Queue(d), Owner: d.User}) {
		return nil, dispatcher.ErrNotFound
	}
	return d, nil
}

// mayHideJobs returns false only if no queue is private. It saves frequent reads the cost of a view.
func (s *service) mayHideJobs() bool { return s.State().HasQuotas() }

// hasPrivateQueue reports whether this node knows of a private queue.
func (s *service) hasPrivateQueue(ctx context.Context) bool {
	if !s.mayHideJobs() {
		return false
	}
	v, err := s.Dispatcher.View(ctx, dispatcher.Stale)
	return err == nil && v.SeenBy("", "") != v
}

// mustRejectToken reports whether the request has an invalid token that must not be ignored. Without it, the client
// would be told that its private jobs don't exist. The secrets of jobs never reveal other jobs, so ignoring them is safe.
func (x *exchange) mustRejectToken() bool {
	token := bearerToken(x.r)
	_, ofDriver := secret.DriverTask(token)
	return x.badToken && !ofDriver && !secret.IsOfApp(token) && x.srv.service.hasPrivateQueue(x.r.Context())
}

// reader returns the client as the reader of the state.
func (x *exchange) reader() query.Caller {
	if x.authMethod == authApplication { // its secret opens only the routes that read nothing but this application
		return query.Caller{Role: fsm.RoleOperate}
	}
	return x.queryCaller()
}

// setReader puts the reader into the request's context, so callers must take the context from x.r afterward.
func (x *exchange) setReader(reader query.Caller) {
	x.r = x.r.WithContext(query.WithCaller(x.r.Context(), reader))
}

// recheck returns the state as the reader of a stream may see it now, or nil if nothing is hidden from that reader. A
// failure ends the stream. Call it between reading something and sending it, so that nothing is sent that has happened
// after the reader has lost the right to see it.
func (x *exchange) recheck() (*fsm.View, *failure) {
	if x.authMethod == authApplication || !x.srv.service.mayHideJobs() {
		return nil, nil
	}
	v, err := x.srv.service.View(x.r.Context(), dispatcher.Stale)
	if err != nil {
		return nil, classify(err, false)
	}
	// If a queue is private, a revoked token must not last until the next heartbeat.
	if hasPrivateQueue := v.SeenBy("", "") != v.Whole(); hasPrivateQueue && query.CallerOf(x.r.Context()).User != "" {
		if f := x.reauthenticate(); f != nil {
			return nil, f
		}
	}
	if v = query.CallerOf(x.r.Context()).View(v); v == v.Whole() {
		return nil, nil
	}
	return v, nil
}
