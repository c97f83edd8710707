package operator

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Join asks the members in -join to add the node to their cluster, and returns when it has a vote. It keeps trying while
// they are unavailable, and fails if one of them refuses. It does nothing if the node already has a cluster's data, so
// -join can stay among its flags, and a node that was removed doesn't come back by itself.
func (f *Flags) Join(ctx context.Context, node *raftstore.Store) error {
	switch {
	case f.config == nil:
		return errNoConfig
	case node.Status().Cluster != "" || len(f.config.Peers) > 0:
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
	self := memberChange{ID: f.config.NodeID, Address: f.config.AdvertiseAddr}
	for {
		attemptCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		err := c.call(attemptCtx, jsonRequest(http.MethodPost, "/cluster/members?"+keepVoteParameter, self))
		cancel()
		if err == nil {
			f.logger().Info("operator: joined the cluster")
			return nil
		}
		// Joining again is harmless, so an unknown outcome is retried too.
		if exitCode(err) == exitFailed {
			return fmt.Errorf("operator: cannot join: %w", err)
		}
		f.logger().Warn("operator: cannot join yet; trying again", "error", err)
		if !retry.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
	}
}

// newJoinClient returns a client for the members in -join. It uses the node's own token file and CA.
func (f *Flags) newJoinClient(cfg raftstore.Config) (*client, error) {
	if f.tokenFile == "" {
		return nil, errors.New("-join needs -token-file, whose first token the members must accept")
	}
	clientCfg := clientConfig{servers: f.join, tokenFile: f.tokenFile, insecure: f.insecure, waitTimeout: 10 * time.Second}
	if cfg.TLS != nil {
		clientCfg.caFile = cfg.TLS.CAFile
	}
	return clientCfg.newClient()
}
