package client

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"math"
	"net/http"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/httpclient"
)

// This file saves and restores snapshots. They are streamed, and go to the leader's own address. Behind a proxy, a request
// is repeated until the proxy picks a node that accepts it.

// snapshotTimeout limits one attempt to transfer a snapshot.
const snapshotTimeout = time.Hour

// SaveSnapshot writes an archive of the complete state to w, with the uploaded files that schedules and unfinished jobs need.
// After an error, the written data is incomplete.
func (c *Client) SaveSnapshot(ctx context.Context, w io.Writer) error {
	return c.transfer(ctx, &request{method: http.MethodGet, path: "/v1/cluster/snapshot", out: w}, nil)
}

// SaveSnapshotWithFiles is like SaveSnapshot, and includes all uploaded files.
func (c *Client) SaveSnapshotWithFiles(ctx context.Context, w io.Writer) error {
	return c.transfer(ctx, &request{method: http.MethodGet, path: "/v1/cluster/snapshot?files=true", out: w}, nil)
}

// RestoreSnapshot replaces the complete state with an archive. Drivers that are not in the archive are forgotten, and their
// tasks keep running while the cluster is paused; see ResumePlan. If a node declines, the request is repeated only if r can be
// read again, as a file can.
func (c *Client) RestoreSnapshot(ctx context.Context, r io.Reader) error {
	return c.transfer(ctx, &request{method: http.MethodPost, path: "/v1/cluster/restore", size: -1}, r)
}

// RestoreAllowingUnpaused is RestoreSnapshot for a cluster in which a member runs release 0.9.0 or has a hold. Such a cluster may
// start jobs again without waiting for its operator.
func (c *Client) RestoreAllowingUnpaused(ctx context.Context, r io.Reader) error {
	header := http.Header{api.AllowUnpausedHeader: {"true"}}
	return c.transfer(ctx, &request{method: http.MethodPost, path: "/v1/cluster/restore", size: -1, header: header}, r)
}

// transfer sends r to the leader, with the archive in, which is nil for a download.
func (c *Client) transfer(ctx context.Context, r *request, in io.Reader) error {
	header := http.Header{"Accept": {httpclient.ChecksummedType}}
	maps.Copy(header, r.header)
	r.extraTimeout, r.header = snapshotTimeout, header
	body, repeatable := rewindable(in)
	if c.behindProxy() {
		c.preferLeader(ctx)
	}
	_, err := c.untilAccepted(ctx, func(server string) *attempt {
		if !c.behindProxy() {
			leader, a := c.findLeader(ctx, server)
			if a.err != nil {
				return a
			}
			server = leader.REST
		}
		r.stream = body()
		a := c.attempt(ctx, r, server)
		if a.err != nil && a.status != 0 && !repeatable { // the node may have read some of the archive
			a.retry = false
		}
		return a
	})
	return err
}

// findLeader asks a server which member leads. The returned attempt has an error if the server does not know.
func (c *Client) findLeader(ctx context.Context, server string) (api.ClusterNode, *attempt) {
	var cluster api.Cluster
	a := c.attempt(ctx, &request{method: http.MethodGet, path: "/v1/cluster"}, server)
	if a.err = cmp.Or(a.err, a.decode(&cluster)); a.err != nil {
		return api.ClusterNode{}, a
	}
	for _, n := range cluster.Nodes {
		if n.ID == cluster.Leader && n.REST != "" {
			return n, a
		}
	}
	a.err, a.retry = errors.New(cmp.Or(cluster.Problem, "no leader is known")), true
	return api.ClusterNode{}, a
}

// preferLeader makes the next call start at the configured server that leads to the leader, if there is one.
func (c *Client) preferLeader(ctx context.Context) {
	for i, server := range c.servers {
		if leader, a := c.findLeader(ctx, server); a.err == nil && a.node == leader.ID {
			c.preferred.Store(int64(i))
			return
		}
	}
}

// rewindable returns a function that provides the rest of r, and whether that function can be called more than once. It
// can if r is nil, or supports Seek and ReadAt, as a regular file does.
func rewindable(r io.Reader) (body func() io.Reader, repeatable bool) {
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
