package localmesos

import (
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/gogo/protobuf/proto"
	"github.com/mesos/mesos-go/api/v1/lib/encoding"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/codecs"
)

// This file routes the HTTP requests of a master, and has what all handlers share: authentication, redirects to the
// leader, the decoding of calls, and error responses.

// newServer returns the HTTP server of master i. Like Mesos, it serves most endpoints both with and without the prefix
// /master. It also serves the agents' endpoints, under /slave(N), because the agents share the first master's address.
// Only the executor API has a port of its own.
func (m *Mesos) newServer(i int, addr string) *server {
	mux := http.NewServeMux()
	mux.HandleFunc("/api/v1/scheduler", m.leaderOnly(i, "/api/v1/scheduler", m.schedulerAPI))
	mux.HandleFunc("/master/api/v1/scheduler", m.leaderOnly(i, "/master/api/v1/scheduler", m.schedulerAPI))
	for path, document := range map[string]func() any{
		"state": m.stateJSON, "slaves": m.slavesJSON, "tasks": m.tasksJSON,
		"maintenance/status": m.maintenanceStatus,
	} {
		for _, prefix := range []string{"/", "/master/"} {
			h := m.leaderOnly(i, prefix+path, func(w http.ResponseWriter, r *http.Request) {
				m.delay(r, true /* isList */)
				writeJSON(w, document())
			})
			mux.HandleFunc("GET "+prefix+path, h)
			mux.HandleFunc("GET "+prefix+path+".json", h)
		}
	}
	mux.HandleFunc("GET /registrar(1)/registry", func(w http.ResponseWriter, r *http.Request) { writeJSON(w, m.registryJSON()) })
	redirect := func(w http.ResponseWriter, r *http.Request) { m.redirect(w, "") }
	health := func(w http.ResponseWriter, r *http.Request) {}
	metrics := func(w http.ResponseWriter, r *http.Request) { writeJSON(w, m.metricsJSON(i)) }
	frameworks := func(w http.ResponseWriter, r *http.Request) {
		m.delay(r, true /* isList */)
		writeJSON(w, m.frameworksJSON(r.FormValue("framework_id")))
	}
	for _, prefix := range []string{"", "/master"} {
		mux.HandleFunc("GET "+prefix+"/frameworks", m.leaderOnly(i, prefix+"/frameworks", frameworks))
		mux.HandleFunc("GET "+prefix+"/frameworks.json", m.leaderOnly(i, prefix+"/frameworks", frameworks))
		mux.HandleFunc("GET "+prefix+"/redirect", redirect)
		mux.HandleFunc("GET "+prefix+"/health", health)
		mux.HandleFunc("POST "+prefix+"/api/v1", m.leaderOnly(i, prefix+"/api/v1", m.operatorAPI))
		mux.HandleFunc("POST "+prefix+"/maintenance/schedule", m.leaderOnly(i, prefix+"/maintenance/schedule", m.setMaintenance))
	}
	mux.HandleFunc("GET /version", func(w http.ResponseWriter, r *http.Request) { writeJSON(w, versionJSON()) })
	mux.HandleFunc("GET /metrics/snapshot", metrics)
	mux.HandleFunc("GET /files/read", m.readFile)
	mux.HandleFunc("GET /files/browse", m.browseFiles)
	mux.HandleFunc("GET /files/download", m.downloadFile)
	mux.HandleFunc("GET /{agent}/state", m.serveAgentState)
	mux.HandleFunc("POST /{agent}/api/v1", m.agentAPI)
	return &server{addr: addr, http: m.httpServer(m.requireAuth(mux))}
}

// httpServer returns a server with the limits that masters and agents share.
func (m *Mesos) httpServer(h http.Handler) *http.Server {
	return &http.Server{
		Handler: h, ReadHeaderTimeout: 30 * time.Second, MaxHeaderBytes: 64 << 10,
		ErrorLog: slog.NewLogLogger(m.log.Handler(), slog.LevelDebug),
	}
}

// publicPaths lists the endpoints that need no authentication, as in Mesos.
var publicPaths = map[string]bool{"/health": true, "/master/health": true, "/redirect": true, "/master/redirect": true, "/version": true}

// requireAuth admits only the principals in Options.Credentials. If there are none, it admits everybody except web
// pages; see rejectBrowsers. With credentials, the Host header is not checked.
func (m *Mesos) requireAuth(next http.Handler) http.Handler {
	if len(m.opts.Credentials) == 0 {
		return rejectBrowsers(next)
	}
	var origins http.CrossOriginProtection // a browser may have cached credentials
	return origins.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name, secret, ok := r.BasicAuth()
		want, known := m.opts.Credentials[name]
		authenticated := ok && known && subtle.ConstantTimeCompare([]byte(secret), []byte(want)) == 1
		if !authenticated && !publicPaths[r.URL.Path] {
			w.Header().Set("WWW-Authenticate", `Basic realm="mesos-master-scheduler"`)
			writeText(w, http.StatusUnauthorized, "")
			return
		}
		next.ServeHTTP(w, r)
	}))
}

// rejectBrowsers rejects requests from web pages in this machine's browsers, which could otherwise run commands.
// Besides cross-origin requests, it rejects any Host but localhost and IP addresses, because a page can point its own
// host name at this machine (DNS rebinding).
func rejectBrowsers(next http.Handler) http.Handler {
	var origins http.CrossOriginProtection
	return origins.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := r.Host
		if host, _, err := net.SplitHostPort(name); err == nil {
			name = host
		}
		if _, err := netip.ParseAddr(strings.Trim(name, "[]")); err != nil && name != "" && name != "localhost" {
			writeText(w, http.StatusForbidden, "Requests to this host name are not allowed")
			return
		}
		next.ServeHTTP(w, r)
	}))
}

