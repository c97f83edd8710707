package ui

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// Dispatcher provides the data for the pages, on every node, leader or not. Its methods are called concurrently.
type Dispatcher interface {
	// View returns the replicated state. With dispatcher.Stale, it neither waits nor fails.
	View(ctx context.Context, c dispatcher.Consistency) (*fsm.View, error)
	// Feed returns the feed of state changes, which tells open pages when to refresh.
	Feed() *fsm.Feed
	// Description decodes a submission, including its secrets.
	Description(d *fsm.Driver) (*launch.Description, error)
	// Cluster returns the nodes, the leader and their health, as this node sees them.
	Cluster(ctx context.Context) (api.Cluster, error)
	// Redaction matches secret properties; nil redacts nothing.
	Redaction() *regexp.Regexp
	// Waiting returns what a driver waits for, or nil. It asks the leader.
	Waiting(ctx context.Context, d *fsm.Driver) *api.Placement
	// Reasons returns what each of these drivers is waiting for, if known. It asks the leader.
	Reasons(ctx context.Context, ids []string) map[string]string
	// Impossible asks the leader which of these drivers could never run, and why. If ids is nil, the leader takes a sample.
	Impossible(ctx context.Context, ids []string) (map[string]string, error)
	// WaitingApp returns why an application gets no more executors. It asks the leader.
	WaitingApp(ctx context.Context, id string) *api.Placement
	// Status returns the state of the connection to Mesos if this node leads.
	Status() dispatcher.LeaderStatus
}

// Config configures the pages. Zero values mean the defaults.
type Config struct {
	// NodeID is the id of the node that serves the pages.
	NodeID string
	// Version is the program's version, for the footer.
	Version string
	// RESTURL is the URL for submissions, shown in examples.
	RESTURL string
	// SparkURL is the URL for spark-submit. Default RESTURL.
	SparkURL string
	// HistoryServerURL is spark.mesos.dispatcher.historyServer.url; empty
	// disables links to a history server.
	HistoryServerURL string
	// ProxyBaseURL is spark.mesos.proxy.baseURL, the URL of Mesos' web UI for
	// browsers; empty disables links to sandboxes.
	ProxyBaseURL string
	// Actions shows buttons that kill and resubmit drivers, stop applications, and control schedules and queues.
	// The server must handle the corresponding routes of package rest, relative to the first page.
	// Behind rest.Server.GuardReads, visitors get only the buttons that they may use.
	Actions bool
	// Applications provides the applications in client mode; nil if this node hosts none.
	Applications Applications
	// Agents lists the Mesos agents; nil hides their page.
	Agents query.ListAgents
	// Queues are the declared queues with their priorities, except the default one. If it is nil, the pages
	// show only the queues that are in use.
	Queues map[string]float64
	// KillGracePeriod is the grace period of drivers that set none. A killed driver does not count as stuck during it.
	KillGracePeriod time.Duration
	// Location is the time zone for display; default time.Local. The
	// machine-readable form of each time includes its zone.
	Location *time.Location
	// Clock returns the current time. Default time.Now.
	Clock func() time.Time
	// Logger receives the errors of pages that cannot be shown. Default slog.Default().
	Logger *slog.Logger
}

// Validate refuses links that a browser could not or should not follow. They
// must be http or https URLs, or paths on the host of the pages.
func (c Config) Validate() error {
	var errs []error
	for _, link := range []struct{ key, value string }{
		{sparkconf.HistoryServerURL.Name, c.HistoryServerURL},
		{sparkconf.ProxyBaseURL.Name, c.ProxyBaseURL},
	} {
		if link.value != "" && !isWebURL(link.value) {
			err := fmt.Errorf("%s: %q is not allowed: use an http:// or https:// URL", link.key, link.value)
			errs = append(errs, console.BlameSettings(err, link.key))
		}
	}
	return errors.Join(errs...)
}

// isWebURL reports whether text is an http or https URL, or an absolute path. Other schemes, such as javascript:, must
// not become links.
func isWebURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil {
		return false
	}
	if u.Scheme == "" && u.Host == "" {
		return strings.HasPrefix(u.Path, "/")
	}
	return (u.Scheme == "http" || u.Scheme == "https") && u.Host != ""
}

// withDefaults returns c with its defaults filled in, and without trailing slashes in the URLs that paths are appended
// to.
func (c Config) withDefaults() Config {
	c.Location = cmp.Or(c.Location, time.Local)
	if c.Clock == nil {
		c.Clock = time.Now
	}
	c.Logger = cmp.Or(c.Logger, slog.Default())
	c.HistoryServerURL = strings.TrimRight(c.HistoryServerURL, "/")
	c.ProxyBaseURL = strings.TrimRight(c.ProxyBaseURL, "/")
	return c
}

