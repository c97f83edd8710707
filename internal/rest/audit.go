package rest

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/logging"
	"github.com/ha-dispatcher/ha-dispatcher/internal/secret"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/fetch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/uploadref"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// The server leaves two records of what clients do. The audit log is part of this node's log. It has a line for each
// change, whatever its outcome, and rate-limited lines for downloads and rejected tokens. The journal is part of the
// replicated state, and gets an event for the administrative actions that succeed. The rate limits of the audit
// log are at the end of this file.

// audit logs who requested a change or was denied a download, from where, and with what outcome. For a change, it also
// records the journal event. It logs only the ids in the request, because anything else may be secret. Only the first
// call for a request has an effect.
func (x *exchange) audit() {
	switch {
	case x.audited:
	case x.auditedAsChange():
		x.audited = true
		x.recordInJournal()
		if x.admitted { // reads need the slot while this request waits for a blocked log
			x.releaseSlot()
			defer func() { _ = x.admit() }() // the response is sent even if no slot is free by then
		}
		x.srv.auditBacklog.add(1)
		defer x.srv.auditBacklog.add(-1)
		x.writeAudit(logging.AuditChange, x.r.Method+" "+x.route.path, x.auditTarget(), x.auditOutcome(), x.status)
	case x.isDownload(): // a download that has begun was logged by auditDownload
		x.audited = true
		x.auditAccess(x.srv.access.refusedDownloads, notExecuted, x.status)
	}
}

// maxAuditBacklog is how many requests may keep waiting for their audit lines. It leaves a client most of its share of
// the default Limits.MaxConnections.
const maxAuditBacklog = 1024

// auditBacklog counts the requests that wait for their audit lines to be written.
type auditBacklog struct {
	mu        sync.Mutex // guards the fields below
	waiting   int
	fullSince time.Time // when waiting last rose to maxAuditBacklog
}

func (b *auditBacklog) add(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting += n
	if n > 0 && b.waiting == maxAuditBacklog {
		b.fullSince = time.Now()
	}
}

// full reports whether too many requests have been waiting for a second. A burst to a working log ends sooner.
func (b *auditBacklog) full() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.waiting >= maxAuditBacklog && time.Since(b.fullSince) >= time.Second
}

// auditedAsChange reports whether the request gets an audit line that no rate limit applies to. These are the changes
// and the operators' GET requests, such as for a snapshot, unless the route sets noAudit.
func (x *exchange) auditedAsChange() bool {
	if x.route.noAudit || x.route.methods[x.r.Method] == nil || !x.mayChangeState() {
		return false
	}
	return x.r.Method != http.MethodGet || x.requiredRole() == fsm.RoleOperate
}

// auditTarget returns the id in the request, or "" if the client has sent a token of the token file in its place.
// Such tokens have no fixed format, so the log's redaction cannot recognize them.
func (x *exchange) auditTarget() string {
	if x.target != "" && x.auditOutcome() != outcomeDone {
		if _, isToken := x.srv.auth.tokens.Find(x.target, ""); isToken {
			return ""
		}
	}
	return wording.Truncate(x.target)
}

// writeAudit writes one audit line with the given fields, and with the request's caller, address and id.
func (x *exchange) writeAudit(message, action, target string, outcome api.Outcome, status int, extra ...slog.Attr) {
	ctx, log := context.Background(), x.srv.log.Handler()
	if !log.Enabled(ctx, slog.LevelInfo) {
		return
	}
	line := slog.NewRecord(time.Now(), slog.LevelInfo, message, 0) // a Logger would also walk the stack
	line.AddAttrs(slog.String("action", action), slog.String("target", target),
		slog.String("user", x.user), slog.String("auth", cmp.Or(x.authMethod, "none")), slog.String("from", x.r.RemoteAddr),
		slog.String("outcome", string(outcome)), slog.Int("status", status), slog.String("request", x.requestID()))
	line.AddAttrs(extra...)
	_ = log.Handle(ctx, line) // there is nowhere to report this
}

// requestID returns the request's id for the log and the response. It is the X-Request-Id that the client or a proxy
// has set, if that is short and printable, and otherwise random.
func (x *exchange) requestID() string {
	const maxLength = 128
	if x.reqID == "" {
		x.reqID = x.r.Header.Get("X-Request-Id")
		unprintable := func(r rune) bool { return r <= ' ' || r > '~' }
		if x.reqID == "" || len(x.reqID) > maxLength || strings.ContainsFunc(x.reqID, unprintable) {
			x.reqID = strconv.FormatUint(rand.Uint64(), 36)
		}
	}
	return x.reqID
}

// outcomeDone is the outcome of a request that succeeded. It appears only in the audit log, never in a response.
const outcomeDone api.Outcome = "done"

// auditOutcome returns the outcome that the handler has set, or else the one that the HTTP status implies.
func (x *exchange) auditOutcome() api.Outcome {
	switch {
	case x.outcome != "":
		return x.outcome
	// This is a fallback, because classifyWrite gives every failed write an outcome.
	case x.status == 0 || x.status >= http.StatusInternalServerError:
		return outcomeUnknown
	case x.status >= http.StatusBadRequest:
		return notExecuted
	}
	return outcomeDone
}

