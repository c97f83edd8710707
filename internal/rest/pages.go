package rest

import (
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// This file extends the server's authentication and limits to the pages that the node serves on other ports, such as
// the web UI.

// pagesRoute stands in for a route in requests behind GuardReads and GuardLivePages, which are not in the route table.
var pagesRoute = &route{name: "pages", role: fsm.RoleRead}

// metricsRoute stands in for a route in GuardMetrics.
var metricsRoute = &route{name: "metrics", role: fsm.RoleRead}

// loginRoute stands in for a route in Login. It is private, so that it asks for credentials even where reads need none.
var loginRoute = &route{name: "login", role: fsm.RoleRead, private: true}

// Login returns a handler that asks for credentials, even if reads do not require them, and then
// redirects to the page in the "next" parameter. Its path must end with /login, at the same level as
// the pages, so that browsers send the credentials to all of them.
func (s *Server) Login() http.Handler {
	return s.guard(loginRoute, func(x *exchange) *failure {
		next, err := url.Parse(x.r.URL.Query().Get("next"))
		if err != nil || next.IsAbs() || next.Host != "" || strings.HasPrefix(next.Path, "/") {
			return badRequest("the parameter 'next' must be a relative URL that does not start with '/'")
		}
		x.w.Header().Set("Location", "./"+strings.TrimPrefix(next.String(), "./"))
		x.w.WriteHeader(http.StatusSeeOther)
		return nil
	})
}

// GuardReads restricts next to clients that may read from this server, according
// to its networks, tokens and client certificates. It is for pages that the node
// serves on another port.
func (s *Server) GuardReads(next http.Handler) http.Handler { return s.guardReads(pagesRoute, next) }

// GuardMetrics is like GuardReads, and also accepts the tokens of AuthConfig.MetricsTokenFile.
func (s *Server) GuardMetrics(next http.Handler) http.Handler {
	return s.guardReads(metricsRoute, next)
}

// guardReads does the work of GuardReads for the route rt.
func (s *Server) guardReads(rt *route, next http.Handler) http.Handler {
	return s.guard(rt, func(x *exchange) *failure {
		f := x.admit()
		if f == nil {
			defer x.releaseSlot()
			next.ServeHTTP(x.w, x.r)
		}
		return f
	})
}

// livePageInterval is how often an open page asks for changes.
const livePageInterval = time.Second

// GuardLivePages is GuardReads for the requests with which open pages ask for changes. It also limits how many such pages
// a client can have: each counts until its next request is due.
func (s *Server) GuardLivePages(next http.Handler) http.Handler {
	return s.guard(pagesRoute, func(x *exchange) *failure {
		release, f := x.acquireStream(s.livePages, "live pages")
		if f == nil {
			defer time.AfterFunc(livePageInterval, release)
			next.ServeHTTP(x.w, x.r)
		}
		return f
	})
}

// guard returns a handler that authenticates each request as if it were for the route rt, and then calls next with
// the client in the request's context; see query.CallerOf. If either step returns a failure, the handler sends it.
func (s *Server) guard(rt *route, next func(*exchange) *failure) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		x := &exchange{srv: s, w: w, r: r, route: rt}
		f := s.auth.check(x)
		x.auditToken(f)
		if f == nil {
			if r.ContentLength == 0 { // otherwise, the read timeout would end long profiles
				_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
			}
			x.setReader(x.reader())
			f = next(x)
		}
		if f != nil {
			f.outcome = "" // only the responses to writes have an outcome
			x.fail(f)
		}
	})
}

// Port returns a server for another port of this node. It has the limits of this server, and
// shares the number of connections with it. The caller must close it.
func (s *Server) Port(h http.Handler) *http.Server {
	return s.newHTTPServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		out := &portWriter{w, s.cfg.Limits.WriteTimeout}
		h.ServeHTTP(out, r)
		out.setWriteDeadline() // net/http writes what is still buffered after the handler returns
	}))
}

// portWriter sets a deadline for each write. A deadline for the whole response would cut off pprof profiles.
type portWriter struct {
	http.ResponseWriter
	timeout time.Duration
}

// http.ResponseController looks for this method.
var _ interface{ Unwrap() http.ResponseWriter } = (*portWriter)(nil)

func (w *portWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *portWriter) Write(p []byte) (int, error) {
	w.setWriteDeadline()
	return w.ResponseWriter.Write(p)
}

// setWriteDeadline ignores the error, which only means that the ResponseWriter has no connection.
func (w *portWriter) setWriteDeadline() {
	_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(time.Now().Add(w.timeout))
}
