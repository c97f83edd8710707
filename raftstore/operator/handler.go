package operator

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/httpclient"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// HandlerConfig configures NewHandler.
type HandlerConfig struct {
	// TokenFile has a line name:token for each operator, with a token of at least 16 characters. It is read again
	// when it changes. Without it, the routes for operators are refused.
	TokenFile string
	// MetricsTokenFile is like TokenFile, but its tokens can only read /metrics. Optional.
	MetricsTokenFile string
	clientTokens     *textfile.Tokens // see handler
	// Metrics is served at /metrics. It is usually the node's Config.Registerer. The members' health, the expiry of the
	// certificates, and the metrics of Go and the process are added, unless it has metrics with their names. Optional.
	Metrics prometheus.Gatherer
	// Logger records who has changed what. Default slog.Default().
	Logger *slog.Logger
}

// NewHandler returns the operator's routes for a node. Any node serves them for the whole cluster.
//
//	GET    /readyz                200 if the node can serve, has its vote if it is meant to, and passes CheckState; or else 503
//	GET    /cluster/healthz       200 as long as the process responds
//	GET    /metrics               for Prometheus
//	GET    /cluster/status        the node's view of the cluster
//	GET    /cluster/members       its members alone
//	POST   /cluster/members       adds {"id": "n4", "address": "h4:7301", "nonVoter": false}
//	DELETE /cluster/members/{id}  removes a member
//	POST   /cluster/leader        hands leadership to {"id": "n2"}, or with {} to any other voter
//	POST   /cluster/verify        compares the members' states
//	POST   /cluster/purge         deletes the members' older snapshots and log files
//	GET    /cluster/backup        an archive of the state
//	POST   /cluster/restore       replaces the state with the archive in the body
//	POST   /cluster/pause         stops the deliveries of all outboxes
//	GET    /cluster/resume        the pause and the messages that wait, as a raftstore.ResumePlan
//	POST   /cluster/resume        ends the pause {"id": "restore-5f3a"}
//	POST   /cluster/drop          removes {"messages": ["ID"]} from their outboxes
//	POST   /cluster/disable       switches off the kind {"id": "deposit"}; see raftstore.Store.DisableKind
//	POST   /cluster/enable        switches it on again
//	GET    /cluster/profiles/NAME a profile of Go's runtime, such as heap, or cpu?seconds=30
//	POST   /cluster/reinstate     takes back the duties that the cluster has yielded
//	POST   /cluster/lift-refusal      accepts all commands although the memory is full; see raftstore.Store.LiftRefusal
//	POST   /cluster/accept-new-logic  ends a wait for the last leader's state; see raftstore.Store.AcceptNewLogic
//
// All but the first two need the header "Authorization: Bearer TOKEN", so serve them over TLS. Errors have the body
// that Respond describes.
func NewHandler(node *raftstore.Store, cfg HandlerConfig) (_ http.Handler, err error) {
	h := &handler{node: node, log: cmp.Or(cfg.Logger, slog.Default()), clientTokens: cfg.clientTokens}
	if cfg.TokenFile != "" {
		if h.tokens, err = textfile.LoadTokens(cfg.TokenFile, h.log); err != nil {
			return nil, fmt.Errorf("operator: %w", err)
		}
	}
	if cfg.MetricsTokenFile != "" {
		if h.metricsTokens, err = textfile.LoadTokens(cfg.MetricsTokenFile, h.log); err != nil {
			return nil, fmt.Errorf("operator: %w", err)
		}
	}
	private := http.NewServeMux()
	private.HandleFunc("GET /cluster/status", h.status)
	private.HandleFunc("GET /cluster/members", h.members)
	private.HandleFunc("GET /cluster/profiles/{name}", serveProfile)
	for op, pattern := range routes {
		private.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { h.execute(op, w, r) })
	}
	if cfg.Metrics != nil {
		private.Handle("GET /metrics", promhttp.HandlerFor(withNodeMetrics(cfg.Metrics, node), promhttp.HandlerOpts{}))
	}
	public := http.NewServeMux()
	public.HandleFunc("GET /readyz", h.ready)
	public.HandleFunc("GET /cluster/healthz", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "ok\n") })
	public.Handle("/", h.authenticate(private))
	return public, nil
}

