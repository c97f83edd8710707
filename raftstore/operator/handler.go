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

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/checksummed"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/tokenfile"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// HandlerConfig configures NewHandler.
type HandlerConfig struct {
	// TokenFile has a line name:token for each operator, with a token of at least 16 characters. It is read again
	// when it changes. Without it, only /readyz is served.
	TokenFile string
	// Metrics is served at /metrics. It is usually the node's Config.Registerer. Optional.
	Metrics prometheus.Gatherer
	// Logger records who has changed what. Default slog.Default().
	Logger *slog.Logger
}

// NewHandler returns the operator's routes for a node. Any node serves them for the whole cluster.
//
//	GET    /readyz                200 if the node can serve, or else 503
//	GET    /metrics               for Prometheus
//	GET    /cluster/status        the node's view of the cluster
//	GET    /cluster/members       its members alone
//	POST   /cluster/members       adds {"id": "n4", "address": "h4:7301", "nonVoter": false}
//	DELETE /cluster/members/{id}  removes a member
//	POST   /cluster/leader        hands leadership to {"id": "n2"}, or with {} to any other voter
//	POST   /cluster/verify        compares the members' states
//	GET    /cluster/backup        an archive of the state
//	POST   /cluster/restore       replaces the state with the archive in the body
//	POST   /cluster/reinstate     takes back the duties that the cluster has yielded
//
// All but /readyz need the header "Authorization: Bearer TOKEN", so serve them over TLS. Errors have the body
// that Respond describes.
func NewHandler(node *raftstore.Store, cfg HandlerConfig) (_ http.Handler, err error) {
	h := &handler{node: node, log: cmp.Or(cfg.Logger, slog.Default())}
	if cfg.TokenFile != "" {
		if h.tokens, err = tokenfile.Load(cfg.TokenFile, h.log); err != nil {
			return nil, fmt.Errorf("operator: %w", err)
		}
	}
	private := http.NewServeMux()
	private.HandleFunc("GET /cluster/status", h.status)
	private.HandleFunc("GET /cluster/members", h.members)
	private.HandleFunc("POST /cluster/members", h.change(h.join))
	private.HandleFunc("DELETE /cluster/members/{id}", h.change(h.remove))
	private.HandleFunc("POST /cluster/leader", h.change(h.transfer))
	private.HandleFunc("POST /cluster/verify", h.verify)
	private.HandleFunc("GET /cluster/backup", h.backup)
	private.HandleFunc("POST /cluster/restore", h.change(h.restore))
	private.HandleFunc("POST /cluster/reinstate", h.change(h.reinstate))
	if cfg.Metrics != nil {
		private.Handle("GET /metrics", promhttp.HandlerFor(cfg.Metrics, promhttp.HandlerOpts{}))
	}
	routes := http.NewServeMux()
	routes.HandleFunc("GET /readyz", h.ready)
	routes.Handle("/", h.authenticate(private))
	return routes, nil
}

// prefixes are the patterns under which a handler must be mounted.
var prefixes = []string{"/readyz", "/metrics", "/cluster/"}

type handler struct {
	node   *raftstore.Store
	tokens *tokenfile.Tokens // nil without a file
	log    *slog.Logger
}

// operatorKey is the context key for the name of a request's token.
type operatorKey struct{}

func (h *handler) authenticate(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		scheme, secret, _ := strings.Cut(r.Header.Get("Authorization"), " ")
		if name, ok := h.tokens.Find(strings.TrimSpace(secret), ""); ok && strings.EqualFold(scheme, "Bearer") {
			w.Header().Set("Cache-Control", "no-store")
			next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), operatorKey{}, name)))
			return
		}
		why := "the token is missing or wrong; send one from the node's token file as 'Authorization: Bearer TOKEN'"
		if h.tokens == nil {
			why = "this node accepts no tokens; start it with a token file"
		}
		_ = http.NewResponseController(w).SetReadDeadline(time.Now()) // don't wait for a stranger's body
		w.Header().Set("Connection", "close")
		w.Header().Set("WWW-Authenticate", "Bearer")
		writeJSON(w, http.StatusUnauthorized, failure{why, notExecuted})
	}
}

func (h *handler) ready(w http.ResponseWriter, r *http.Request) {
	if nodeadmin.CheckReady(r.Context(), h.node) != nil {
		http.Error(w, "not ready", http.StatusServiceUnavailable) // the reason would tell strangers about the cluster
		return
	}
	_, _ = io.WriteString(w, "ready\n")
}

func (h *handler) status(w http.ResponseWriter, r *http.Request) {
	st := statusOf(r.Context(), h.node)
	if err := h.tokens.Err(); err != nil {
		st.addOwnProblem("it keeps its old tokens: " + err.Error())
	}
	if err := h.node.CertificatesError(); err != nil {
		st.addOwnProblem("it keeps its old certificates: " + err.Error())
	}
	st.addExpiry(h.node)
	writeJSON(w, http.StatusOK, st)
}

