package remote

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/stamps"
)

// Kind is the name of a route that executes a command with arguments of type A and a result of type R.
type Kind[A, R any] string

// Timed works like raftstore.Timed, for arguments that clients import. It has the field Now time.Time, which the leader sets.
type Timed = stamps.Timed

// Dated works like raftstore.Dated, for arguments that clients import. It has the field WallTime time.Time, which the leader sets.
type Dated = stamps.Dated

// Authenticated tells apply, a query or a watch who has called. Embed it in the struct of the arguments. Package httpapi fills it in
// with the name from its Options.Caller, and refuses a request that has no such name, or names another caller.
// The program's own calls of Do, and its timers, pass whatever they have set.
type Authenticated struct {
	Caller string `json:"authenticatedCaller,omitzero"`
}

// Do executes a command at most once, and returns its result. It keeps trying until ctx ends, or for 30 seconds if that has
// no deadline. An error is one of ErrRejected, ErrNotExecuted and ErrOutcomeUnknown.
func (k Kind[A, R]) Do(ctx context.Context, c *Client, args A) (R, error) {
	return k.DoWithKey(ctx, c, httpwire.GenerateKey(), args)
}

// DoWithKey is like Do, but you may repeat the call, even from another process. A repetition returns the first result or error.
// ErrNotExecuted speaks only of this call, not of earlier ones. With an Error.Key, the outcome stays unknown instead.
//
// If the cluster has forgotten a key that NewKey or Do has made, a repetition returns ErrKeyForgotten. A key of your own is
// remembered for the nodes' KeyRetention. After that, the command is executed a second time.
func (k Kind[A, R]) DoWithKey(ctx context.Context, c *Client, key string, args A) (R, error) {
	var result, zero R
	if err := c.do(ctx, string(k), key, &args, &result); err != nil {
		return zero, err
	}
	return result, nil
}

// NewKey returns a key that records when it was made, so that it never executes two commands. Store it before you call DoWithKey.
// It expires like a key that is used now.
func (k Kind[A, R]) NewKey(ctx context.Context, c *Client) (string, error) {
	return c.newKey(ctx, string(k))
}

// keyMark is a key mark that a node has sent: a point in the history of the cluster's idempotency keys. Each attempt of
// a command carries the same mark, which is older than its first attempt. From it, a node can tell whether an unknown
// key is new or may have been forgotten. Only the nodes interpret its text.
type keyMark struct {
	text       string
	receivedAt time.Time
}

// keyMarkLifetime is how long a received mark is used for new commands. That saves a request for each command, but the
// older a mark is, the sooner retries with it count as forgotten.
const keyMarkLifetime = 5 * time.Second

// fetchKeyMark asks the node for a current key mark.
func (a attempt) fetchKeyMark(ctx context.Context) (string, *httpwire.Failure) {
	header, _, f := a.fetch(ctx, request{method: http.MethodGet, query: httpwire.NewKeyParameter})
	return header.Get(httpwire.KeyMarkHeader), f
}

// command is a call of a Kind.
type command struct {
	call
	key       string // the idempotency key, without its mark
	mark      string // the key mark; empty until one is known
	markGiven bool   // the caller's key had the mark, so an earlier call may have used it
}

// newKey implements Kind.NewKey: it returns a random key with a current mark.
func (c *Client) newKey(ctx context.Context, name string) (string, error) {
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	cmd := command{call: call{Client: c, route: httpwire.RouteKind, name: name}, key: httpwire.GenerateKey()}
	if f := cmd.prepare(&struct{}{}, &struct{}{}); f != nil {
		return "", cmd.finalError(f, nil)
	}
	f, ctxErr := cmd.retry(ctx, func(a attempt) (f *httpwire.Failure) {
		cmd.mark, f = a.fetchKeyMark(ctx)
		return f
	})
	if f != nil {
		return "", cmd.finalError(f, ctxErr)
	}
	return cmd.markedKey(), nil
}

// do implements Kind.DoWithKey. args and result are pointers.
func (c *Client) do(ctx context.Context, name, key string, args, result any) (err error) {
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	cmd := command{call: call{Client: c, route: httpwire.RouteKind, name: name}}
	if cmd.key, cmd.mark, err = httpwire.SplitKey(key); err != nil {
		return cmd.finalError(httpwire.InvalidKey.FromError(err), nil)
	}
	cmd.markGiven = cmd.mark != ""
	cmd.uncertain = cmd.markGiven && strings.HasSuffix(key, httpwire.RetrySuffix) // the key is an Error.Key
	if f := cmd.prepare(args, result); f != nil {
		return cmd.finalError(f, nil)
	}
	if mark := c.keyMark.Load(); !cmd.markGiven && mark != nil && time.Since(mark.receivedAt) < keyMarkLifetime {
		cmd.mark = mark.text
	}
	if f, ctxErr := cmd.retry(ctx, func(a attempt) *httpwire.Failure { return cmd.try(ctx, a, result) }); f != nil {
		return cmd.finalError(f, ctxErr)
	}
	return nil
}

// markedKey returns the key with its mark, as it is sent.
func (c *command) markedKey() string { return c.key + httpwire.KeyMarkSeparator + c.mark }

// try makes one attempt to execute the command, and decodes its result into result. It first fetches a key mark if it
// has none.
func (c *command) try(ctx context.Context, a attempt, result any) (f *httpwire.Failure) {
	if c.mark == "" {
		if c.mark, f = a.fetchKeyMark(ctx); f != nil {
			return f
		}
	}
	_, data, f := a.fetch(ctx, request{method: http.MethodPost, key: c.markedKey()})
	if f == nil {
		if err := json.Unmarshal(data, result); err != nil {
			return httpwire.ResultLost.Errorf("remote: the command was executed, but its result doesn't fit the client's type: %v", err)
		}
		return nil
	}
	// isFirst means that no earlier attempt, of this call or of another, can have executed the command with this mark.
	isFirst := !c.markGiven && !c.uncertain
	if isFirst && f.Code == httpwire.KeyForgotten.Code { // the key was new, so only its mark was too old
		f = httpwire.Unavailable.Errorf("the cluster forgets idempotency keys faster than a request arrives; raise its Config.MaxKeys")
	}
	if f.Outcome != httpwire.NotExecuted {
		c.uncertain = true
	} else if isFirst {
		c.mark = "" // nothing was executed, so the next attempt may take a newer mark
	}
	return f
}

// finalError returns the error of the whole call, given its last failure. If any attempt may have executed the command,
// the outcome is unknown even though the last one did not. Such an error has the key with which to ask again.
func (c *command) finalError(f *httpwire.Failure, ctxErr error) *Error {
	e := errorOf(f, ctxErr)
	switch {
	case f.Code == httpwire.Rejected.Code:
		return e
	case f.Code == httpwire.ResultLost.Code, f.Code == httpwire.KeyForgotten.Code:
		e.wrapped = append(e.wrapped, ErrOutcomeUnknown)
	case c.uncertain:
		e = errorOf(httpwire.OutcomeUnknown.Errorf("remote: the command may or may not have been executed: %s", f.Text), ctxErr)
	default:
		e.Text = ErrNotExecuted.Error() + ": " + e.Text
		e.wrapped = append(e.wrapped, ErrNotExecuted)
		return e
	}
	e.Key = c.markedKey() + httpwire.RetrySuffix
	return e
}
