package remote

import (
	"context"
	"crypto/rand"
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

// Do executes a command at most once, and returns its result. It keeps trying until ctx ends, or for 30 seconds if that has
// no deadline. An error is one of ErrRejected, ErrNotExecuted and ErrOutcomeUnknown.
func (k Kind[A, R]) Do(ctx context.Context, c *Client, args A) (R, error) {
	return k.DoWithKey(ctx, c, rand.Text(), args)
}

// DoWithKey is like Do, but you may repeat the call, even from another process. A repetition returns the first result or error.
// ErrNotExecuted speaks only of this call, not of earlier ones. With an Error.Key, the outcome stays unknown instead.
//
// The cluster forgets keys in time. A repetition then returns ErrKeyForgotten if the key was made by NewKey or Do.
// A key of your own may look new again, and the command is executed a second time.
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

// receivedMark is a point in the history of the cluster's keys, which only the nodes interpret.
type receivedMark struct {
	text string
	at   time.Time
}

// markLifetime is how long a mark is used for new commands. The older it is, the sooner their retries count as forgotten.
const markLifetime = 5 * time.Second

func (a attempt) fetchMark(ctx context.Context) (string, *httpwire.Failure) {
	header, _, f := a.fetch(ctx, request{method: http.MethodGet, query: httpwire.NewKeyParameter})
	return header.Get(httpwire.KeyMarkHeader), f
}

// command is a call of a Kind.
type command struct {
	call
	key   string
	since string // the key's mark
	given bool   // the caller has passed the mark, and may have used it before
}

func (c *Client) newKey(ctx context.Context, name string) (string, error) {
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	cmd := command{call: call{Client: c, route: httpwire.RouteKind, name: name}, key: rand.Text()}
	f := cmd.prepare(&struct{}{})
	if f == nil {
		f = cmd.retry(ctx, func(a attempt) (f *httpwire.Failure) {
			cmd.since, f = a.fetchMark(ctx)
			return f
		})
	}
	if f != nil {
		return "", cmd.explain(f)
	}
	return cmd.markedKey(), nil
}

func (c *Client) do(ctx context.Context, name, key string, args, result any) (err error) {
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	cmd := command{call: call{Client: c, route: httpwire.RouteKind, name: name}}
	if cmd.key, cmd.since, err = httpwire.SplitKey(key); err != nil {
		return cmd.explain(httpwire.InvalidKey.FromError(err))
	}
	cmd.given = cmd.since != ""
	cmd.uncertain = cmd.given && strings.HasSuffix(key, httpwire.RetrySuffix)
	if f := cmd.prepare(args); f != nil {
		return cmd.explain(f)
	}
	if mark := c.mark.Load(); !cmd.given && mark != nil && time.Since(mark.at) < markLifetime {
		cmd.since = mark.text
	}
	if f := cmd.retry(ctx, func(a attempt) *httpwire.Failure { return cmd.try(ctx, a, result) }); f != nil {
		return cmd.explain(f)
	}
	return nil
}

func (c *command) markedKey() string { return c.key + httpwire.KeyMarkSeparator + c.since }

func (c *command) try(ctx context.Context, a attempt, result any) (f *httpwire.Failure) {
	if c.since == "" {
		if c.since, f = a.fetchMark(ctx); f != nil {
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
	isFirst := !c.given && !c.uncertain
	if isFirst && f.Code == httpwire.KeyForgotten.Code { // there was nothing to forget
		f = httpwire.Unavailable.Errorf("the cluster forgets idempotency keys faster than a request arrives; raise its Config.MaxKeys")
	}
	if f.Outcome != httpwire.NotExecuted {
		c.uncertain = true
	} else if isFirst {
		c.since = ""
	}
	return f
}

// explain returns the error for the last failure, in the light of all attempts.
func (c *command) explain(f *httpwire.Failure) *Error {
	e := errorOf(f, c.ended)
	switch {
	case f.Code == httpwire.Rejected.Code:
		return e
	case f.Code == httpwire.ResultLost.Code, f.Code == httpwire.KeyForgotten.Code:
		e.wrapped = append(e.wrapped, ErrOutcomeUnknown)
	case c.uncertain:
		e = errorOf(httpwire.OutcomeUnknown.Errorf("remote: the command may or may not have been executed: %s", f.Text), c.ended)
	default:
		e.Text = ErrNotExecuted.Error() + ": " + e.Text
		e.wrapped = append(e.wrapped, ErrNotExecuted)
		return e
	}
	e.Key = c.markedKey() + httpwire.RetrySuffix
	return e
}
