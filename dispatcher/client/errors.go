package client

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/httpclient"
	"github.com/ha-dispatcher/ha-dispatcher/internal/refusal"
)

// The errors that calls return. Test for them with errors.Is.
var (
	// ErrOutcomeUnknown means that the request was sent and may have been executed. Repeat it with the same idempotency
	// key, or check whether it took effect.
	ErrOutcomeUnknown = errors.New("outcome unknown: the request may have been executed")
	// ErrUnavailable means that for Config.RetryFor, no server was reachable, or none had a leader. The request was
	// definitely not executed, unless the error also wraps ErrOutcomeUnknown.
	ErrUnavailable = errors.New("no server is available")
	// ErrNotFound means that there is no such driver, or no such application. The 404 of a node that is too old for the
	// request is also ErrNotOffered.
	ErrNotFound = errors.New("no such driver or application")
	// ErrConflict means that the request contradicts the current state. For example, an application with this id has
	// other properties, or the application never had the executor to kill. Nothing was changed.
	ErrConflict = errors.New("conflicts with the current state")
	// ErrStopped means that the application has stopped, for whatever reason, and cannot be restarted.
	ErrStopped = errors.New("the application is stopped")
	// ErrNotOffered means that no server supports the request. They are too old for it or, for applications, were
	// started with --backends=false.
	ErrNotOffered = errors.New("no server supports this")
)

// APIError is an error response from a server, or from a proxy in front of it.
type APIError struct {
	Server  string // URL of the server that refused
	Status  int    // HTTP status; 200 for a refusal in Spark's protocol (success: false)
	Message string
	Outcome api.Outcome // for requests that change state; may be empty

	code string // see api.ErrorResponse
	kind responseKind
}

// responseKind distinguishes a node's refusal of the request from other responses that may have the same HTTP status.
type responseKind int

const (
	_           responseKind = iota // a node has understood the request and refused it
	noRoute                         // the node is too old for the request
	notFromNode                     // from a proxy or another program, or for a path that a proxy should have changed
)

// inDoubt reports whether a change that was refused with e may have been executed. Only a node can tell that it was not.
func (e *APIError) inDoubt() bool {
	if e.Outcome == api.OutcomeNotExecuted || e.Outcome == api.OutcomeUnknown { // a gateway may have a field of that name
		return e.Outcome == api.OutcomeUnknown
	}
	return !e.Is(ErrNotOffered) && (httpclient.InDoubt(e.Status) || e.Status < http.StatusMultipleChoices)
}

// Error returns the message and, unless the status is 200, the status and the server.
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
	kind, isKind := target.(refusal.Kind)
	return isKind && kind.Matches(e.code, e.Message)
}

// parseAPIError converts a response with an error status to an *APIError. If a node doesn't know the path, the cause is
// either a wrong path prefix in the server's URL or an old release. The node's own message would not say so, and is
// replaced.
func parseAPIError(server string, resp *http.Response, body []byte) *APIError {
	e := &APIError{Server: server, Status: resp.StatusCode}
	var r struct {
		api.ErrorResponse
		Code any `json:"code"` // a gateway may send a code of its own, of any type
	}
	if err := json.Unmarshal(body, &r); err != nil || r.Message == "" {
		e.kind, e.Message = notFromNode, describeProxyResponse(server, resp, body)
		return e
	}
	e.Message, e.Outcome = r.Message, r.Outcome
	if r.Action == api.ActionError {
		e.code, _ = r.Code.(string)
	} else {
		e.kind = notFromNode // a gateway's JSON has a message too
	}
	if isUnknownRoute(e) && isCleanPath(resp.Request.URL.EscapedPath()) {
		e.kind, e.Message = explainUnknownRoute(e)
	}
	return e
}

// explainUnknownRoute says why a node does not know a path, given its response e.
func explainUnknownRoute(e *APIError) (responseKind, string) {
	prefix := strings.Split(prefixOf(e.Server), "/")
	// A node's message about an unknown path quotes the first segment that it got. If that is a segment of the prefix,
	// the proxy has not removed the prefix from there on.
	firstKept := slices.IndexFunc(prefix, func(s string) bool { return s != "" && strings.Contains(e.Message, "'"+s+"'") })
	switch {
	case slices.Contains(prefix, "v1") && e.Status != http.StatusMethodNotAllowed:
		return notFromNode, "the prefix /" + prefixOf(e.Server) +
			" is probably wrong: leave /v1 out of the server's URL, because it is added to every request; " +
			"if the proxy needs this prefix, upgrade the node"
	case e.Status == api.StatusUnknownProtocol && firstKept >= 0:
		return notFromNode, "the node got the request with the prefix /" + strings.Join(prefix[firstKept:], "/") +
			": have the proxy remove it, or leave it out of the server's URL"
	}
	return noRoute, "the node is too old for this request: upgrade it, or use a node that runs a newer release"
}

// isUnknownRoute reports whether e is what any release says about a path or a method that it doesn't know.
func isUnknownRoute(e *APIError) bool {
	return e.Status == api.StatusUnknownProtocol || e.Status == http.StatusMethodNotAllowed ||
		(e.Status == http.StatusNotFound && e.Is(refusal.UnknownPath))
}

// isCleanPath reports whether an escaped path is in its canonical form. It is not if an id such as "" or ".." has
// turned the path into a different one.
func isCleanPath(escaped string) bool { return path.Clean(escaped) == escaped }

// describeProxyResponse returns the message for an error response that no node has written. It shortens the body,
// replaces a web page with the text of the status, and adds advice for common mistakes in the server's URL.
func describeProxyResponse(server string, resp *http.Response, body []byte) string {
	const maxLength = 500
	text := strings.TrimSpace(string(body))
	if len(text) > maxLength {
		text = strings.ToValidUTF8(text[:maxLength], "") + "…"
	}
	if isWebPage(body) || text == "" {
		text = http.StatusText(resp.StatusCode)
	}
	switch target, err := resp.Location(); {
	case err == nil:
		return "the server redirects to " + target.Redacted() + ": correct the server's URL, because redirects are not followed"
	case resp.StatusCode == http.StatusBadGateway, resp.StatusCode == http.StatusGatewayTimeout:
		return text + ": the proxy got no response from a node"
	case resp.StatusCode == http.StatusRequestEntityTooLarge:
		return text + ": raise the proxy's limit on the size of requests, which is client_max_body_size in nginx"
	case resp.StatusCode == http.StatusNotFound && (prefixOf(server) != "" || !isWebPage(body)):
		return text + ": this URL does not lead to the REST port of a node; check its port and its path prefix"
	case isWebPage(body) && prefixOf(server) == "":
		return "the answer is a web page, so this is not the REST port of a node"
	}
	return text
}

// isWebPage reports whether the body of a response is HTML.
func isWebPage(body []byte) bool { return bytes.HasPrefix(bytes.TrimSpace(body), []byte("<")) }
