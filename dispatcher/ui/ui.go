package ui

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// Dispatcher provides the data for the pages. *dispatcher.Leader implements it
// on every node, leader or not. Its methods are called concurrently.
type Dispatcher interface {
	// View returns the state. With Stale, it neither waits nor fails.
	View(ctx context.Context, c dispatcher.Consistency) (*fsm.View, error)
	// Feed wakes open pages after a change.
	Feed() *fsm.Feed
	// Description decodes a submission, including its secrets.
	Description(d *fsm.Driver) (*launch.Description, error)
	Cluster(ctx context.Context) (api.Cluster, error)
	// Redaction matches secret properties; nil redacts nothing.
	Redaction() *regexp.Regexp
	// Waiting returns what a driver waits for, or nil. It asks the leader.
	Waiting(ctx context.Context, d *fsm.Driver) *api.Placement
	// Reasons returns what each of these drivers is waiting for, if known. It asks the leader.
	Reasons(ctx context.Context, ids []string) map[string]string
	// WaitingApp returns why an application gets no more executors. It asks the leader.
	WaitingApp(ctx context.Context, id string) *api.Placement
	// Status returns the state of the connection to Mesos if this node leads.
	Status() dispatcher.LeaderStatus
}

// Config configures the pages. Zero values mean the defaults.
type Config struct {
	// NodeID is the id of the node that serves the pages.
	NodeID string
	// Title is the title of the first page. Default: Spark's, "Spark Drivers for Mesos cluster".
	Title string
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
	// Actions shows buttons that kill and resubmit drivers, and control schedules.
	// The server must handle these routes of package rest, relative to the first page.
	// Behind rest.Server.GuardReads, visitors get only the buttons that they may use.
	Actions bool
	// AppAndQueueActions adds buttons to Actions that stop applications, and pause and resume queues. The server must
	// then also handle DELETE v1/apps/{id} and POST v1/quotas.
	AppAndQueueActions bool
	// Applications provides the applications in client mode; nil if this node hosts none.
	Applications Applications
	// Agents lists the Mesos agents; nil hides their page.
	Agents api.ListAgents
	// Queues are the declared queues with their priorities, except the default one. If it is nil, the pages
	// show only the queues that are in use.
	Queues map[string]float64
	// KillGracePeriod is that of the drivers that set none. A killed driver does not count as stuck during it.
	KillGracePeriod time.Duration
	// Location is the time zone for display; default time.Local. The
	// machine-readable form of each time includes its zone.
	Location *time.Location
	Clock    func() time.Time
	Logger   *slog.Logger
}

// Validate refuses links that a browser could not or should not follow. They
// must be http or https URLs, or paths on the host of the pages.
func (c Config) Validate() error {
	for _, link := range []struct{ key, value string }{
		{sparkconf.HistoryServerURL.Name, c.HistoryServerURL},
		{sparkconf.ProxyBaseURL.Name, c.ProxyBaseURL},
	} {
		if link.value != "" && !isWebURL(link.value) {
			return fmt.Errorf("%s: %q is not allowed: use an http:// or https:// URL", link.key, link.value)
		}
	}
	return nil
}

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

func (c Config) withDefaults() Config {
	if c.Title == "" {
		c.Title = "Spark Drivers for Mesos cluster"
	}
	if c.Location == nil {
		c.Location = time.Local
	}
	if c.Clock == nil {
		c.Clock = time.Now
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	c.HistoryServerURL = strings.TrimRight(c.HistoryServerURL, "/")
	c.ProxyBaseURL = strings.TrimRight(c.ProxyBaseURL, "/")
	return c
}

// Pages serves the web pages. It is safe for concurrent use.
type Pages struct {
	cfg Config
	d   Dispatcher
	mux *http.ServeMux
	why reasonCache

	impossible impossibleList
	totals     totalsCache
	tallies    tallyCache
	streams    streams
}

var _ http.Handler = (*Pages)(nil)

// New creates the pages of a node. It returns the error of Config.Validate.
func New(cfg Config, d Dispatcher) (*Pages, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	p := &Pages{cfg: cfg.withDefaults(), d: d, mux: http.NewServeMux(), streams: streams{stop: make(chan struct{})}}
	p.impossible.lock = make(chan struct{}, 1)
	p.mux.Handle("/{$}", p.page("index", (*pageRequest).index))
	p.mux.Handle("/drivers", p.page("drivers", (*pageRequest).drivers))
	p.mux.Handle("/driver", p.page("driver", (*pageRequest).driver))
	p.mux.Handle("/driver/{$}", p.page("driver", (*pageRequest).driver))
	p.mux.Handle("/driver/{id}", p.page("driver", (*pageRequest).driver))
	p.mux.Handle("/timeline", p.page("timeline", (*pageRequest).timeline))
	p.mux.Handle("/schedules", p.page("schedules", (*pageRequest).schedules))
	p.mux.Handle("/schedule", p.page("schedule", (*pageRequest).schedule))
	p.mux.Handle("/apps", p.page("apps", (*pageRequest).apps))
	p.mux.Handle("/app", p.page("app", (*pageRequest).app))
	p.mux.Handle("/queues", p.page("queues", (*pageRequest).queues))
	p.mux.Handle("/agents", p.page("agents", (*pageRequest).agents))
	p.mux.Handle("/cluster", p.page("cluster", (*pageRequest).cluster))
	p.mux.HandleFunc("/live", p.live)
	p.mux.HandleFunc("/static/{file}", serveStatic)
	p.mux.Handle("/", p.page("problem", (*pageRequest).notFound))
	return p, nil
}

// policy restricts a page to resources from this host, so text that was not
// escaped correctly still could not run as a script.
const policy = "default-src 'self'; script-src 'self'; style-src 'self'; img-src 'self'; " +
	"object-src 'none'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'"

// maxWrite limits how long a client may take to read one page.
const maxWrite = 30 * time.Second

// ServeHTTP handles GET and HEAD requests.
func (p *Pages) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", policy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("X-Frame-Options", "DENY")
	h.Set("Referrer-Policy", "no-referrer")
	// This fails if the writer has no deadline, as in tests.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(maxWrite))
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		h.Set("Allow", "GET, HEAD")
		http.Error(w, "these pages are read-only: use GET or HEAD here, and the REST port to submit or kill drivers", http.StatusMethodNotAllowed)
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
	asked := r.URL.EscapedPath()
	to := strings.Repeat("../", strings.Count(asked, "/")-1) + strings.TrimPrefix(path.Clean(asked), "/")
	if strings.HasSuffix(asked, "/") && !strings.HasSuffix(to, "/") {
		to += "/"
	}
	if r.URL.RawQuery != "" {
		to += "?" + r.URL.RawQuery
	}
	w.Header().Set("Location", to)
	w.WriteHeader(http.StatusTemporaryRedirect)
}
