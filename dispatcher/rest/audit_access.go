package rest

import (
	"log/slog"
	"net/http"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/uploadref"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload/fetch"
)

// accessAudit limits the audit lines of requests that change nothing. Each kind has its own limit, so that neither
// a stranger's failures nor the agents' routine downloads can hide a user's download.
type accessAudit struct {
	downloads, fetches, refusedDownloads, rejectedTokens *auditLimit
}

func newAccessAudit(log *slog.Logger) accessAudit {
	limit := func(kind string, perSecond rate.Limit, burst int) *auditLimit {
		return &auditLimit{kind: kind, log: log, limiter: rate.NewLimiter(perSecond, burst)}
	}
	return accessAudit{
		downloads:        limit("download", 10, 1000),
		fetches:          limit("fetch", 10, 1000),
		refusedDownloads: limit("refused_download", 1, 100),
		rejectedTokens:   limit("rejected_token", 1, 100),
	}
}

// close reports the lines that were omitted since the latest summaries.
func (a accessAudit) close() {
	for _, l := range []*auditLimit{a.downloads, a.fetches, a.refusedDownloads, a.rejectedTokens} {
		l.close()
	}
}

// summaryDelay is the time from the first omitted line to the line that counts it.
const summaryDelay = 10 * time.Second

// auditLimit bounds the rate of one kind of audit line, and logs how many it has omitted.
type auditLimit struct {
	kind    string
	log     *slog.Logger
	limiter *rate.Limiter

	mu      sync.Mutex
	omitted int
	summary *time.Timer // nil unless a summary is due
	closed  bool
}

// allow reports whether a line may be written, and counts it if not.
func (l *auditLimit) allow() bool {
	if l.limiter.Allow() {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.omitted++
	if l.summary == nil && !l.closed {
		l.summary = time.AfterFunc(summaryDelay, l.summarize)
	}
	return false
}

func (l *auditLimit) summarize() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.summary != nil {
		l.summary.Stop()
		l.summary = nil
	}
	if l.omitted > 0 {
		l.log.Info(accessMessage, "kind", "omitted", "of", l.kind, "lines", l.omitted)
		l.omitted = 0
	}
}

func (l *auditLimit) close() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.summarize()
}

// tokenIgnored is the outcome of a request that goes on as if it had no token. Its status is not known yet.
const tokenIgnored api.Outcome = "token_ignored"

// auditToken logs a token that was not accepted. refusal is nil if the request goes on anyway. A change gets no
// such line, because it has one of its own.
func (x *exchange) auditToken(refusal *failure) {
	switch {
	case !x.badToken || x.auditedAsChange():
	case refusal == nil:
		x.auditAccess(x.s.access.rejectedTokens, tokenIgnored, 0)
	default:
		x.audited = true
		x.auditAccess(x.s.access.rejectedTokens, notExecuted, refusal.status)
	}
}

// auditDownload logs that a download begins. The client may still break it off.
func (x *exchange) auditDownload() {
	kind := x.s.access.downloads
	if x.route.role == rolePublic {
		kind = x.s.access.fetches
	}
	x.audited = true
	x.auditAccess(kind, done, http.StatusOK)
}

// downloads reports whether the request asks for an uploaded file.
func (x *exchange) downloads() bool {
	return x.route.download && (x.r.Method == http.MethodGet || x.r.Method == http.MethodHead)
}

// auditAccess logs a line if its kind's limit allows that. Of the URL, it logs only a well-formed id of a file,
// because a client that misplaces its token may have put it anywhere.
func (x *exchange) auditAccess(limit *auditLimit, outcome api.Outcome, status int) {
	if !limit.allow() {
		return
	}
	path := x.route.path
	if path == "" {
		path = "(" + x.route.name + ")"
	}
	target := ""
	if x.route.download && (uploadref.ValidSHA256(x.arg) || x.arg == fetch.BundleID) {
		target = x.arg
	}
	x.writeAudit(accessMessage, methodLabel(x.r.Method)+" "+path, target, outcome, status, slog.String("kind", limit.kind))
}
