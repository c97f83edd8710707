package node

import (
	"fmt"
	"net/http"
	"net/http/pprof"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/ui"
)

// webHandler returns the handler of the web UI's port. It serves the pages, the metrics and the REST routes that the
// pages call. /healthz and /readyz need no authentication, because load balancers and supervisors have no tokens.
func (n *Node) webHandler(pages http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		fmt.Fprintln(w, "ok")
	})
	mux.HandleFunc("GET /readyz", n.serveReady)
	mux.Handle("GET /metrics", n.rest.GuardMetrics(n.cfg.metrics.handler()))
	mux.Handle("GET /v1/drivers/{id}/logs", n.rest) // the UI shows logs, and browsers need the same origin
	mux.Handle("GET /v1/apps/{id}/executors/{executor}/logs", n.rest)
	mux.Handle("GET /text/v1/drivers/{id}/logs", http.StripPrefix("/text", n.rest.OutputAsText()))
	mux.Handle("GET /text/v1/apps/{id}/executors/{executor}/logs", http.StripPrefix("/text", n.rest.OutputAsText()))
	mux.Handle("GET /v1/usage", n.rest) // the UI offers it as CSV
	mux.Handle("GET /login", n.rest.Login())
	if n.cfg.webActionsAllowed() {
		mux.Handle("POST /v1/submissions/kill/{id}", n.rest)
		mux.Handle("POST /v1/drivers/{id}/resubmit", n.rest)
		mux.Handle("POST /v1/drivers/{id}/give-up", n.rest)
		mux.Handle("POST /v1/schedules/{id}/{verb}", n.rest)
		mux.Handle("DELETE /v1/apps/{id}", n.rest)
		mux.Handle("POST /v1/quotas", n.rest)
	}
	mux.Handle("GET /live", n.rest.GuardLivePages(pages))
	mux.Handle("/", n.rest.GuardReads(pages))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !strings.Contains(r.URL.EscapedPath(), "//"):
			mux.ServeHTTP(w, r)
		case r.Method == http.MethodGet || r.Method == http.MethodHead:
			// For a path with an empty segment, pages only redirects. Unlike mux, it keeps the prefix of a reverse
			// proxy.
			pages.ServeHTTP(w, r)
		default:
			http.Error(w, "the path has an empty segment; is a name or an id missing?", http.StatusBadRequest)
		}
	})
}

// webActionsAllowed reports whether it is safe to serve the REST server's write routes on the web UI's port. It is not
// if, for example, other machines can reach that port without authentication.
func (c *Config) webActionsAllowed() bool {
	port := c.REST
	port.Addr, port.TLS = c.WebUIAddr, c.WebTLS
	port.Auth.MetricsTokenFile = "" // opens no write route
	return port.Validate() == nil
}

// uiConfig returns the part of the web UI's configuration that is known before the node starts.
func (c *Config) uiConfig() ui.Config {
	return ui.Config{
		NodeID: c.ID, Version: c.Version, Logger: c.Logger,
		HistoryServerURL: sparkconf.HistoryServerURL.Get(c.Spark), ProxyBaseURL: sparkconf.ProxyBaseURL.Get(c.Spark),
	}
}

// newPages creates the pages of the web UI.
func (n *Node) newPages(conf *launch.DispatcherConf) (*ui.Pages, error) {
	cfg := n.cfg.uiConfig()
	cfg.RESTURL = n.RESTURL()
	cfg.SparkURL = n.SparkURL()
	cfg.Actions = n.cfg.webActionsAllowed()
	cfg.Agents = n.listAgents
	cfg.Queues = conf.Queues
	cfg.KillGracePeriod = conf.KillGracePeriod
	if n.host != nil {
		cfg.Applications = n.host
	}
	return ui.New(cfg, pagesSource{n.reporting(), n.leader})
}

// pagesSource provides the data for the web UI: the dispatcher's service, and the status of this node's connection to
// Mesos.
type pagesSource struct {
	reportingService
	leader *dispatcher.Leader
}

// Status returns the status of this node's connection to Mesos.
func (s pagesSource) Status() dispatcher.LeaderStatus { return s.leader.Status() }

// pprofHandler serves Go's profiles to clients with read access.
func (n *Node) pprofHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	return n.rest.GuardReads(mux)
}
