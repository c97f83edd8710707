package rest

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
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