// routePrefixes are the patterns under which the result of NewHandler must be mounted.
var routePrefixes = []string{"/readyz", "/metrics", "/cluster/"}

// handler implements the routes of NewHandler.
type handler struct {
	node   *raftstore.Store
	tokens *textfile.Tokens // nil without a token file, and then no token is accepted
	log    *slog.Logger

	metricsTokens *textfile.Tokens // accepted only for /metrics; may be nil
	clientTokens  *textfile.Tokens // refused even if another file has them too; the status reports their problems; may be nil
}

// operatorKey is the context key for the name of the operator whose token a request has.
type operatorKey struct{}

// authenticate passes a request to next only if it has a valid bearer token, and adds the operator's name to its
// context.
func (h *handler) authenticate(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		name, ok := findBearer(h.tokens, r)
		_, readsMetrics := findBearer(h.metricsTokens, r)
		_, isClient := findBearer(h.clientTokens, r) // the files may have changed since the start
		ok = ok || (readsMetrics && r.URL.EscapedPath() == "/metrics")
		if ok && !isClient {
			w.Header().Set("Cache-Control", "no-store")
			next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), operatorKey{}, name)))
			return
		}
		reason := "the token is missing or wrong; send one from the node's token file as 'Authorization: Bearer TOKEN'"
		switch {
		case isClient:
			reason = "this token is in -client-token-file, so it cannot be an operator's; send one that is only in -token-file"
		case readsMetrics:
			reason = "this token can only read /metrics; send one from the file with the operators' tokens"
		case h.tokens == nil && h.metricsTokens == nil:
			reason = "this node accepts no tokens; start it with a token file"
		}
		_ = http.NewResponseController(w).SetReadDeadline(time.Now()) // don't wait for the body of an unauthenticated request
		w.Header().Set("Connection", "close")
		w.Header().Set("WWW-Authenticate", "Bearer")
		writeJSON(w, http.StatusUnauthorized, errorBody{reason, notExecuted})
	}
}

// findBearer returns the name of a request's bearer token, if it is one of tokens, which may be nil.
func findBearer(tokens *textfile.Tokens, r *http.Request) (name string, ok bool) {
	scheme, secret, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	name, ok = tokens.Find(strings.TrimSpace(secret), "")
	return name, ok && strings.EqualFold(scheme, "Bearer")
}

// ready serves GET /readyz, which needs no token.
func (h *handler) ready(w http.ResponseWriter, r *http.Request) {
	if nodeadmin.CheckReady(r.Context(), h.node) != nil || nodeadmin.CheckVote(r.Context(), h.node) != nil || h.node.CheckState() != nil {
		http.Error(w, "not ready", http.StatusServiceUnavailable) // the reason would reveal details of the cluster
		return
	}
	_, _ = io.WriteString(w, "ready\n")
}

// status serves GET /cluster/status. It adds the problems that only this node can know about, with its tokens and
// certificates.
func (h *handler) status(w http.ResponseWriter, r *http.Request) {
	st := statusOf(r.Context(), h.node)
	if err := cmp.Or(h.tokens.Err(), h.metricsTokens.Err(), h.clientTokens.Err()); err != nil {
		st.addOwnProblem("it keeps its old tokens: " + err.Error())
	}
	if h.tokens.SharesWith(h.clientTokens) || h.metricsTokens.SharesWith(h.clientTokens) {
		st.addOwnProblem(errSharedToken.Error())
	}
	if err := h.node.CertificatesError(); err != nil {
		st.addOwnProblem("it keeps its old certificates: " + err.Error())
	}
	st.addExpiry(h.node)
	writeJSON(w, http.StatusOK, st)
}

