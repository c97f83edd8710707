package apps

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest/routing"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest/sse"
)

// Service serves the routes of client mode. The methods that take an Exchange are the handlers, and may be called
// concurrently.
type Service struct {
	host       Host
	taskHost   taskHost // host, if it supports fine-grained mode; otherwise nil
	node       Node
	server     routing.Server[Exchange] // node, if it is the server of package rest; otherwise nil
	heartbeats *heartbeats
	router     *router                       // passes the feed's changes to the event streams
	encoded    sse.EncodeCache[encodedEvent] // the latest events, encoded once for all streams
}

// New creates a service that passes requests to h and reads the state from n. If n is the server of package rest, New
// also mounts the routes on it. The caller must call Stop.
func New(h Host, n Node) *Service {
	s := &Service{host: h, node: n, heartbeats: newHeartbeats(h), router: newRouter(n.Feed)}
	s.taskHost, _ = h.(taskHost)
	if server, ok := n.(routing.Server[Exchange]); ok {
		s.server = server
		server.Mount(s.routes())
	}
	return s
}

// Stop cancels the service's background work. It does not wait for it; see Wait.
func (s *Service) Stop() {
	s.heartbeats.stop()
	s.router.stop()
}

// Wait waits until the background goroutines have ended. Call Stop first.
func (s *Service) Wait() {
	s.heartbeats.wait()
	s.router.wait()
}

// serveRead admits a read, calls find with the state at the requested consistency, and responds with its result.
func (s *Service) serveRead(x Exchange, find func(*fsm.View) (any, error)) error {
	c, err := x.BeginRead()
	if err != nil {
		return err
	}
	v, err := s.node.View(x.Context(), c)
	if err != nil {
		return err
	}
	reply, err := find(v)
	if err != nil {
		return err
	}
	x.Reply(reply)
	return nil
}

// List handles GET /v1/apps. With a period, it also searches the history.
func (s *Service) List(x Exchange) error {
	var q query.AppQuery
	var err error
	if q.Period, err = query.ParsePeriod(x.Query(), time.UTC); err != nil {
		return malformedError(err.Error())
	}
	if q.Before, err = strconv.ParseUint(cmp.Or(x.Query().Get("cursor"), "0"), 10, 64); err != nil {
		return malformedError("invalid cursor")
	}
	return s.serveRead(x, func(v *fsm.View) (any, error) { return q.Page(v, s.host.Apps(v)), nil })
}

// Get handles GET /v1/apps/{id}. If the application may lack executors, the response also says why.
func (s *Service) Get(x Exchange) error {
	return s.serveRead(x, func(v *fsm.View) (any, error) {
		st, err := s.host.App(v, x.ID())
		if err == nil && (st.MayLack() || query.DescribePreemption(v, st.ID) != "") {
			st.Waiting = s.node.WaitingApp(x.Context(), st.ID)
		}
		return st, err
	})
}

// Executors handles GET /v1/apps/{id}/executors.
func (s *Service) Executors(x Exchange) error {
	return s.serveRead(x, func(v *fsm.View) (any, error) { return s.host.Executors(v, x.ID()) })
}

// status returns the status of an application.
func (s *Service) status(ctx context.Context, id string, c dispatcher.Consistency) (api.AppStatus, error) {
	v, err := s.node.View(ctx, c)
	if err != nil {
		return api.AppStatus{}, err
	}
	return s.host.App(v, id)
}

// Register handles POST /v1/apps. With the parameter wait, it delays the response for up to that long, until Mesos
// knows the application.
func (s *Service) Register(x Exchange) error {
	var a api.Application
	if err := x.Decode(&a); err != nil {
		return err
	}
	if err := x.CheckFramework(&a); err != nil {
		return err
	}
	wait, err := parseWait(x.Query().Get("wait"))
	if err != nil {
		return err
	}
	r, err := x.BeginChange()
	if err != nil {
		return err
	}
	st, known, err := s.host.Register(x.Context(), a, r)
	// Only the original registrant gets the secret again. To others, a hidden application shows only that its id is taken.
	exists := (known && err == nil) || isRefusal(err, fsm.CodeTerminated)
	if exists && st.Secret == "" && s.isHidden(x.Context(), a.ID) {
		message := "application " + a.ID + " is registered with other properties; register under another id"
		return &fsm.RefusedError{Code: fsm.CodeConflict, Message: message}
	}
	if err != nil {
		return err
	}
	if wait > 0 {
		x.Leave() // don't hold a slot while waiting
		// The client may see what it has registered, even if it is a driver without a user in a private queue.
		ctx := query.WithCaller(x.Context(), query.Caller{Role: fsm.RoleOperate})
		st.AppStatus = s.awaitMesos(ctx, st.AppStatus, wait)
	}
	// Only the original registrant gets the secret again, so this is the application's driver, which has come back.
	if known && st.Secret != "" {
		s.heartbeats.record(&st.AppStatus)
	}
	x.ReplyRegistered(st, known)
	return nil
}

