package mesosutil

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
)

// This file has the types and errors that the clients of Mesos' HTTP APIs, in packages scheduler and agent, have in
// common.

// Codec is the encoding of calls and events on the wire.
type Codec string

// The codecs of Mesos. Protobuf is the default; JSON is readable in tcpdump.
const (
	CodecProtobuf Codec = "protobuf"
	CodecJSON     Codec = "json"
)

// Dialer connects to a host:port over a network other than TCP, such as that of a test in virtual time. Every
// raftstore.Transport is a Dialer.
type Dialer interface {
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// Kinds of CallError, to be checked with errors.Is.
var (
	// ErrUnauthorized means that the master refuses the credentials or the role. Correct the principal, the secret or
	// the master's ACLs.
	ErrUnauthorized = errors.New("mesos refuses the principal")
	// ErrNotSubscribed means that there is currently no subscription, so nothing was sent. Wait for the next
	// EventSubscribed.
	ErrNotSubscribed = errors.New("not subscribed to a mesos master")
	// ErrStaleOffer means that an offer in the call is no longer held: it was rescinded, already used, or made to an
	// earlier subscription. Nothing was sent.
	ErrStaleOffer = errors.New("the offer is no longer held")
	// ErrStaleStream means that, according to the master, the call's subscription has ended. The call had no effect.
	// EventDisconnected or the end of Run follows.
	ErrStaleStream = errors.New("the subscription of the call has ended")
	// ErrMasterGone means that no leading master accepted the call: the connection was refused, or the response was,
	// for example, 307 or 503. The call had no effect.
	ErrMasterGone = errors.New("no leading mesos master accepted the call")
	// ErrCallRejected means that the master considers the call invalid, so retrying will not help. The call had no
	// effect.
	ErrCallRejected = errors.New("mesos rejects the call")
	// ErrCallOutcomeUnknown means that the call was sent, but no response arrived. The call may have taken effect, or
	// may still do so: reconcile before repeating it.
	ErrCallOutcomeUnknown = errors.New("no response to the call: its outcome is unknown")
)

// Errors about settings and about data from Mesos.
var (
	// ErrMasterURL means that the text does not name a Mesos master.
	ErrMasterURL = errors.New("invalid mesos master")
	// ErrCredentials means that the principal or the secret is missing or malformed.
	ErrCredentials = errors.New("invalid mesos credentials")
	// ErrRecord means that the event stream is not valid RecordIO.
	ErrRecord = errors.New("malformed record in the event stream")
)

// CallError is the error of a failed call. Kind is one of ErrNotSubscribed, ErrStaleOffer, ErrStaleStream,
// ErrMasterGone, ErrCallRejected, ErrCallOutcomeUnknown and ErrUnauthorized. Package agent adds some kinds of its own.
type CallError struct {
	Call   string // for example "ACCEPT"
	Kind   error
	Status int    // HTTP status, 0 without a response
	Detail string // the master's explanation, or the offer concerned
	Err    error  // the transport's error, if any
}

var _ interface{ Unwrap() []error } = (*CallError)(nil)

// Error names the call and the kind of failure, followed by whichever details are known.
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
