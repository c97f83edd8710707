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
	// ErrConfig: the configuration, or the environment from which it was read,
	// is not what a Mesos agent gives an executor.
	ErrConfig = errors.New("invalid executor configuration")
	// ErrAgentLost: the connection to the agent ended and the framework does not
	// checkpoint, or the agent did not come back within the recovery timeout.
	// Mesos considers the executor's tasks lost: kill them, then exit.
	ErrAgentLost = errors.New("the Mesos agent is lost")
	// ErrUnknown: the agent does not know this executor, or no longer does. Kill
	// its tasks, then exit.
	ErrUnknown = errors.New("the Mesos agent does not know this executor")
	// ErrRefused: the agent considers a call invalid. This indicates a bug in the executor.
	ErrRefused = errors.New("the Mesos agent refuses the executor's call")
	// ErrDone: the client is not running, so nothing can be sent.
	ErrDone = errors.New("the executor client has ended")
	// ErrUsed: Run was called twice. Create another Client.
	ErrUsed = errors.New("an executor client can run only once")
	// ErrStatusSize: a status is larger than MaxStatusBytes.
	ErrStatusSize = errors.New("task status too large")
)

// ErrAgentRecovering is a Kind of mesosutil.CallError: the agent has just restarted and
// accepts only SUBSCRIBE. The call had no effect; try again.
var ErrAgentRecovering = errors.New("the Mesos agent has not finished recovery")

var (
	errAgentStream = errors.New("the agent closed the event stream")
	errNoAnswer    = errors.New("no response within the call timeout")
)

// refusal maps the agent's response to an error. The texts come from the v1
// executor API in Mesos 1.x (slave/http.cpp).
func refusal(status int, text string) error {
	switch {
	case status == http.StatusUnauthorized:
		return mesosutil.ErrUnauthorized
	case status == http.StatusNotFound: // a starting agent listens before its routes are installed
		return ErrAgentRecovering
	case strings.Contains(text, "cannot be found"):
		return ErrUnknown
	case strings.Contains(text, "is not subscribed"):
		return mesosutil.ErrStaleStream
	case status == http.StatusForbidden && wire.BarsPrincipal(text):
		return mesosutil.ErrUnauthorized
	case status == http.StatusServiceUnavailable:
		return ErrAgentRecovering
	case status >= 500:
		return mesosutil.ErrCallOutcomeUnknown
	}
	return ErrRefused
}
