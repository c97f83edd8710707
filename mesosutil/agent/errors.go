package agent

import (
	"errors"
	"net/http"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/internal/wire"
)

// Errors returned by Client.Run or the calls.
var (
	// ErrConfig means that the configuration, or the environment from which it was read, is not what a Mesos agent
	// gives an executor.
	ErrConfig = errors.New("invalid executor configuration")
	// ErrAgentLost means that the connection to the agent ended and the framework does not checkpoint, or that the
	// agent did not come back within the recovery timeout. Mesos considers the executor's tasks lost: kill them, then
	// exit.
	ErrAgentLost = errors.New("the Mesos agent is lost")
	// ErrUnknown means that the agent does not know this executor, or no longer does. Kill the executor's tasks, then
	// exit.
	ErrUnknown = errors.New("the Mesos agent does not know this executor")
	// ErrRefused means that the agent considers a call invalid. This indicates a bug in the executor.
	ErrRefused = errors.New("the Mesos agent refuses the executor's call")
	// ErrDone means that the client is not running, so nothing can be sent.
	ErrDone = errors.New("the executor client has ended")
	// ErrUsed means that Run was called twice. Create another Client.
	ErrUsed = errors.New("an executor client can run only once")
	// ErrStatusSize means that a status is larger than MaxStatusBytes.
	ErrStatusSize = errors.New("task status too large")
)

// ErrAgentRecovering is a Kind of mesosutil.CallError: the agent has just restarted and
// accepts only SUBSCRIBE. The call had no effect; try again.
var ErrAgentRecovering = errors.New("the Mesos agent has not finished recovery")

// Reasons why a subscription ends, or never begins.
var (
	errStreamEnded = errors.New("the agent closed the event stream")
	errNoResponse  = errors.New("no response within the call timeout")
)

// classifyResponse returns the Kind of the CallError for an unsuccessful response with the given HTTP status and body.
// The status alone does not identify every case, so it also matches the texts of the v1 executor API in Mesos 1.x
// (slave/http.cpp).
func classifyResponse(status int, text string) error {
	switch {
	case status == http.StatusUnauthorized:
		return mesosutil.ErrUnauthorized
	case status == http.StatusNotFound: // a starting agent listens before its routes are installed
		return ErrAgentRecovering
	case strings.Contains(text, "cannot be found"):
		return ErrUnknown
	case strings.Contains(text, "is not subscribed"):
		return mesosutil.ErrStaleStream
	case status == http.StatusForbidden && wire.IsAuthorizationDenial(text):
		return mesosutil.ErrUnauthorized
	case status == http.StatusServiceUnavailable:
		return ErrAgentRecovering
	case status >= 500:
		return mesosutil.ErrCallOutcomeUnknown
	}
	return ErrRefused
}
