package rest

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/refusal"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file has the route table, and finds the handler for a request. The handlers are in the files route_*.go.
// Schedules, uploads, webhooks and applications list their routes next to their handlers.

// rolePublic marks routes that need no credentials.
const rolePublic fsm.Role = "public"

// route describes one resource: its path, who may use it, and its handlers. Paths are matched here and not by
// http.ServeMux, because Spark's server has rules that its patterns can't express (trailing segments, doubled slashes).
type route struct {
	name         string                     // the label in metrics and logs
	path         string                     // "{id}" and "{executor}" match one segment; in Spark's routes, {id} must be the last one
	role         fsm.Role                   // the role that a client needs
	readable     bool                       // GET and HEAD require only fsm.RoleRead
	private      bool                       // requires credentials even if other reads don't: it may show secrets
	methods      map[string]func(*exchange) // the handlers, by HTTP method
	allow        string                     // the value of the Allow header; set by routeTable
	spark        bool                       // part of Spark's protocol: anything may follow the path
	stream       bool                       // the response streams indefinitely
	large        bool                       // the body may have four times the usual size
	noAudit      bool                       // omitted from the audit log
	download     bool                       // GET returns an uploaded file, which the audit log records
	standIn      bool                       // changes a schedule, which a stand-in of its owner may do too
	journalEvent string                     // recorded on success; empty if there is none, or if the command records its own

	parameters []string // the query parameters that writes accept; they reject all others

	replay func(*exchange, *fsmpb.Answer) // responds to a retry from the cached response; see cacheResponse
}

// errorRoute is the name of the last route, which matches every path that no other route does.
const errorRoute = "error"

// createRoute is the name of the route for Spark's submissions.
const createRoute = "create"

