package client

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// Errors for errors.Is.
var (
	// ErrOutcomeUnknown: the request was sent and may have been executed.
	// Repeat it with the same idempotency key, or check whether it took effect.
	ErrOutcomeUnknown = errors.New("outcome unknown: the request may have been executed")
	// ErrUnavailable: for Config.RetryFor, no server was reachable, or none had
	// a leader. The request was definitely not executed, unless the error also
	// wraps ErrOutcomeUnknown.
	ErrUnavailable = errors.New("no server is available")
	// ErrNotFound: there is no such driver, or no such application.
	// The 404 of a node that is too old for the request is also ErrNotOffered.
	ErrNotFound = errors.New("no such driver or application")
	// ErrConflict: the request contradicts the current state. For example, an
	// application with this id has other properties, or the application never
	// had the executor to kill. Nothing was changed.
	ErrConflict = errors.New("conflicts with the current state")
	// ErrStopped: the application has stopped, for whatever reason, and cannot
	// be restarted.
	ErrStopped = errors.New("the application is stopped")
	// ErrNotOffered: no server supports the request. They are too old for it or,
	// for applications, were started with --backends=false.
	ErrNotOffered = errors.New("no server supports this")
)

// APIError is a refusal by a server.
type APIError struct {
	Server  string // URL of the server that refused
	Status  int    // HTTP status; 200 for a refusal in Spark's protocol (success: false)
	Message string
	Outcome api.Outcome // for requests that change state; may be empty

	kind refusalKind
}

// refusalKind tells a node's answer to the request from a response that only has the same status.
type refusalKind int

const (
	_           refusalKind = iota // the answer of a node
	noRoute                        // the node is too old for the request
	notFromNode                    // from a proxy or another program, or for a path that a proxy should have changed
)

// lostByProxy reports whether a proxy got no response from a node, which may have executed the request.
func (e *APIError) lostByProxy() bool {
	return e.kind == notFromNode && (e.Status == http.StatusBadGateway || e.Status == http.StatusGatewayTimeout)
}

func (e *APIError) Error() string {
	if e.Status == http.StatusOK {
		return e.Message
	}
	return fmt.Sprintf("%s (HTTP %d from %s)", e.Message, e.Status, e.Server)
}

// Is lets errors.Is match the errors of this package.
func (e *APIError) Is(target error) bool {
	switch target {
	case ErrOutcomeUnknown:
		return e.Outcome == api.OutcomeUnknown
	case ErrNotFound:
		return e.Status == http.StatusNotFound
	case ErrConflict:
		return e.Status == http.StatusConflict
	case ErrStopped:
		return e.Status == http.StatusGone
	case ErrNotOffered:
		return e.Status == http.StatusNotImplemented || e.kind == noRoute
	}
	return false
}

// apiError parses a response other than 200.
func apiError(server string, reply *http.Response, body []byte) *APIError {
	e := &APIError{Server: server, Status: reply.StatusCode}
	var r api.ErrorResponse
	if err := json.Unmarshal(body, &r); err != nil || r.Message == "" {
		e.kind, e.Message = notFromNode, describeProxyResponse(server, reply, body)
		return e
	}
	e.Message, e.Outcome = r.Message, r.Outcome
	prefix := strings.Split(prefixOf(server), "/")
	// The node names the first segment that it got. A proxy may have removed those before it.
	kept := slices.IndexFunc(prefix, func(s string) bool { return s != "" && strings.Contains(e.Message, "'"+s+"'") })
	switch {
	case !unknownRoute(e) || !wellFormed(reply.Request.URL.EscapedPath()):
	case slices.Contains(prefix, "v1") && e.Status != http.StatusMethodNotAllowed:
		e.kind = notFromNode
		e.Message = "the prefix /" + prefixOf(server) + " is probably wrong: leave /v1 out of the server's URL, because it is added to every request; " +
			"if the proxy needs this prefix, upgrade the node"
	case e.Status == api.StatusUnknownProtocol && kept >= 0:
		e.kind = notFromNode
		e.Message = "the node got the request with the prefix /" + strings.Join(prefix[kept:], "/") + ": have the proxy remove it, or leave it out of the server's URL"
	default:
		e.kind = noRoute
		e.Message = "the node is too old for this request: upgrade it, or use a node that runs a newer release"
	}
	return e
}

// unknownRoute reports whether e is what any release says about a path or a method that it doesn't know.
func unknownRoute(e *APIError) bool {
	return e.Status == api.StatusUnknownProtocol || e.Status == http.StatusMethodNotAllowed ||
		e.Status == http.StatusNotFound && strings.HasPrefix(e.Message, "There is nothing at this path")
}

// wellFormed is false if an id such as "" or ".." has turned a path into a different one.
func wellFormed(escaped string) bool { return path.Clean(escaped) == escaped }

// describeProxyResponse describes a response that no node has written.
func describeProxyResponse(server string, reply *http.Response, body []byte) string {
	const most = 500
	text := strings.TrimSpace(string(body))
	if len(text) > most {
		text = strings.ToValidUTF8(text[:most], "") + "…"
	}
	page := strings.HasPrefix(text, "<")
	if page || text == "" {
		text = http.StatusText(reply.StatusCode)
	}
	switch target, err := reply.Location(); {
	case err == nil:
		return "the server redirects to " + target.Redacted() + ": correct the server's URL, because redirects are not followed"
	case reply.StatusCode == http.StatusBadGateway, reply.StatusCode == http.StatusGatewayTimeout:
		return text + ": the proxy got no response from a node"
	case reply.StatusCode == http.StatusNotFound && (prefixOf(server) != "" || !page):
		return text + ": this URL does not lead to the REST port of a node; check its port and its path prefix"
	case page && prefixOf(server) == "":
		return "the answer is a web page, so this is not the REST port of a node"
	}
	return text
}
