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
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/uploadref"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/spark/secret"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload/fetch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// The messages of audit lines. Scripts take every line with the first for a change or a snapshot.
const (
	changeMessage = "audit"
	accessMessage = "access"
)

// audit logs who requested a change or was refused a download, from where, and the outcome. It logs only the ids in
// the request, because anything else may be secret. Only the first call for a request has an effect.
func (x *exchange) audit() {
	switch {
	case x.audited:
	case x.auditedAsChange():
		x.audited = true
		x.record()
		x.writeAudit(changeMessage, x.r.Method+" "+x.route.path, x.auditTarget(), x.result(), x.status)
	case x.downloads():
		x.audited = true
		x.auditAccess(x.s.access.refusedDownloads, notExecuted, x.status)
	}
}

// auditedAsChange reports whether the request always gets an audit line, however many there are.
func (x *exchange) auditedAsChange() bool {
	if x.route.noAudit || x.route.methods[x.r.Method] == nil || !x.changes() {
		return false
	}
	return x.r.Method != http.MethodGet || x.requiredRole() == fsm.RoleOperate
}

// auditTarget returns the id in the request, or "" if the client has sent a token of the token file in its place.
// Such tokens have no fixed format, so the log's redaction cannot recognize them.
func (x *exchange) auditTarget() string {
	if x.arg != "" && x.result() != done {
		if _, isToken := x.s.auth.tokens.Find(x.arg, ""); isToken {
			return ""
		}
	}
	return wording.Truncate(x.arg)
}

func (x *exchange) writeAudit(message, action, target string, outcome api.Outcome, status int, more ...slog.Attr) {
	ctx, log := context.Background(), x.s.log.Handler()
	if !log.Enabled(ctx, slog.LevelInfo) {
		return
	}
	line := slog.NewRecord(time.Now(), slog.LevelInfo, message, 0) // a Logger would also walk the stack
	line.AddAttrs(slog.String("action", action), slog.String("target", target),
		slog.String("user", x.user), slog.String("auth", cmp.Or(x.auth, "none")), slog.String("from", x.r.RemoteAddr),
		slog.String("outcome", string(outcome)), slog.Int("status", status), slog.String("request", x.requestID()))
	line.AddAttrs(more...)
	_ = log.Handle(ctx, line) // there is nowhere to report this
}

// requestID returns the request's id for the log and the response: the one set by the client or a proxy, or else
// a random one.
func (x *exchange) requestID() string {
	if x.id == "" {
		x.id = x.r.Header.Get("X-Request-Id")
		unprintable := func(r rune) bool { return r <= ' ' || r > '~' }
		if x.id == "" || len(x.id) > 128 || strings.ContainsFunc(x.id, unprintable) {
			x.id = strconv.FormatUint(rand.Uint64(), 36)
		}
	}
	return x.id
}

// done is the outcome of a change that was made.
const done api.Outcome = "done"

// result returns the outcome of the request.
func (x *exchange) result() api.Outcome {
	switch {
	case x.outcome != "":
		return x.outcome
	// This is a fallback, because classifyWrite gives every failed write an outcome.
	case x.status == 0 || x.status >= http.StatusInternalServerError:
		return outcomeUnknown
	case x.status >= http.StatusBadRequest:
		return notExecuted
	}
	return done
}

// unconfirmed is the detail of an action that is recorded although it may not have taken effect.
const unconfirmed = "unconfirmed: the request ended before its outcome was known"

// record adds an operator's action to the journal. A driver's actions on its own application are not recorded.
func (x *exchange) record() {
	a, unsupported := x.s.service.admin.get()
	if unsupported != nil || x.route.event == "" || (x.result() != done && x.detail != unconfirmed) || secret.IsOfApp(bearer(x.r)) {
		return
	}
	e := &fsm.ClusterEvent{What: x.route.event, User: x.user, Message: x.detail, Change: x.changed}
	if strings.HasPrefix(x.route.path, "/v1/cluster/") {
		e.Node = x.arg
	} else {
		e.Subject = x.arg
	}
	a.Record(e)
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
