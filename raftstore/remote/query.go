package remote

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
)

// Query is the name of a route that reads the state, with arguments of type A and a result of type R.
type Query[A, R any] string

// Read returns a result that reflects every command that was acknowledged before the call. It keeps trying as Kind.Do does.
func (q Query[A, R]) Read(ctx context.Context, c *Client, args A) (R, error) {
	result, _, err := q.ReadWithCursor(ctx, c, args)
	return result, err
}

// ReadWithCursor is like Read, and also returns the cursor from which a Watch sees all later changes.
// It does so with ErrRejected too, so that you can wait for a record that doesn't exist yet.
func (q Query[A, R]) ReadWithCursor(ctx context.Context, c *Client, args A) (R, Cursor, error) {
	var result, zero R
	cursor, err := c.read(ctx, string(q), &args, &result)
	if err != nil {
		return zero, cursor, err
	}
	return result, cursor, nil
}

// read implements Query.ReadWithCursor. args and result are pointers. A query changes nothing, so it needs no
// idempotency key, and may be retried after any failure.
func (c *Client) read(ctx context.Context, name string, args, result any) (Cursor, error) {
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	query := call{Client: c, route: httpwire.RouteQuery, name: name}
	if f := query.prepare(args, result); f != nil {
		return "", errorOf(f, nil)
	}
	var data []byte
	f, ctxErr := query.retry(ctx, func(a attempt) (f *httpwire.Failure) {
		_, data, f = a.fetch(ctx, request{method: http.MethodPost})
		return f
	})
	if f != nil {
		return query.readCursor, errorOf(f, ctxErr)
	}
	if !decodeSimple(data, result) {
		if err := json.Unmarshal(data, result); err != nil {
			return "", decodeError(name, err)
		}
	}
	return query.readCursor, nil
}
