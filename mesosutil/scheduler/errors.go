package scheduler

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/internal/wire"
)

// Errors that end Client.Run. Retrying with the same client does not help; see
// each error for what to do.
var (
	// ErrFrameworkRemoved means that Mesos no longer knows the framework, because it was torn down or was disconnected
	// for longer than its failover timeout. Its tasks are gone. The client never registers under a new id by itself,
	// because an operator needs to know. To register anew, leave FrameworkInfo.ID empty.
	ErrFrameworkRemoved = errors.New("mesos has removed the framework")
	// ErrFailedOver means that another scheduler has subscribed with this framework's id, which ended this
	// subscription. Stop; only a node that can prove that it is still the leader may create another client.
	ErrFailedOver = errors.New("another scheduler has taken over the framework")
	// ErrRefused means that the master considers the subscription invalid, for example because a role is not allowed.
	// Correct the FrameworkInfo.
	ErrRefused = errors.New("mesos refuses the subscription")
	// ErrGate means that Config.Gate did not allow the client to subscribe. The error from Run also wraps the gate's
	// own error.
	ErrGate = errors.New("not allowed to subscribe")
	// ErrUsed means that Run was called twice. Create another Client.
	ErrUsed = errors.New("a client can run only once")
)

// Errors about configuration.
var (
	// ErrConfig means that New does not accept its configuration.
	ErrConfig = errors.New("invalid client configuration")
)

// Reasons why a subscription ends and the client retries. EventDisconnected and
// Status contain them.
var (
	// ErrHeartbeatMissed means that Config.HeartbeatMisses heartbeats were missed in a row.
	ErrHeartbeatMissed = errors.New("the mesos master stopped sending heartbeats")
	// ErrMasterChanged means that the MasterDetector reports a new leading master.
	ErrMasterChanged = errors.New("another mesos master leads now")
	// ErrNoLeadingMaster means that none of the masters is the leader yet.
	ErrNoLeadingMaster = errors.New("no mesos master leads")
)

// classifyCallResponse returns the Kind of the CallError for an unsuccessful response to any call except SUBSCRIBE. The
// master reports a stale stream as a 400 or, if the framework is no longer connected, as a 403, so only the text tells
// it from other errors. The texts come from the v1 scheduler API in Mesos 1.x (master/http.cpp).
func classifyCallResponse(status int, text string) error {
	lower := strings.ToLower(text)
	switch status {
	case http.StatusBadRequest, http.StatusForbidden, http.StatusConflict:
		for _, phrase := range []string{"stream id", "stream-id", "not subscribed", "framework cannot be found"} {
			if strings.Contains(lower, phrase) {
				return mesosutil.ErrStaleStream
			}
		}
		switch {
		case status == http.StatusConflict:
			return mesosutil.ErrStaleStream
		case status == http.StatusForbidden && wire.IsAuthorizationDenial(text):
			return mesosutil.ErrUnauthorized
		}
		return mesosutil.ErrCallRejected
	case http.StatusUnauthorized:
		return mesosutil.ErrUnauthorized
	case http.StatusTemporaryRedirect, http.StatusTooManyRequests, http.StatusServiceUnavailable:
		return mesosutil.ErrMasterGone
	}
	if status >= 500 {
		return mesosutil.ErrCallOutcomeUnknown // a proxy may have lost the response
	}
	return mesosutil.ErrCallRejected
}

// classifySubscribeResponse returns the terminal error for an unsuccessful response to SUBSCRIBE, or nil if the client
// should retry.
func classifySubscribeResponse(status int, text string) error {
	switch status {
	case http.StatusUnauthorized:
		return mesosutil.ErrUnauthorized
	case http.StatusForbidden:
		if wire.IsAuthorizationDenial(text) {
			return mesosutil.ErrUnauthorized
		}
		return ErrRefused
	case http.StatusBadRequest, http.StatusNotAcceptable, http.StatusUnsupportedMediaType, http.StatusMethodNotAllowed:
		return ErrRefused
	}
	return nil
}

// classifyErrorEvent returns the terminal error for the message of an ERROR event, or nil if the client may go on.
// Before SUBSCRIBED, an ERROR usually means that the master refuses the subscription.
func classifyErrorEvent(message string, subscribed bool) error {
	var kind error
	switch {
	case strings.Contains(message, "Framework failed over"):
		kind = ErrFailedOver
	case strings.Contains(message, "Framework has been removed"),
		strings.Contains(message, "Framework has been completed"),
		strings.Contains(message, "Completed framework"):
		kind = ErrFrameworkRemoved
	case subscribed, strings.HasPrefix(message, "Authorization failure"):
		// "Authorization failure" means that the authorizer itself failed; it may recover by the next attempt.
		return nil
	case strings.HasPrefix(message, "Not authorized"):
		kind = mesosutil.ErrUnauthorized
	case strings.Contains(message, "Changing framework's principal"):
		return fmt.Errorf(`%w: %s Undo that change, and follow "Turn on Mesos' authentication" in docs/runbooks.md`, ErrRefused, message)
	default:
		kind = ErrRefused
	}
	return fmt.Errorf("%w: %s", kind, message)
}

// isTerminal reports whether err ends Run.
func isTerminal(err error) bool {
	terminal := []error{ErrFrameworkRemoved, ErrFailedOver, mesosutil.ErrUnauthorized, ErrRefused, ErrGate}
	return slices.ContainsFunc(terminal, func(target error) bool { return errors.Is(err, target) })
}

// errorFromResponse reads the body of an unsuccessful response to SUBSCRIBE or to a read of the master's state, and
// returns the error to report. The error is terminal if classifySubscribeResponse says so.
func errorFromResponse(resp *http.Response) error {
	text := wire.ErrorText(resp.Body)
	if kind := classifySubscribeResponse(resp.StatusCode, text); kind != nil {
		return fmt.Errorf("%w (HTTP %d): %s", kind, resp.StatusCode, text)
	}
	if resp.StatusCode == http.StatusServiceUnavailable {
		return fmt.Errorf("%w: %s", ErrNoLeadingMaster, text)
	}
	return fmt.Errorf("HTTP %d: %s", resp.StatusCode, text)
}
