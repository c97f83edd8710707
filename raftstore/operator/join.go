package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// joinPatience is how long a node with both -peers and -join repeats a request that the members refuse. Such a node is a replica
// that a platform has just created, so its host name may not resolve yet.
const joinPatience = 2 * time.Minute

// joinWarningInterval is the time before and between the warnings of a node that cannot join yet.
const joinWarningInterval = 5 * time.Second

// Join asks the members in -join to add the node to their cluster, and returns when it has a vote. It keeps trying while
// they are unavailable, and fails if one of them refuses; with -peers too, it fails only after two minutes. It does nothing if
// the node already has a cluster's data, so -join can stay among its flags, and a node that was removed doesn't come back by itself.
func (f *Flags) Join(ctx context.Context, node *raftstore.Store) error {
	switch {
	case f.config == nil:
		return errNoConfig
	case node.Status().Cluster != "", f.join == "" && f.hasPeers:
		return nil
	case f.join == "":
		f.logger().Warn("operator: this node has no data and neither -peers nor -join, so it waits for a member to add it")
		return nil
	}
	c, err := f.newJoinClient(*f.config)
	if err != nil {
		return err
	}
	defer c.close()
	self := nodeadmin.Request{ID: f.config.NodeID, Address: f.config.AdvertiseAddr, KeepVote: true}
	var refusedAt time.Time
	warnedAt := time.Now()
	for node.Status().Cluster == "" {
		attemptCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		_, err := nodeadmin.Client{Protocol: c, Servers: c.servers}.Do(attemptCtx, nodeadmin.Join, self)
		cancel()
		if err == nil {
			f.logger().Info("operator: joined the cluster")
			return nil
		}
		// Joining again is harmless while the node is empty, so an unknown outcome is retried too.
		if console.ExitCode(err) == console.ExitFailed {
			refusedAt = cmp.Or(refusedAt, time.Now())
			if !f.hasPeers || time.Since(refusedAt) > joinPatience {
				return fmt.Errorf("operator: cannot join: %w", err)
			}
		}
		if time.Since(warnedAt) > joinWarningInterval {
			warnedAt = time.Now()
			f.logger().Warn("operator: cannot join yet; trying again", "error", err)
		}
		if !retry.Sleep(ctx, 500*time.Millisecond) {
			return ctx.Err()
		}
	}
	return f.awaitVote(ctx, node)
}

// awaitVote waits until a node that has been admitted is ready. Asking to join again could undo the node's removal.
func (f *Flags) awaitVote(ctx context.Context, node *raftstore.Store) error {
	for {
		err := nodeadmin.CheckReady(ctx, node)
		switch {
		case err == nil && nodeadmin.CheckVote(ctx, node) == nil:
			f.logger().Info("operator: joined the cluster")
			return nil
		case nodeadmin.IsAny(err, raftstore.ErrRemoved, raftstore.ErrClosed):
			return fmt.Errorf("operator: cannot join: %w", err)
		case !retry.Sleep(ctx, 100*time.Millisecond):
			return ctx.Err()
		}
	}
}

// findCluster is the raftstore.Config.FindCluster of a node with -join. It returns the cluster of those members. That they are
// down is no error, because they may be waiting for this node to bootstrap.
func (f *Flags) findCluster(ctx context.Context) (string, error) {
	c, err := f.newJoinClient(*f.config)
	if err != nil {
		return "", err
	}
	defer c.close()
	responses, failures, err := nodeadmin.Choose(ctx, c.servers, c.FetchStatus)
	if len(responses) > 0 && responses[0].Outside == "" {
		return responses[0].Cluster, nil
	}
	// A refusal counts even if another server responds, as this node itself may.
	return "", cmp.Or(nodeadmin.Refusal(failures), err)
}

// newJoinClient returns a client for the members in -join. It uses the node's own token file and CA.
func (f *Flags) newJoinClient(cfg raftstore.Config) (*client, error) {
	if f.tokenFile == "" {
		return nil, errors.New("-join needs -token-file, whose first token the members must accept")
	}
	clientCfg := clientConfig{servers: f.join, tokenFile: f.tokenFile, insecure: f.insecure}
	if cfg.TLS != nil {
		clientCfg.caFile = cfg.TLS.CAFile
	}
	return clientCfg.newClient()
}
