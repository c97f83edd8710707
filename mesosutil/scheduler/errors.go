package scheduler

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/internal/wire"
)

// Errors that end Client.Run. Retrying with the same client does not help; see
// each error for what to do.
var (
	// ErrFrameworkRemoved: Mesos no longer knows the framework, because it was
	// torn down or was disconnected for longer than its failover timeout. Its
	// tasks are gone. The client never registers under a new id by itself,
	// because an operator needs to know. To register anew, leave FrameworkInfo.ID empty.
	ErrFrameworkRemoved = errors.New("mesos has removed the framework")
	// ErrFailedOver: another scheduler has subscribed with this framework's id,
	// which ended this subscription. Stop; only a node that can prove that it
	// is still the leader may create another client.
	ErrFailedOver = errors.New("another scheduler has taken over the framework")
	// ErrRefused: the master considers the subscription invalid, for example
	// because a role is not allowed. Correct the FrameworkInfo.
	ErrRefused = errors.New("mesos refuses the subscription")
	// ErrGate: Config.Gate did not allow the client to subscribe; wraps the
	// gate's own error.
	ErrGate = errors.New("not allowed to subscribe")
	// ErrUsed: Run was called twice. Create another Client.
	ErrUsed = errors.New("a client can run only once")
)

// Errors about configuration.
var (
	// ErrConfig: New does not accept its configuration.
	ErrConfig = errors.New("invalid client configuration")
)

// Reasons why a subscription ends and the client retries. EventDisconnected and
// Status contain them.
var (
	// ErrHeartbeatMissed: HeartbeatMisses heartbeats were missed in a row.
	ErrHeartbeatMissed = errors.New("the mesos master stopped sending heartbeats")
	// ErrMasterChanged: the MasterDetector reports a new leading master.
	ErrMasterChanged = errors.New("another mesos master leads now")
	// ErrNoLeadingMaster: none of the masters is the leader yet.
	ErrNoLeadingMaster = errors.New("no mesos master leads")
)

// callKind classifies the master's response to any call except SUBSCRIBE. The
// texts come from the v1 scheduler API in Mesos 1.x (master/http.cpp): every
// error about the stream is a 400 or, if the framework is no longer
// connected, a 403.
func callKind(status int, text string) error {
	lower := strings.ToLower(text)
	switch status {
	case http.StatusBadRequest, http.StatusForbidden, http.StatusConflict:
		for _, sign := range []string{"stream id", "stream-id", "not subscribed", "framework cannot be found"} {
			if strings.Contains(lower, sign) {
				return mesosutil.ErrStaleStream
			}
		}
		switch {
		case status == http.StatusConflict:
			return mesosutil.ErrStaleStream
		case status == http.StatusForbidden && wire.BarsPrincipal(text):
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

// subscribeRefusal returns the terminal error for a response to SUBSCRIBE, or nil if the client should retry.
func subscribeRefusal(status int, text string) error {
	switch status {
	case http.StatusUnauthorized:
		return mesosutil.ErrUnauthorized
	case http.StatusForbidden:
		if wire.BarsPrincipal(text) {
			return mesosutil.ErrUnauthorized
		}
		return ErrRefused
	case http.StatusBadRequest, http.StatusNotAcceptable, http.StatusUnsupportedMediaType, http.StatusMethodNotAllowed:
		return ErrRefused
	}
	return nil
}

// streamError returns the terminal error for the text of an ERROR event, or
// nil. Before SUBSCRIBED, an ERROR means that the master refuses the
// subscription.
func streamError(message string, subscribed bool) error {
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

// terminal reports whether err ends Run.
func terminal(err error) bool {
	for _, end := range []error{ErrFrameworkRemoved, ErrFailedOver, mesosutil.ErrUnauthorized, ErrRefused, ErrGate} {
		if errors.Is(err, end) {
			return true
		}
	}
	return false
}

func refusal(resp *http.Response) error {
	text := wire.ErrorText(resp.Body)
	if kind := subscribeRefusal(resp.StatusCode, text); kind != nil {
		return fmt.Errorf("%w (HTTP %d): %s", kind, resp.StatusCode, text)
	}
	if resp.StatusCode == http.StatusServiceUnavailable {
		return fmt.Errorf("%w: %s", ErrNoLeadingMaster, text)
	}
	return fmt.Errorf("HTTP %d: %s", resp.StatusCode, text)
}