// routeTable returns all routes. The first match wins, so a fixed path such as /v1/drivers/dry-run must precede
// /v1/drivers/{id}. docs/openapi.yaml describes the same routes, and a test compares them.
func (s *Server) routeTable() []*route {
	routes := []*route{
		// Submissions and drivers.
		{name: createRoute, path: "/v1/submissions/create", role: fsm.RoleSubmit, methods: onPost((*exchange).create), spark: true},
		{name: "kill", path: "/v1/submissions/kill/{id}", role: fsm.RoleSubmit, methods: onPost((*exchange).kill), spark: true},
		{
			name: "status", path: "/v1/submissions/status/{id}", role: fsm.RoleRead,
			methods: onGet((*exchange).getSubmissionStatus), spark: true,
		},
		{name: "replace", path: "/v1/replacements", role: fsm.RoleSubmit, methods: onPost((*exchange).replace)},
		{
			name: "named-run", path: "/v1/runs", role: fsm.RoleSubmit,
			methods: onPost((*exchange).submitRun), parameters: []string{"generation", "name", "replace", "requireSameJob", "supersede"},
		},
		{name: "drivers", path: "/v1/drivers", role: fsm.RoleRead, methods: onGet((*exchange).listDrivers)},
		{
			name: "dry-run", path: "/v1/drivers/dry-run", role: fsm.RoleSubmit,
			methods: onPost((*exchange).dryRun), noAudit: true, parameters: []string{"replace"},
		},
		{name: "driver", path: "/v1/drivers/{id}", role: fsm.RoleRead, methods: onGet((*exchange).getDriver)},
		{name: "address", path: "/v1/address", role: fsm.RoleRead, methods: onGet((*exchange).getAddress)},
		{name: "give-up", path: "/v1/drivers/{id}/give-up", role: fsm.RoleSubmit, methods: onPost((*exchange).giveUp)},
		{
			name: "resubmit", path: "/v1/drivers/{id}/resubmit", role: fsm.RoleSubmit,
			methods: onPost((*exchange).resubmit), parameters: []string{"once"}, replay: (*exchange).replayResubmission,
		},
		{
			name: "logs", path: "/v1/drivers/{id}/logs", role: fsm.RoleRead, private: true, stream: true,
			methods: map[string]func(*exchange){http.MethodGet: (*exchange).getDriverLogs},
		},

		// The state of the cluster, and its quotas.
		{name: "queues", path: "/v1/queues", role: fsm.RoleRead, methods: onGet((*exchange).listQueues)},
		{name: "usage", path: "/v1/usage", role: fsm.RoleRead, methods: onGet((*exchange).getUsage)},
		{name: "agents", path: "/v1/agents", role: fsm.RoleRead, methods: onGet((*exchange).listAgents)},
		{name: "pause-agent", path: "/v1/agents/pause", role: fsm.RoleOperate, methods: onPost((*exchange).pauseAgent)},
		{name: "resume-agent", path: "/v1/agents/resume", role: fsm.RoleOperate, methods: onPost((*exchange).resumeAgent)},
		{
			name: "quotas", path: "/v1/quotas", role: fsm.RoleOperate, readable: true,
			methods: withMethod(onGet((*exchange).listQuotas), http.MethodPost, (*exchange).setQuota),
		},
		{
			name: "events", path: "/v1/events", role: fsm.RoleRead, stream: true,
			methods: map[string]func(*exchange){http.MethodGet: (*exchange).streamEvents},
		},
		{name: "cluster", path: "/v1/cluster", role: fsm.RoleRead, methods: onGet((*exchange).getCluster)},
		{name: "journal", path: "/v1/cluster/events", role: fsm.RoleRead, methods: onGet((*exchange).getJournal)},

		// Administration.
		{
			name: "join", path: "/v1/cluster/join", role: fsm.RoleOperate,
			methods: onPost((*exchange).join), journalEvent: fsmpb.JournalNodeAdded,
		},
		{
			name: "remove", path: "/v1/cluster/remove", role: fsm.RoleOperate,
			methods: onPost((*exchange).remove), journalEvent: fsmpb.JournalNodeRemoved,
		},
		{
			name: "transfer", path: "/v1/cluster/transfer", role: fsm.RoleOperate,
			methods: onPost((*exchange).administer), journalEvent: fsmpb.JournalLeadershipHandedOver,
		},
		{name: "lift-refusal", path: "/v1/cluster/lift-refusal", role: fsm.RoleOperate, methods: onPost((*exchange).administer)},
		{name: "verify", path: "/v1/cluster/verify", role: fsm.RoleOperate, methods: onPost((*exchange).verify)},
		{
			name: "reset-framework", path: "/v1/cluster/reset-framework", role: fsm.RoleOperate,
			methods: onPost((*exchange).resetFramework), journalEvent: fsmpb.JournalFrameworkReset,
		},
		{
			name: "retire", path: "/v1/cluster/retire", role: fsm.RoleOperate,
			methods: onPost((*exchange).retire), journalEvent: fsmpb.JournalClusterRetired,
		},
		{
			name: "reinstate", path: "/v1/cluster/reinstate", role: fsm.RoleOperate,
			methods: onPost((*exchange).reinstate), journalEvent: fsmpb.JournalClusterReinstated,
		},
		{name: "pause", path: "/v1/cluster/pause", role: fsm.RoleOperate, methods: onPost((*exchange).pauseCluster)},
		{
			name: "resume", path: "/v1/cluster/resume", role: fsm.RoleOperate,
			methods: map[string]func(*exchange){http.MethodGet: (*exchange).getResumePlan, http.MethodPost: (*exchange).resumeCluster},
		},
		{
			name: "snapshot", path: "/v1/cluster/snapshot", role: fsm.RoleOperate,
			methods: map[string]func(*exchange){http.MethodGet: (*exchange).saveSnapshot}, journalEvent: fsmpb.JournalSnapshotSaved,
		},
		{
			name: "restore", path: "/v1/cluster/restore", role: fsm.RoleOperate,
			methods: onPost((*exchange).restoreSnapshot), journalEvent: fsmpb.JournalSnapshotRestored,
		},
		{
			name: "import", path: "/v1/admin/import", role: fsm.RoleOperate,
			methods: onPost((*exchange).importDrivers), journalEvent: fsmpb.JournalDriversImported,
		},
		{
			name: "import-record", path: "/v1/admin/import/record", role: fsm.RoleOperate,
			methods: map[string]func(*exchange){http.MethodGet: (*exchange).getImportRecord},
		},
		{
			name: "tokens", path: "/v1/tokens", role: fsm.RoleOperate,
			methods: withMethod(onGet((*exchange).listTokens), http.MethodPost, (*exchange).createToken),
		},
		{
			name: "token", path: "/v1/tokens/{id}", role: fsm.RoleOperate,
			methods: map[string]func(*exchange){http.MethodDelete: (*exchange).revokeToken},
		},
	}
	routes = append(routes, s.scheduleRoutes()...)
	routes = append(routes, scheduleEditRoutes()...)
	routes = append(routes, uploadRoutes()...)
	routes = append(routes, webhookRoutes()...)
	routes = append(routes, appRoutes()...)
	routes = append(routes, &route{name: "openapi", path: "/v1/openapi.json", role: rolePublic, methods: onGet((*exchange).getOpenAPI)})
	routes = append(routes, &route{
		name: "spark-plugin", path: "/spark/ha-dispatcher-spark.jar", role: rolePublic, methods: onGet((*exchange).getSparkPlugin),
	})
	routes = append(routes, &route{name: errorRoute, path: "", role: rolePublic}) // matches everything else
	for _, r := range routes {
		r.allow = allowHeader(r.methods)
	}
	return routes
}