// defaultTitle is the title of the first page, as in Spark.
const defaultTitle = "Spark Drivers for Mesos cluster"

// Pages serves the web pages. It is safe for concurrent use.
type Pages struct {
	cfg    Config
	source Dispatcher
	mux    *http.ServeMux

	// The caches let all visitors share results that are costly to get. Each does its own locking.
	waitReasons       reasonCache
	impossible        impossibleCache
	totals            totalsCache
	tallies           tallyCache // of the finished drivers
	unfinishedTallies tallyCache

	openPages atomic.Int64 // those that have asked for changes within the last pollInterval
}

var _ http.Handler = (*Pages)(nil)

// New creates the pages of a node. It returns the error of Config.Validate.
func New(cfg Config, d Dispatcher) (*Pages, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	p := &Pages{cfg: cfg.withDefaults(), source: d, mux: http.NewServeMux()}
	p.impossible.lock = make(chan struct{}, 1)
	p.mux.Handle("/{$}", p.pageHandler("index", (*pageRequest).overviewPage))
	p.mux.Handle("/drivers", p.pageHandler("drivers", (*pageRequest).driversPage))
	p.mux.Handle("/driver", p.pageHandler("driver", (*pageRequest).driverPage))
	p.mux.Handle("/driver/{$}", p.pageHandler("driver", (*pageRequest).driverPage))
	p.mux.Handle("/driver/{id}", p.pageHandler("driver", (*pageRequest).driverPage))
	p.mux.Handle("/timeline", p.pageHandler("timeline", (*pageRequest).timelinePage))
	p.mux.Handle("/schedules", p.pageHandler("schedules", (*pageRequest).schedulesPage))
	p.mux.Handle("/schedule", p.pageHandler("schedule", (*pageRequest).schedulePage))
	p.mux.Handle("/apps", p.pageHandler("apps", (*pageRequest).appsPage))
	p.mux.Handle("/app", p.pageHandler("app", (*pageRequest).appPage))
	p.mux.Handle("/queues", p.pageHandler("queues", (*pageRequest).queuesPage))
	p.mux.Handle("/usage", p.pageHandler("usage", (*pageRequest).usagePage))
	p.mux.Handle("/agents", p.pageHandler("agents", (*pageRequest).agentsPage))
	p.mux.Handle("/cluster", p.pageHandler("cluster", (*pageRequest).clusterPage))
	p.mux.HandleFunc("/live", p.serveLive)
	p.mux.HandleFunc("/static/{file}", serveStatic)
	p.mux.Handle("/", p.pageHandler("problem", (*pageRequest).notFoundPage))
	return p, nil
}

// contentSecurityPolicy restricts a page to resources from this host, so text that was not escaped correctly still
// could not run as a script.
const contentSecurityPolicy = "default-src 'self'; script-src 'self'; style-src 'self'; img-src 'self'; " +
	"object-src 'none'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'"

// writeTimeout limits how long a client may take to read one page.
const writeTimeout = 30 * time.Second

// ServeHTTP sets the security headers and serves the requested page. It rejects methods other than GET and HEAD.
func (p *Pages) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", contentSecurityPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("X-Frame-Options", "DENY")
	h.Set("Referrer-Policy", "no-referrer")
	// This fails if the writer has no deadline, as in tests.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(writeTimeout))
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		h.Set("Allow", "GET, HEAD")
		http.Error(w, "these pages are read-only: use GET or HEAD here, and the REST port to submit or kill drivers",
			http.StatusMethodNotAllowed)
		return
	}
	if strings.Contains(r.URL.EscapedPath(), "//") {
		redirectToCleanPath(w, r)
		return
	}
	p.mux.ServeHTTP(w, r)
}

// redirectToCleanPath redirects to the path without its doubled slashes. Unlike the redirect of http.ServeMux,
// it is relative, so it keeps a proxy's prefix.
func redirectToCleanPath(w http.ResponseWriter, r *http.Request) {
	requested := r.URL.EscapedPath()
	target := strings.Repeat("../", strings.Count(requested, "/")-1) + strings.TrimPrefix(path.Clean(requested), "/")
	if strings.HasSuffix(requested, "/") && !strings.HasSuffix(target, "/") {
		target += "/"
	}
	if r.URL.RawQuery != "" {
		target += "?" + r.URL.RawQuery
	}
	w.Header().Set("Location", target)
	w.WriteHeader(http.StatusTemporaryRedirect)
}
