package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/checksummed"
)

// snapshotLimit is the time limit for transferring a snapshot.
const snapshotLimit = time.Hour

// SaveSnapshot writes an archive of the complete state to w. After an error,
// the written data is incomplete.
func (c *Client) SaveSnapshot(ctx context.Context, w io.Writer) error {
	return c.transferSnapshot(ctx, http.MethodGet, "/v1/cluster/snapshot", nil, w)
}

// SaveSnapshotWithFiles is like SaveSnapshot, and includes the uploaded files.
func (c *Client) SaveSnapshotWithFiles(ctx context.Context, w io.Writer) error {
	return c.transferSnapshot(ctx, http.MethodGet, "/v1/cluster/snapshot?files=true", nil, w)
}

// RestoreSnapshot replaces the complete state with an archive. Drivers that are
// not in the archive are forgotten, but their tasks continue in Mesos.
func (c *Client) RestoreSnapshot(ctx context.Context, r io.Reader) error {
	return c.transferSnapshot(ctx, http.MethodPost, "/v1/cluster/restore", r, io.Discard)
}

// transferSnapshot calls the leader, because only it can restore. During an election, it keeps looking for
// the leader for Config.RetryFor.
func (c *Client) transferSnapshot(ctx context.Context, method, path string, in io.Reader, out io.Writer) error {
	body, attempted := in, false
	if file, ok := in.(io.Closer); ok {
		body = struct{ io.Reader }{in} // net/http would close it after the first attempt
		defer func() {
			if attempted {
				_ = file.Close() // it was only read
			}
		}()
	}
	for s := c.search(); ; {
		cluster, err := c.Cluster(ctx)
		if err != nil {
			return err
		}
		leader := slices.IndexFunc(cluster.Nodes, func(n api.ClusterNode) bool { return n.ID == cluster.Leader && n.REST != "" })
		switch {
		case leader < 0:
			err = errors.New(cmp.Or(cluster.Problem, "no leader is known"))
		case c.proxied():
			c.prefer(ctx, cluster.Leader)
			return c.transferByProxy(ctx, method, path, in, out)
		default:
			attempted = true
			err = c.transfer(ctx, cluster.Nodes[leader].REST, method, path, body, out)
			if !retryableTransfer(method, err) || c.misdirected(err) {
				return err
			}
		}
		if !s.pause(ctx) {
			return unavailable(ctx, err)
		}
	}
}

// retryableTransfer reports whether a transfer failed without any effect, and another node might succeed.
// An archive to restore is then still unread.
func retryableTransfer(method string, err error) bool {
	if refused, ok := errors.AsType[*APIError](err); ok {
		// An older node that is busy may restore an archive and still respond that it has not.
		return refused.Status == http.StatusServiceUnavailable && method == http.MethodGet
	}
	return errors.Is(err, ErrUnavailable) && !errors.Is(err, ErrOutcomeUnknown)
}

// prefer starts the next request at the server that leads to this node, if there is one.
func (c *Client) prefer(ctx context.Context, node string) {
	for i, server := range c.servers {
		if c.attempt(ctx, &request{method: http.MethodGet, path: "/v1/cluster"}, server).node == node {
			c.preferred.Store(int64(i))
			return
		}
	}
}

// transferByProxy repeats a transfer that a follower has refused, because the proxy chooses the node.
func (c *Client) transferByProxy(ctx context.Context, method, path string, in io.Reader, out io.Writer) error {
	body, repeatable := replay(in)
	for s := c.search(); ; {
		err := c.transfer(ctx, s.server(), method, path, body(), out)
		var refused *APIError
		answered := errors.As(err, &refused)
		switch {
		case answered && refused.lostByProxy() && in != nil:
			return withOutcome(err, true)
		case answered && refused.lostByProxy(), answered && refused.Status == http.StatusServiceUnavailable && refused.Outcome == api.OutcomeNotExecuted:
		case retryableTransfer(method, err):
		default:
			return err
		}
		if !repeatable {
			return fmt.Errorf("%w; only the leader can restore: try again, or use a URL that leads to it", err)
		}
		if err := s.next(ctx, err); err != nil {
			return fmt.Errorf("the proxy must reach the leader: %w", err)
		}
	}
}

// replay returns a function that provides the rest of r, and whether it can be called more than once.
func replay(r io.Reader) (body func() io.Reader, repeatable bool) {
	if file, ok := r.(interface {
		io.ReaderAt
		io.Seeker
	}); ok {
		if at, err := file.Seek(0, io.SeekCurrent); err == nil {
			return func() io.Reader { return io.NewSectionReader(file, at, math.MaxInt64-at) }, true
		}
	}
	return func() io.Reader { return r }, r == nil
}

// transfer sends or receives an archive, in one request to one server.
func (c *Client) transfer(ctx context.Context, server, method, path string, in io.Reader, out io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, snapshotLimit)
	defer cancel()
	ctx, progress := watch(ctx)
	req, err := http.NewRequestWithContext(ctx, method, server+path, in)
	if err != nil {
		return fmt.Errorf("client: %w", err)
	}
	if c.cfg.Token != "" {
		req.Header.Set("Authorization", "Bearer "+c.cfg.Token)
	}
	req.Header.Set("Content-Type", "application/octet-stream")
	req.Header.Set("Accept", checksummed.MediaType+", */*")
	reply, err := c.http.Do(req)
	if err != nil {
		return withOutcome(fmt.Errorf("%w: %w", ErrUnavailable, err), progress.sent.Load() && in != nil)
	}
	defer reply.Body.Close()
	if reply.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(io.LimitReader(reply.Body, 64<<10))
		return apiError(server, reply, body)
	}
	if reply.Header.Get("Content-Type") == checksummed.MediaType {
		err = checksummed.Copy(out, reply.Body)
	} else {
		_, err = io.Copy(out, reply.Body)
	}
	if err != nil {
		return fmt.Errorf("%s: the archive is incomplete: %w", server, err)
	}
	return nil
}