// leaderOnly returns a handler that calls h while master i leads, and otherwise redirects to path on the leading
// master.
func (m *Mesos) leaderOnly(i int, path string, h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		m.mu.Lock()
		leads, closed := m.leader == i, m.closed
		m.mu.Unlock()
		switch {
		case closed:
			writeText(w, http.StatusServiceUnavailable, "Master is stopping")
		case leads:
			h(w, r)
		default:
			m.redirect(w, path)
		}
	}
}

// redirect responds with a redirect to path on the leading master, or with 503 if there is none.
func (m *Mesos) redirect(w http.ResponseWriter, path string) {
	m.mu.Lock()
	leader := m.leader
	m.mu.Unlock()
	if leader == noLeader {
		writeText(w, http.StatusServiceUnavailable, "No leader elected")
		return
	}
	// Without a scheme, as in Mesos (RFC 7231 section 7.1.2 allows it).
	w.Header().Set("Location", "//"+m.servers[leader].addr+path)
	w.WriteHeader(http.StatusTemporaryRedirect)
}

// agentNamePattern matches the name of an agent in a path, such as slave(1), and captures its number.
var agentNamePattern = regexp.MustCompile(`^slave\(([0-9]{1,4})\)$`)

// serveAgentState serves GET /slave(N)/state.
func (m *Mesos) serveAgentState(w http.ResponseWriter, r *http.Request) {
	a := m.agentFromPath(r)
	if a == nil {
		http.NotFound(w, r)
		return
	}
	m.mu.Lock()
	doc := m.agentStateJSON(a)
	m.mu.Unlock() // the write blocks if the client stops reading
	writeJSON(w, doc)
}

// agentFromPath returns the agent that the request's path names, or nil. It takes mu.
func (m *Mesos) agentFromPath(r *http.Request) *agent {
	match := agentNamePattern.FindStringSubmatch(r.PathValue("agent"))
	if match == nil {
		return nil
	}
	n, _ := strconv.Atoi(match[1]) // the pattern allows only digits
	m.mu.Lock()
	defer m.mu.Unlock()
	if n < 1 || n > len(m.agents) {
		return nil
	}
	return m.agents[n-1]
}

// decodeCall decodes the call in a POST request, as protobuf or JSON. If checkJSON is not nil, it is called with the body of a
// JSON call for further checks, and its error is returned.
func decodeCall(w http.ResponseWriter, r *http.Request, call proto.Message, checkJSON func([]byte) error) error {
	if r.Method != http.MethodPost {
		w.Header().Set("Allow", http.MethodPost)
		return httpError{http.StatusMethodNotAllowed, fmt.Sprintf(
			"405 Method Not Allowed. Expecting one of { 'POST' }, but received '%s'.", r.Method)}
	}
	contentType := r.Header.Get("Content-Type")
	switch encoding.MediaType(contentType) {
	case codecs.MediaTypeJSON, codecs.MediaTypeProtobuf:
	case "":
		return badRequest("Expecting 'Content-Type' to be present")
	default:
		return httpError{http.StatusUnsupportedMediaType,
			"Expecting 'Content-Type' of application/json or application/x-protobuf"}
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxCallBytes))
	if err != nil {
		if tooBig := (*http.MaxBytesError)(nil); errors.As(err, &tooBig) {
			return httpError{http.StatusRequestEntityTooLarge, fmt.Sprintf("Body exceeds %d bytes", maxCallBytes)}
		}
		return badRequest("Failed to read body: %v", err)
	}
	if contentType == string(codecs.MediaTypeProtobuf) {
		if err := proto.Unmarshal(body, call); err != nil {
			return badRequest("Failed to parse body into Call protobuf")
		}
		return nil
	}
	// ffjson is lenient, so the standard library checks the syntax first.
	if !json.Valid(body) {
		return badRequest("Failed to parse body into JSON: syntax error")
	}
	if err := json.Unmarshal(body, call); err != nil {
		return badRequest("Failed to convert JSON into Call protobuf: %v", err)
	}
	if checkJSON != nil {
		return checkJSON(body)
	}
	return nil
}

// eventMediaType selects the media type of the events from the Accept headers of a SUBSCRIBE. It prefers JSON, and
// returns "" if neither JSON nor protobuf is accepted.
func eventMediaType(accept []string) encoding.MediaType {
	if len(accept) == 0 {
		return codecs.MediaTypeJSON
	}
	var protobuf bool
	for item := range strings.SplitSeq(strings.Join(accept, ","), ",") {
		media, params, _ := strings.Cut(item, ";")
		if strings.ReplaceAll(params, " ", "") == "q=0" {
			continue
		}
		switch strings.TrimSpace(media) {
		case "*/*", "application/*", string(codecs.MediaTypeJSON):
			return codecs.MediaTypeJSON
		case string(codecs.MediaTypeProtobuf):
			protobuf = true
		}
	}
	if protobuf {
		return codecs.MediaTypeProtobuf
	}
	return ""
}

// httpError is an error that a handler sends as its response, with Mesos' own status and text.
type httpError struct {
	status int
	text   string
}

func (e httpError) Error() string { return e.text }

// badRequest returns an httpError with status 400.
func badRequest(format string, args ...any) error {
	return httpError{http.StatusBadRequest, fmt.Sprintf(format, args...)}
}

func writeText(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, text) // an error means that the client is gone
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // an error means that the client is gone
}