// onGet returns the handlers of a route that serves GET and HEAD with f.
func onGet(f func(*exchange)) map[string]func(*exchange) {
	return map[string]func(*exchange){http.MethodGet: f, http.MethodHead: f}
}

// onPost returns the handlers of a route that serves POST with f.
func onPost(f func(*exchange)) map[string]func(*exchange) {
	return map[string]func(*exchange){http.MethodPost: f}
}

// withMethod adds f to methods as the handler of the named HTTP method, and returns methods.
func withMethod(methods map[string]func(*exchange), name string, f func(*exchange)) map[string]func(*exchange) {
	methods[name] = f
	return methods
}

// roleFor returns the role that a request with this method requires.
func (r *route) roleFor(method string) fsm.Role {
	if r.readable && (method == http.MethodGet || method == http.MethodHead) {
		return fsm.RoleRead
	}
	return r.role
}

// allowHeader returns the value of the Allow header for a route with these handlers. dispatch responds to OPTIONS
// itself.
func allowHeader(methods map[string]func(*exchange)) string {
	names := slices.AppendSeq([]string{http.MethodOptions}, maps.Keys(methods))
	slices.Sort(names)
	return strings.Join(names, ", ")
}

// match returns the route for an escaped path, and the values of {id} and {executor}. For the catch-all route, id is
// the whole path, from which pathFailure builds the response.
func (s *Server) match(path string) (r *route, id, executor string) {
	if strings.Contains(path, "/.") {
		path = withoutDots(path)
	}
	for _, r := range s.routes {
		if r.path == "" {
			return r, path, ""
		}
		if id, executor, ok := r.match(path); ok {
			return r, id, executor
		}
	}
	return nil, "", "" // unreachable: the last route matches everything
}

// match reports whether an escaped path belongs to r, and returns the unescaped values of {id} and {executor}. A route
// of Spark's protocol ignores any further segments, and also matches if the id is missing, which its handler reports.
func (r *route) match(path string) (id, executor string, ok bool) {
	fixed, tail, takesID := strings.Cut(r.path, "/{id}")
	rest, found := strings.CutPrefix(path, fixed)
	if !found || (rest != "" && rest[0] != '/') {
		return "", "", false
	}
	if !r.spark {
		return r.matchAPIPath(rest, tail, takesID)
	}
	if !takesID || rest == "" {
		return "", "", true
	}
	segment, _, _ := strings.Cut(rest[1:], "/")
	return unescape(segment), "", true
}

// matchAPIPath matches a route outside Spark's protocol. rest is the request's path after the route's fixed prefix, and
// tail is the part of the route's pattern after {id}. Apart from slashes at either end of rest, they must match
// exactly.
func (r *route) matchAPIPath(rest, tail string, takesID bool) (id, executor string, ok bool) {
	rest = strings.Trim(rest, "/")
	if !takesID {
		return "", "", rest == ""
	}
	tail, afterExecutor, takesExecutor := strings.Cut(tail, "{executor}")
	if takesExecutor {
		rest, ok = strings.CutSuffix(rest, afterExecutor)
		executorStart := strings.LastIndexByte(rest, '/') + 1
		if rest, executor = rest[:executorStart], rest[executorStart:]; !ok || executor == "" {
			return "", "", false
		}
	}
	segment, found := strings.CutSuffix(rest, tail)
	return unescape(segment), unescape(executor), found && segment != "" && !strings.Contains(segment, "/")
}

// unescape decodes a path segment to valid UTF-8. A segment with a malformed escape sequence is taken literally.
func unescape(segment string) string {
	return strings.ToValidUTF8(netutil.DecodePercent(segment), "\uFFFD")
}

// withoutDots resolves "." and "..". Unlike path.Clean, it keeps doubled slashes,
// which mean an empty id.
func withoutDots(path string) string {
	var kept []string
	for _, segment := range strings.Split(path, "/") {
		switch segment {
		case ".":
		case "..":
			if len(kept) > 1 {
				kept = kept[:len(kept)-1]
			}
		default:
			kept = append(kept, segment)
		}
	}
	return strings.Join(kept, "/")
}

