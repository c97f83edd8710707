package propose

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// Request says who has sent a request, and carries the key that makes it safe to retry.
type Request struct {
	// Key is the client's idempotency key. Without one, the client never retries the
	// request.
	Key string
	// User is the client's name, if known.
	User string
	// Address is where the request comes from.
	Address string
	// Operator means that the client acts as an operator, and not as the owner of what it changes.
	Operator bool
	// Force makes a request to stop an application also end it, without waiting for Mesos. It makes the kill of a driver
	// give up on its silent agent.
	Force bool
	// Trace is set by a handler that needs to know more about the request's command. Optional.
	Trace *Trace
}

// MaxKeyLength limits the idempotency key that a user chooses.
const MaxKeyLength = 255

// CheckKey returns an error unless a user may choose this idempotency key. Its text continues a sentence about the key.
func CheckKey(key string) error {
	switch {
	case len(key) > MaxKeyLength:
		return fmt.Errorf("must have 1 to %d characters", MaxKeyLength)
	case strings.ContainsFunc(key, func(r rune) bool { return r < ' ' || r > '~' }):
		return errors.New("must be printable ASCII")
	}
	return nil
}

// KeyOfUser returns the Request.Key for the idempotency key that a user has chosen. Whoever reuses a key gets the original
// response, so users must not share keys. A user's name is printable, so the NUL separator is unambiguous.
func KeyOfUser(user, key string) string {
	if user == "" || key == "" {
		return key
	}
	return user + "\x00" + key
}

// Requested completes a reason such as "killed on request" with who asked for it, as in "killed on request of alice (an
// operator)".
func (r Request) Requested(what string) string {
	switch {
	case r.User != "":
		what += " of " + r.User
	case r.Address != "":
		what += " from " + r.Address
	}
	if r.Operator {
		what += " (an operator)"
	}
	return what
}

// Trace lets the handler of a request attach a response to the request's command, and read that command's result. It is
// for one command at a time.
type Trace struct {
	// Response, if the handler sets it, becomes the command's fsm.Stamp.Answer, which the state keeps for a retry.
	Response *fsmpb.Answer
	// Result is what Traced has returned. It is nil until then.
	Result *fsmpb.Result
}

// Traced is WithRetry for the command that t traces. t may be nil.
func Traced(ctx context.Context, t *Trace, log Log, n fsmpb.Number, s fsm.Stamp, body proto.Message) (*fsmpb.Result, error) {
	if t == nil {
		return WithRetry(ctx, log, n, s, body)
	}
	if t.Response != nil {
		s.Answer = t.Response
	}
	result, err := WithRetry(ctx, log, n, s, body)
	if err == nil {
		t.Result = result
	}
	return result, err
}