func (h *handler) members(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, http.StatusOK, membersOf(h.node.Status()))
}

// change returns the route for a change to the cluster, which replies with the status after it.
func (h *handler) change(do func(*http.Request) (subject string, err error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		subject, err := do(r)
		h.audit(r, subject, err)
		if err != nil {
			fail(w, err)
			return
		}
		h.status(w, r)
	}
}

func (h *handler) audit(r *http.Request, subject string, err error) {
	log := h.log.With("operator", r.Context().Value(operatorKey{}), "request", r.Pattern, "subject", subject)
	if err != nil {
		log.Warn("operator: a request has failed", "error", err)
		return
	}
	log.Info("operator: a request was executed")
}

// fail replies with the reason why the cluster refused an operator's request.
func fail(w http.ResponseWriter, err error) {
	status, outcome := http.StatusConflict, notExecuted
	switch {
	case nodeadmin.IsAny(err, raftstore.ErrOutcomeUnknown, context.DeadlineExceeded, context.Canceled):
		status, outcome = http.StatusGatewayTimeout, unknown
	case nodeadmin.IsUnavailable(err), errors.Is(err, raftstore.ErrNotTransferred):
		status = http.StatusServiceUnavailable
	case errors.As(err, new(nodeadmin.UsageError)):
		status = http.StatusBadRequest
	case errors.Is(err, raftstore.ErrUnknownMember):
		status = http.StatusNotFound
	}
	writeJSON(w, status, failure{err.Error(), outcome})
}

// memberChange is the body of a request to add a member, or to make one the leader.
type memberChange struct {
	ID       string `json:"id,omitempty"`
	Address  string `json:"address,omitempty"`
	NonVoter bool   `json:"nonVoter,omitempty"`
}

func readChange(r *http.Request) (c memberChange, err error) {
	const limit = 4 << 10
	d := json.NewDecoder(io.LimitReader(r.Body, limit))
	d.DisallowUnknownFields()
	if err := d.Decode(&c); err != nil && !errors.Is(err, io.EOF) {
		return c, nodeadmin.Usagef("the body must be a JSON object of at most %d bytes: %w", limit, err)
	}
	return c, nil
}

// keepVote is the query parameter for nodeadmin.Joiner.KeepVote. Release 0.6.0 would refuse another field in the body.
const keepVote = "keepVote"

func (h *handler) join(r *http.Request) (string, error) {
	c, err := readChange(r)
	if err != nil {
		return "", err
	}
	if c.ID == "" || !isReachable(c.Address) {
		return c.ID, nodeadmin.Usagef("a member needs an id, and the host:port at which the others reach its Raft port")
	}
	return c.ID, nodeadmin.Join(r.Context(), h.node, nodeadmin.Joiner{
		Peer: raftstore.Peer{ID: c.ID, Addr: c.Address}, NonVoter: c.NonVoter, KeepVote: r.URL.Query().Has(keepVote),
	})
}

func (h *handler) remove(r *http.Request) (string, error) {
	return r.PathValue("id"), h.node.Remove(r.Context(), r.PathValue("id"))
}

func (h *handler) transfer(r *http.Request) (string, error) {
	c, err := readChange(r)
	if err != nil {
		return "", err
	}
	return c.ID, nodeadmin.Transfer(r.Context(), h.node, c.ID)
}

func (h *handler) verify(w http.ResponseWriter, r *http.Request) {
	v, err := h.node.Verify(r.Context())
	if err != nil {
		fail(w, err)
		return
	}
	writeJSON(w, http.StatusOK, v)
}

// withChecksum is a query parameter that appends the archive's SHA-256 to it.
const withChecksum = "sha256"

func (h *handler) backup(w http.ResponseWriter, r *http.Request) {
	_ = http.NewResponseController(w).SetWriteDeadline(time.Time{}) // a server's timeout is meant for small responses
	out := &archiveWriter{w: w}
	save := func(w io.Writer) error { return h.node.SaveSnapshot(r.Context(), w) }
	if r.URL.Query().Has(withChecksum) {
		save = checksummed.WithChecksum(save)
	}
	err := save(out)
	h.audit(r, "", err)
	switch {
	case err == nil:
	case out.begun:
		panic(http.ErrAbortHandler) // so that the client does not mistake the archive for complete
	default:
		fail(w, err)
	}
}

type archiveWriter struct {
	w     http.ResponseWriter
	begun bool
}

func (a *archiveWriter) Write(p []byte) (int, error) {
	if !a.begun {
		a.begun = true
		a.w.Header().Set("Content-Type", "application/octet-stream")
	}
	return a.w.Write(p)
}

func (h *handler) restore(r *http.Request) (string, error) {
	return "", h.node.RestoreSnapshot(r.Context(), r.Body)
}

func (h *handler) reinstate(r *http.Request) (string, error) {
	return "", h.node.Reinstate(r.Context())
}
