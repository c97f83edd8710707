package client

import (
	"context"
	"iter"
	"net/http"
	"net/url"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
)

// Lookup is like Get, but returns a driver's outcome if its record has been deleted; see api.Driver.Forgotten.
func (c *Client) Lookup(ctx context.Context, id string) (*api.Driver, error) {
	d, _, err := c.lookup(ctx, id)
	return d, err
}

func (c *Client) lookup(ctx context.Context, id string) (d *api.Driver, server string, err error) {
	a, err := c.do(ctx, &request{method: http.MethodGet, path: "/v1/drivers/" + url.PathEscape(id) + "?outcome=true"})
	if err != nil {
		return nil, "", err
	}
	d = new(api.Driver)
	if err := a.decode(d); err != nil {
		return nil, "", err
	}
	return d, a.server, nil
}

// Poll yields the results of Lookup, errors included, until ctx ends or the caller stops. It asks five times a second at first,
// and later once a second. Like a stream, it learns the cluster's other members, and continues with them if its servers fail.
func (c *Client) Poll(ctx context.Context, id string) iter.Seq2[*api.Driver, error] {
	return func(yield func(*api.Driver, error) bool) {
		began := time.Now()
		var discovered time.Time
		for {
			d, server, err := c.lookup(ctx, id)
			if err == nil && d.FinishedAt == nil && time.Since(discovered) > time.Minute {
				c.discoverMembers(ctx, server)
				discovered = time.Now()
			}
			if ctx.Err() != nil || !yield(d, err) {
				return
			}
			retry.Sleep(ctx, min(200*time.Millisecond+time.Since(began)/100, time.Second))
		}
	}
}
