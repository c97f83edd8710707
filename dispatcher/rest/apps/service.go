package apps

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/internal/routing"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/internal/sse"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
)

// Service handles the requests. The methods that take an Exchange are the handlers.
type Service struct {
	host       Host
	taskHost   taskHost // host, if it supports fine-grained mode
	node       Node
	server     routing.Server[Exchange] // node, if it is the server of package rest
	heartbeats *heartbeats
	router     *router
	encoded    sse.Shared[encodedEvent]
}

// New creates a service. The caller must stop it.
func New(h Host, n Node) *Service {
	s := &Service{host: h, node: n, heartbeats: newHeartbeats(h), router: newRouter(n.Feed)}
	s.taskHost, _ = h.(taskHost)
	if server, ok := n.(routing.Server[Exchange]); ok {
		s.server = server
		server.Mount(s.routes())
	}
	return s
}

// Stop ends everything that the service has started. It does not wait.
func (s *Service) Stop() {
	s.heartbeats.stop()
	s.router.stop()
}

// Wait waits for the background goroutines.
func (s *Service) Wait() {
	s.heartbeats.wait()
	s.router.wait()
}

// read responds with what find returns.
func (s *Service) read(x Exchange, find func(*fsm.View) (any, error)) error {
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

// List handles GET /v1/apps.
func (s *Service) List(x Exchange) error {
	return s.read(x, func(v *fsm.View) (any, error) { return s.host.Apps(v), nil })
}

// Get handles GET /v1/apps/{id}.
func (s *Service) Get(x Exchange) error {
	return s.read(x, func(v *fsm.View) (any, error) {
		st, err := s.host.App(v, x.ID())
		if err == nil && (st.MayLack() || query.Preempted(v, st.ID) != "") {
			st.Waiting = s.node.WaitingApp(x.Context(), st.ID)
		}
		return st, err
	})
}

// Executors handles GET /v1/apps/{id}/executors.
func (s *Service) Executors(x Exchange) error {
	return s.read(x, func(v *fsm.View) (any, error) { return s.host.Executors(v, x.ID()) })
}

// status returns the status of an application.
func (s *Service) status(ctx context.Context, id string, c dispatcher.Consistency) (api.AppStatus, error) {
	v, err := s.node.View(ctx, c)
	if err != nil {
		return api.AppStatus{}, err
	}
	return s.host.App(v, id)
}

// Register handles POST /v1/apps.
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
	if err != nil {
		return err
	}
	if wait > 0 {
		x.Leave() // don't hold a slot while waiting
		st.AppStatus = s.awaitMesos(x.Context(), st.AppStatus, wait)
	}
	if known && st.Secret != "" { // its driver came back
		s.heartbeats.record(&st.AppStatus)
	}
	x.ReplyRegistered(st, known)
	return nil
}

// maxWait is the longest that a registration may wait for Mesos.
const maxWait = time.Minute