// members serves GET /cluster/members.
func (h *handler) members(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, http.StatusOK, membersOf(h.node.Status()))
}

// execute serves the route of an operation. Once the first byte of a backup is written, the status can no longer report an
// error, so a later one aborts the connection.
func (h *handler) execute(op *nodeadmin.Operation, w http.ResponseWriter, r *http.Request) {
	var result any
	req, err := readRequest(op, r)
	run := func(out io.Writer) (err error) {
		req.Out = out
		result, err = op.Run(r.Context(), h.node, req)
		return err
	}
	if op == nodeadmin.Backup {
		_ = http.NewResponseController(w).SetWriteDeadline(time.Time{}) // a server's timeout is meant for small responses
		if r.URL.Query().Has(checksumParameter) {
			run = httpclient.WithArchiveChecksum(run)
		}
	}
	archive := &archiveWriter{w: w}
	if err == nil {
		err = run(archive)
	}
	h.audit(r, req.ID, err)
	switch {
	case err != nil && archive.started:
		panic(http.ErrAbortHandler) // so that the client does not mistake the archive for complete
	case err != nil:
		writeError(w, err)
	case result != nil:
		writeJSON(w, http.StatusOK, result)
	case !archive.started:
		h.status(w, r)
	}
}

// readRequest decodes the arguments of an operation. An empty body counts as {}.
func readRequest(op *nodeadmin.Operation, r *http.Request) (nodeadmin.Request, error) {
	req := nodeadmin.Request{ID: r.PathValue("id"), KeepVote: r.URL.Query().Has(keepVoteParameter)}
	if op == nodeadmin.Restore {
		req.Archive = func() (io.Reader, error) { return r.Body, nil }
		req.AllowUnpaused = r.URL.Query().Get(allowUnpausedParameter) == "true"
	}
	if op == nodeadmin.Restore || r.Method != http.MethodPost {
		return req, nil
	}
	maxBodyBytes := int64(4 << 10)
	if op == dropOperation {
		maxBodyBytes = 512 << 10 // about 13,000 IDs
	}
	d := json.NewDecoder(io.LimitReader(r.Body, maxBodyBytes))
	d.DisallowUnknownFields()
	if err := d.Decode(&req); err != nil && !errors.Is(err, io.EOF) {
		return req, console.Usagef("the body must be a JSON object of at most %d bytes: %w", maxBodyBytes, err)
	}
	return req, nil
}

// audit logs which operator has made a request, and its outcome.
func (h *handler) audit(r *http.Request, subject string, err error) {
	log := h.log.With("operator", r.Context().Value(operatorKey{}), "request", r.Pattern, "subject", subject)
	if err != nil {
		log.Warn("operator: a request has failed", "error", err)
		return
	}
	log.Info("operator: a request was executed")
}

// writeError responds with the error of an operator's request, and with whether the request may have been executed. An
// error that fits no other class gets status 409.
func writeError(w http.ResponseWriter, err error) {
	status, outcome := http.StatusConflict, notExecuted
	switch {
	case nodeadmin.IsAny(err, raftstore.ErrOutcomeUnknown, context.DeadlineExceeded, context.Canceled):
		status, outcome = http.StatusGatewayTimeout, unknown
	case nodeadmin.IsUnavailable(err), errors.Is(err, raftstore.ErrNotTransferred):
		status = http.StatusServiceUnavailable
	case console.ExitCode(err) == console.ExitUsage:
		status = http.StatusBadRequest
	case errors.Is(err, raftstore.ErrUnknownMember):
		status = http.StatusNotFound
	}
	writeJSON(w, status, errorBody{err.Error(), outcome})
}

// archiveWriter writes an archive as the body of a response, and records whether the response has started.
type archiveWriter struct {
	w       http.ResponseWriter
	started bool
}

func (a *archiveWriter) Write(p []byte) (int, error) {
	if !a.started {
		a.started = true
		a.w.Header().Set("Content-Type", "application/octet-stream")
	}
	return a.w.Write(p)
}