// recordInJournal adds the route's event to the journal, if the request has succeeded or x.unconfirmed
// is set. A driver's actions on its own application are not recorded.
func (x *exchange) recordInJournal() {
	failed := x.auditOutcome() != outcomeDone && !x.unconfirmed
	if x.route.journalEvent == "" || failed || secret.IsOfApp(bearerToken(x.r)) {
		return
	}
	e := &fsm.ClusterEvent{What: x.route.journalEvent, User: x.user, Message: x.journalDetail, Change: x.journalChange}
	if strings.HasPrefix(x.route.path, "/v1/cluster/") {
		e.Node = x.target
	} else {
		e.Subject = x.target
	}
	x.srv.service.Record(e)
}

// outcomeTokenIgnored is the outcome of a request that continues as if it had no token. Its status is not known yet.
const outcomeTokenIgnored api.Outcome = "token_ignored"

// auditToken logs that the request's token was not accepted, if that is so. rejection is the response to the request,
// or nil if the request continues anyway. A change gets no such line, because it has one of its own.
func (x *exchange) auditToken(rejection *failure) {
	switch {
	case !x.badToken || x.auditedAsChange():
	case rejection == nil:
		x.auditAccess(x.srv.access.rejectedTokens, outcomeTokenIgnored, 0)
	default:
		x.audited = true
		x.auditAccess(x.srv.access.rejectedTokens, notExecuted, rejection.status)
	}
}

// auditDownload logs that a download begins. The client may still break it off. Downloads on the public route are those
// of Mesos' fetcher, and have their own rate limit.
func (x *exchange) auditDownload() {
	limiter := x.srv.access.downloads
	if x.route.role == rolePublic {
		limiter = x.srv.access.fetches
	}
	x.audited = true
	x.auditAccess(limiter, outcomeDone, http.StatusOK)
}

// isDownload reports whether the request asks for an uploaded file.
func (x *exchange) isDownload() bool {
	return x.route.download && (x.r.Method == http.MethodGet || x.r.Method == http.MethodHead)
}

// auditAccess writes an audit line for a request that changes nothing, if limiter allows it. Of the URL, it logs only
// the route's pattern and a well-formed file id, because a client that misplaces its token may have put it anywhere.
func (x *exchange) auditAccess(limiter *auditLimiter, outcome api.Outcome, status int) {
	if !limiter.allow() {
		return
	}
	path := x.route.path
	if path == "" {
		path = "(" + x.route.name + ")"
	}
	target := ""
	if x.route.download && (uploadref.ValidSHA256(x.target) || x.target == fetch.BundleID) {
		target = x.target
	}
	x.writeAudit(logging.AuditAccess, methodLabel(x.r.Method)+" "+path, target, outcome, status, slog.String("kind", limiter.kind))
}

// accessAudit holds the rate limiters for the audit lines of requests that change nothing. Each kind of line has its
// own, so that neither a stranger's failures nor the agents' routine downloads can hide a user's download.
type accessAudit struct {
	downloads, fetches, refusedDownloads, rejectedTokens *auditLimiter
}

func newAccessAudit(log *slog.Logger) accessAudit {
	newLimiter := func(kind string, perSecond rate.Limit, burst int) *auditLimiter {
		return &auditLimiter{kind: kind, log: log, limiter: rate.NewLimiter(perSecond, burst)}
	}
	return accessAudit{
		downloads:        newLimiter("download", 10, 1000),
		fetches:          newLimiter("fetch", 10, 1000),
		refusedDownloads: newLimiter("refused_download", 1, 100),
		rejectedTokens:   newLimiter("rejected_token", 1, 100),
	}
}

// close reports the lines that were omitted since the latest summaries.
func (a accessAudit) close() {
	for _, l := range []*auditLimiter{a.downloads, a.fetches, a.refusedDownloads, a.rejectedTokens} {
		l.close()
	}
}

// summaryDelay is the time from the first omitted line to the line that counts it.
const summaryDelay = 10 * time.Second

// auditLimiter bounds the rate of one kind of audit line, and logs how many it has omitted.
type auditLimiter struct {
	kind    string
	log     *slog.Logger
	limiter *rate.Limiter

	mu      sync.Mutex  // guards the fields below
	omitted int         // lines omitted since the latest summary
	summary *time.Timer // nil unless a summary is due
	closed  bool        // no further summary is scheduled
}

// allow reports whether a line may be written, and counts it if not.
func (l *auditLimiter) allow() bool {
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

// summarize logs how many lines were omitted since the previous summary, if any were.
func (l *auditLimiter) summarize() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.summary != nil {
		l.summary.Stop()
		l.summary = nil
	}
	if l.omitted > 0 {
		l.log.Info(logging.AuditAccess, "kind", "omitted", "of", l.kind, "lines", l.omitted)
		l.omitted = 0
	}
}

// close logs the pending summary at once, and prevents further timers.
func (l *auditLimiter) close() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.summarize()
}