// isHidden reports whether the application with this id may be one that the client must not see.
func (s *Service) isHidden(ctx context.Context, id string) bool {
	v, err := s.node.View(ctx, dispatcher.Stale)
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
// its latest status. It returns earlier if the timeout passes, ctx ends or the service stops.
func (s *Service) awaitMesos(ctx context.Context, st api.AppStatus, timeout time.Duration) api.AppStatus {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	feed := s.node.Feed()
	next := feed.Next() // before the status is read, so that no change is missed
	for {
		// This node may not know of the registration yet.
		if latest, err := s.status(ctx, st.ID, dispatcher.Stale); err == nil {
			st = latest
		}
		if st.State != api.AppStarting {
			return st
		}
		// Wait for a change of this application. Lost changes may have included one.
		for changed := false; !changed; {
			changes, lost, wake := feed.Since(next, sse.BatchSize)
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
			case <-s.heartbeats.ctx.Done(): // the server is stopping
				return st
			}
		}
	}
}

// concernsApp reports whether a change concerns the given application.
func concernsApp(c *fsm.Change, id string) bool {
	return (c.Kind == fsm.ChangeApp || c.Kind == fsm.ChangeExecutor) && c.ID == id
}

// endIfOwner is End, restricted to the application's driver, its user and operators.
func (s *Service) endIfOwner(x serverExchange) error {
	if err := x.RequireOwner(); err != nil {
		return err
	}
	return s.End(x)
}

// End handles DELETE /v1/apps/{id}.
func (s *Service) End(x Exchange) error { return s.end(x, false) }

// forceEnd handles POST /v1/apps/{id}/force-stop.
func (s *Service) forceEnd(x Exchange) error { return s.end(x, true) }

// end stops the application in the path. One that is already stopped is not an error. With force, the application ends
// without waiting for Mesos, which its own driver may not request.
func (s *Service) end(x Exchange, force bool) error {
	const maxReasonBytes = 1024
	reason := strings.ToValidUTF8(x.Query().Get("reason"), "\uFFFD")
	if len(reason) > maxReasonBytes {
		return malformedError("reason is longer than 1024 bytes")
	}
	r, err := x.BeginChange()
	if err != nil {
		return err
	}
	r.Operator = s.fromOperator(x, r) && query.CallerOf(x.Context()).Role != fsm.RoleSubmit // a stand-in is no operator
	r.Force = force
	if force && !r.Operator {
		return &fsm.RefusedError{Code: fsm.CodeForbidden, Message: "an application's own secret is not sufficient to force it to stop; " +
			"ask an operator"}
	}
	err = s.host.Stop(x.Context(), x.ID(), reason, r)
	if err != nil && !isRefusal(err, fsm.CodeTerminated) {
		return err
	}
	x.Reply(receipt(x))
	return nil
}

// fromOperator reports whether a request comes from somebody other than the application's driver. If the application
// has no secret, only the name of the client can tell. The result is false if the application cannot be found.
func (s *Service) fromOperator(x Exchange, r propose.Request) bool {
	// A stale read is usually enough, but this node may not know the application yet.
	for _, c := range []dispatcher.Consistency{dispatcher.Stale, dispatcher.Linearizable} {
		v, err := s.node.View(x.Context(), c)
		if err != nil {
			break
		}
		if a, found := v.App(x.ID()); found {
			return !x.FromDriver(a) || (len(a.SecretHash) == 0 && r.User != a.RegisteredBy)
		}
	}
	return false
}

