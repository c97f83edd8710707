package mesosutil

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
)

// Codec is the encoding of messages on the wire.
type Codec string

// The codecs of Mesos. Protobuf is the default; JSON is readable in tcpdump.
const (
	CodecProtobuf Codec = "protobuf"
	CodecJSON     Codec = "json"
)

// Dialer connects to a host:port over another network than TCP, such as that of a test in virtual time.
// Every raftstore.Transport is one.
type Dialer interface {
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// Kinds of CallError, to be checked with errors.Is.
var (
	// ErrUnauthorized: the master refuses the credentials or the role. Correct
	// the principal, the secret or the master's ACLs.
	ErrUnauthorized = errors.New("mesos refuses the principal")
	// ErrNotSubscribed: there is currently no subscription, and nothing was
	// sent. Wait for the next EventSubscribed.
	ErrNotSubscribed = errors.New("not subscribed to a mesos master")
	// ErrStaleOffer: an offer in the call is no longer held: it was rescinded,
	// already used, or made to an earlier subscription. Nothing was sent.
	ErrStaleOffer = errors.New("the offer is no longer held")
	// ErrStaleStream: the master says that the call's subscription has ended.
	// The call had no effect. EventDisconnected or the end of Run follows.
	ErrStaleStream = errors.New("the subscription of the call has ended")
	// ErrMasterGone: no leading master accepted the call: the connection was
	// refused, or the response was, for example, 307 or 503. The call had no
	// effect.
	ErrMasterGone = errors.New("no leading mesos master accepted the call")
	// ErrCallRejected: the master considers the call invalid, so retrying will
	// not help. The call had no effect.
	ErrCallRejected = errors.New("mesos rejects the call")
	// ErrCallOutcomeUnknown: the call was sent, but no response arrived. It may
	// have taken effect, or may still do so: reconcile before repeating it.
	ErrCallOutcomeUnknown = errors.New("no response to the call: its outcome is unknown")
)

// Errors about settings and about data from Mesos.
var (
	// ErrMasterURL: the text does not name a Mesos master.
	ErrMasterURL = errors.New("invalid mesos master")
	// ErrCredentials: the principal or the secret is missing or malformed.
	ErrCredentials = errors.New("invalid mesos credentials")
	// ErrRecord: the event stream is not valid RecordIO.
	ErrRecord = errors.New("malformed record in the event stream")
)

// CallError is returned by every call. Kind is one of ErrNotSubscribed,
// ErrStaleOffer, ErrStaleStream, ErrMasterGone, ErrCallRejected,
// ErrCallOutcomeUnknown and ErrUnauthorized.
type CallError struct {
	Call   string // for example "ACCEPT"
	Kind   error
	Status int    // HTTP status, 0 without a response
	Detail string // the master's explanation, or the offer concerned
	Err    error  // the transport's error, if any
}

var _ interface{ Unwrap() []error } = (*CallError)(nil)

func (e *CallError) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "mesos call %s: %v", e.Call, e.Kind)
	if e.Status != 0 {
		fmt.Fprintf(&b, " (HTTP %d)", e.Status)
	}
	if e.Detail != "" {
		b.WriteString(": " + e.Detail)
	}
	if e.Err != nil {
		b.WriteString(": " + e.Err.Error())
	}
	return b.String()
}

// Unwrap lets errors.Is match the kind and the transport's error.
func (e *CallError) Unwrap() []error {
	if e.Err == nil {
		return []error{e.Kind}
	}
	return []error{e.Kind, e.Err}
}

// NoEffect reports whether the master definitely did not act on the call.
func (e *CallError) NoEffect() bool { return !errors.Is(e.Kind, ErrCallOutcomeUnknown) }