// dispatch checks the query and calls the route's handler for the request's method. It responds itself to an unknown
// path, to OPTIONS, and to a method that the route lacks.
func (x *exchange) dispatch() {
	if x.route.methods == nil {
		x.fail(x.srv.pathFailure(x.target))
		return
	}
	if h, ok := x.route.methods[x.r.Method]; ok {
		if f := x.checkQuery(); f != nil {
			if x.hasWriteMethod() {
				f.outcome = notExecuted
			}
			x.fail(f)
			return
		}
		h(x)
		return
	}
	x.w.Header().Set("Allow", x.route.allow)
	if x.r.Method == http.MethodOptions {
		x.reply(http.StatusOK, nil)
		return
	}
	x.fail(&failure{
		status:  http.StatusMethodNotAllowed,
		message: "Method " + wording.Truncate(x.r.Method) + " is not allowed here; use " + x.route.allow + ".",
	})
}

// collection returns the leading segments that related paths share: the first two below /v1, such as v1 and drivers,
// and otherwise the first one.
func collection(segments []string) []string {
	if segments[0] == "v1" && len(segments) > 1 {
		return segments[:2]
	}
	return segments[:1]
}

// isAPICollection reports whether a path is in the collection of a route that Spark doesn't have.
func (s *Server) isAPICollection(segments []string) bool {
	return slices.ContainsFunc(s.routes, func(r *route) bool {
		return !r.spark && r.path != "" && slices.Equal(collection(strings.Split(r.path[1:], "/")), collection(segments))
	})
}

// pathFailure returns the response to an unknown path. Within a collection of the JSON API, it has status 404. Anywhere
// else, it has the status and the text that Spark's server would send.
func (s *Server) pathFailure(path string) *failure {
	const hint = " Please submit requests through http://[host]:[port]/v1/submissions/..."
	var parts []string
	for _, p := range strings.Split(path, "/") {
		if p != "" {
			parts = append(parts, unescape(p))
		}
	}
	switch {
	case len(parts) == 0:
		return &failure{status: http.StatusBadRequest, message: "Missing protocol version." + hint}
	case parts[0] == "v1" && len(parts) == 1:
		return &failure{status: http.StatusBadRequest, message: "Missing the /submissions prefix." + hint}
	case parts[0] == "v1" && parts[1] == "submissions":
		return &failure{status: http.StatusBadRequest, message: "Missing an action: please specify one of /create, /kill, or /status." + hint}
	case s.isAPICollection(parts):
		const message = "There is nothing at this path. GET /v1/openapi.json lists all paths."
		return &failure{status: http.StatusNotFound, code: refusal.UnknownPath.Code, message: message}
	}
	message := "Unknown protocol version '" + wording.Truncate(parts[0]) + "'." + hint
	return &failure{status: statusUnknownProtocol, highestVersion: "v1", message: message}
}

// hasEmptySegment reports whether a write to the JSON API has a doubled slash in its path, probably because a script
// has used an unset variable. Such a request is rejected, because without that segment, the path might match another
// route.
func (x *exchange) hasEmptySegment() bool {
	isRead := !x.hasWriteMethod() && !x.mayChangeState()
	if x.route.spark || isRead || !strings.Contains(x.r.URL.EscapedPath(), "//") {
		return false
	}
	// An unknown path outside the JSON API keeps the response of Spark's server.
	return x.route.name != errorRoute || x.srv.pathFailure(x.target).status == http.StatusNotFound
}

// checkQuery rejects a malformed query, and a write with a parameter that its route doesn't have: the client may
// believe that it asked for a dry run. Spark's routes ignore both, as Spark's server does.
func (x *exchange) checkQuery() *failure {
	if x.r.URL.RawQuery == "" || x.route.spark || x.route.role == rolePublic {
		return nil
	}
	parameters, err := query.ParseParameters(x.r.URL.RawQuery)
	if err != nil {
		return badRequest("%v", err)
	}
	if !x.hasWriteMethod() {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(parameters)) {
		// The cache buster and the consistency don't change what a write does, so every route accepts them.
		if !slices.Contains(x.route.parameters, name) && name != query.CacheBuster && name != "consistency" {
			return unknownParameter(name, "; GET /v1/openapi.json lists the parameters of this request")
		}
	}
	_, f := x.consistency()
	return f
}

// unknownParameter returns the failure for a query parameter that the route doesn't have. advice continues its message.
func unknownParameter(name, advice string) *failure {
	f := badRequest("unknown parameter '%s'%s", wording.Truncate(name), advice)
	f.code = refusal.UnknownParameter.Code
	return f
}

// rejectUnknown returns a failure if the query of a read has a parameter other than the known ones and "consistency".
func rejectUnknown(parameters url.Values, known ...string) *failure {
	for name := range parameters {
		if !slices.Contains(known, name) && name != "consistency" {
			return unknownParameter(name, "")
		}
	}
	return nil
}