// SetTotals handles PUT /v1/apps/{id}/totals.
func (s *Service) SetTotals(x Exchange) error {
	var t api.AppTotals
	return s.serveChange(x, &t, func(r propose.Request) error {
		// Totals may be omitted only by a request that sets nothing but the excluded hosts.
		if t.Totals == nil && (t.ExcludedHosts == nil || t.Hosts != nil || t.ProfileHosts != nil) {
			return malformedError("'totals' is missing; use an empty list to request no executors")
		}
		return s.host.SetTotals(x.Context(), x.ID(), t, r)
	})
}

// Kill handles POST /v1/apps/{id}/kill.
func (s *Service) Kill(x Exchange) error {
	var k api.AppKill
	return s.serveChange(x, &k, func(r propose.Request) error {
		r.Operator = s.fromOperator(x, r)
		kill := s.host.Kill
		if k.Unregistered {
			kill = s.host.KillUnregistered
		}
		err := kill(x.Context(), x.ID(), k.Executors, r)
		if isRefusal(err, fsm.CodeNotFound) {
			// If the application exists, it was an executor that was not found, which is a conflict.
			if _, appErr := s.status(x.Context(), x.ID(), dispatcher.Stale); appErr == nil {
				return &fsm.RefusedError{Code: fsm.CodeConflict, Message: err.Error()}
			}
		}
		return err
	})
}

// Exclude handles POST /v1/apps/{id}/exclude.
func (s *Service) Exclude(x Exchange) error {
	var e api.AppExclude
	return s.serveChange(x, &e, func(r propose.Request) error {
		x.SetDetail(e.Host)
		period := "permanently"
		if e.DurationMs > 0 {
			period = "for " + (time.Duration(e.DurationMs) * time.Millisecond).String()
		}
		x.SetChange(period)
		return s.host.Exclude(x.Context(), x.ID(), e, r)
	})
}

// Admit handles POST /v1/apps/{id}/admit.
func (s *Service) Admit(x Exchange) error {
	var e api.AppExclude
	return s.serveChange(x, &e, func(r propose.Request) error {
		if e.DurationMs != 0 || e.Reason != "" {
			return malformedError("admitting a host takes no duration or reason; send only 'host'")
		}
		x.SetDetail(e.Host)
		return s.host.Admit(x.Context(), x.ID(), e.Host, r)
	})
}

// serveChange decodes the body into v, admits the request, calls apply, and responds with a receipt. If the request
// comes from the application's driver, it counts as a heartbeat.
func (s *Service) serveChange(x Exchange, v any, apply func(propose.Request) error) error {
	if err := x.Decode(v); err != nil {
		return err
	}
	r, err := x.BeginChange()
	if err != nil {
		return err
	}
	if err := apply(r); err != nil {
		return err
	}
	if v, err := s.node.View(x.Context(), dispatcher.Stale); err == nil {
		if a, found := v.App(x.ID()); found && x.FromDriver(a) {
			if st, err := s.host.App(v, x.ID()); err == nil {
				s.heartbeats.record(&st)
			}
		}
	}
	x.Reply(receipt(x))
	return nil
}

// receipt returns the response to a change that has been committed.
func receipt(x Exchange) api.AppReceipt { return api.AppReceipt{ID: x.ID(), Committed: true} }

// Heartbeat handles POST /v1/apps/{id}/heartbeat. Unless this node has committed a heartbeat very recently, it responds
// only once this one is committed. A body is ignored.
func (s *Service) Heartbeat(x Exchange) error {
	if err := x.Enter(); err != nil {
		return err
	}
	st, err := s.status(x.Context(), x.ID(), dispatcher.Stale)
	switch {
	case err == nil && st.StoppedAt != nil:
		err = &fsm.RefusedError{Code: fsm.CodeTerminated, Message: "application " + st.ID + " is stopped"}
	case err == nil && !st.DriverAway() && time.Since(s.heartbeats.lastCommitted(x.ID())) < commitInterval(&st)/2:
		// A very recent heartbeat covers this one too.
	default: // also after an error, because this node may not know the application yet
		err = s.heartbeats.commit(x.Context(), x.ID())
	}
	if err != nil {
		return err
	}
	x.Reply(receipt(x))
	return nil
}

// malformedError returns the error for an invalid request, which the server sends with status 400.
func malformedError(message string) error {
	return &fsm.RefusedError{Code: fsm.CodeMalformed, Message: message}
}

// isRefusal reports whether err is a *fsm.RefusedError with the given code.
func isRefusal(err error, code fsm.Code) bool {
	var refused *fsm.RefusedError
	return errors.As(err, &refused) && refused.Code == code
}