func parseWait(text string) (time.Duration, error) {
	if text == "" {
		return 0, nil
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 || d > maxWait {
		return 0, malformed("wait must be a duration between 0s and " + maxWait.String() + ", such as 10s")
	}
	return d, nil
}

// awaitMesos waits until Mesos knows the application or it ends, and returns its status then.
func (s *Service) awaitMesos(ctx context.Context, st api.AppStatus, limit time.Duration) api.AppStatus {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	feed := s.node.Feed()
	next := feed.Next()
	for {
		// This node may not know of the registration yet.
		if now, err := s.status(ctx, st.ID, dispatcher.Stale); err == nil {
			st = now
		}
		if st.State != api.AppStarting {
			return st
		}
		for changed := false; !changed; {
			changes, lost, wake := feed.Since(next, sse.Batch)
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

// endOwn is End for clients that may stop the application.
func (s *Service) endOwn(x serverExchange) error {
	if err := x.RequireOwner(); err != nil {
		return err
	}
	return s.End(x)
}

// End handles DELETE /v1/apps/{id}.
func (s *Service) End(x Exchange) error { return s.end(x, false) }

// forceEnd handles POST /v1/apps/{id}/force-stop.
func (s *Service) forceEnd(x Exchange) error { return s.end(x, true) }

func (s *Service) end(x Exchange, force bool) error {
	const maxReason = 1024
	reason := strings.ToValidUTF8(x.Query().Get("reason"), "\uFFFD")
	if len(reason) > maxReason {
		return malformed("reason is longer than 1024 bytes")
	}
	r, err := x.BeginChange()
	if err != nil {
		return err
	}
	r.Operator, r.Force = s.fromOperator(x, r), force
	if force && !r.Operator {
		return &fsm.RefusedError{Code: fsm.CodeForbidden, Message: "an application's own secret is not sufficient to force it to stop; " +
			"ask an operator"}
	}
	err = s.host.Stop(x.Context(), x.ID(), reason, r)
	if err != nil && !refusedWith(err, fsm.CodeTerminated) {
		return err
	}
	x.Reply(receipt(x))
	return nil
}

// fromOperator reports whether a request comes from somebody other than the application's driver. If the
// application has no secret, only the name of the client can tell.
func (s *Service) fromOperator(x Exchange, r api.Request) bool {
	for _, c := range []dispatcher.Consistency{dispatcher.Stale, dispatcher.Linearizable} { // this node may be lagging
		v, err := s.node.View(x.Context(), c)
		if err != nil {
			break
		}
		if a, found := v.App(x.ID()); found {
			return !x.FromDriver(a) || len(a.SecretHash) == 0 && r.User != a.RegisteredBy
		}
	}
	return false
}

// SetTotals handles PUT /v1/apps/{id}/totals.
func (s *Service) SetTotals(x Exchange) error {
	var t api.AppTotals
	return s.change(x, &t, func(r api.Request) error {
		if t.Totals == nil && (t.ExcludedHosts == nil || t.Hosts != nil || t.ProfileHosts != nil) {
			return malformed("'totals' is missing; use an empty list to request no executors")
		}
		return s.host.SetTotals(x.Context(), x.ID(), t, r)
	})
}

// Kill handles POST /v1/apps/{id}/kill.
func (s *Service) Kill(x Exchange) error {
	var k api.AppKill
	return s.change(x, &k, func(r api.Request) error {
		r.Operator = s.fromOperator(x, r)
		err := s.host.Kill(x.Context(), x.ID(), k.Executors, r)
		if refusedWith(err, fsm.CodeNotFound) {
			// Check the state to see whether it is the application or an executor that was not found.
			if _, known := s.status(x.Context(), x.ID(), dispatcher.Stale); known == nil {
				return &fsm.RefusedError{Code: fsm.CodeConflict, Message: err.Error()}
			}
		}
		return err
	})
}

// Exclude handles POST /v1/apps/{id}/exclude.
func (s *Service) Exclude(x Exchange) error {
	var e api.AppExclude
	return s.change(x, &e, func(r api.Request) error {
		x.SetDetail(e.Host)
		if journal, ok := x.(interface{ SetChange(text string) }); ok {
			period := "permanently"
			if e.DurationMs > 0 {
				period = "for " + (time.Duration(e.DurationMs) * time.Millisecond).String()
			}
			journal.SetChange(period)
		}
		return s.host.Exclude(x.Context(), x.ID(), e, r)
	})
}

// Admit handles POST /v1/apps/{id}/admit.
func (s *Service) Admit(x Exchange) error {
	var e api.AppExclude
	return s.change(x, &e, func(r api.Request) error {
		if e.DurationMs != 0 || e.Reason != "" {
			return malformed("admitting a host takes no duration or reason; send only 'host'")
		}
		x.SetDetail(e.Host)
		return s.host.Admit(x.Context(), x.ID(), e.Host, r)
	})
}

// change decodes the body into v, calls do, and responds. If the request comes from the
// application's driver, it counts as a heartbeat.
func (s *Service) change(x Exchange, v any, do func(api.Request) error) error {
	if err := x.Decode(v); err != nil {
		return err
	}
	r, err := x.BeginChange()
	if err != nil {
		return err
	}
	if err := do(r); err != nil {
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

func receipt(x Exchange) api.AppReceipt { return api.AppReceipt{ID: x.ID(), Committed: true} }

// Heartbeat handles POST /v1/apps/{id}/heartbeat. A body is ignored.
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
	default: // this node may not know the application yet
		err = s.heartbeats.commit(x.Context(), x.ID())
	}
	if err != nil {
		return err
	}
	x.Reply(receipt(x))
	return nil
}

func malformed(what string) error {
	return &fsm.RefusedError{Code: fsm.CodeMalformed, Message: what}
}

func refusedWith(err error, code fsm.Code) bool {
	var refused *fsm.RefusedError
	return errors.As(err, &refused) && refused.Code == code
}
