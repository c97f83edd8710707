package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
)

// This file chooses the server that a subcommand of 'cluster' talks to.

// withCluster is like cli.WithClient, for a command that must know which cluster it works on. It first asks all
// servers, and fails if they belong to different clusters, as they can after a recovery. See chooseServers.
func withCluster(ctx context.Context, cf *cli.ClientFlags, do func(*client.Client) error) error {
	cfg, err := cf.Config()
	if err != nil {
		return err
	}
	if cfg.Servers, err = chooseServers(ctx, cfg); err != nil {
		return cli.Explain(err)
	}
	c, err := cli.NewClient(cfg)
	if err != nil {
		return err
	}
	defer c.Close()
	return cli.Explain(do(c))
}

// clusterCommand is like cli.ClientCommand, but connects with withCluster.
func clusterCommand(use, short string, args cobra.PositionalArgs, do cli.Action) *cobra.Command {
	var cf cli.ClientFlags
	c := &cobra.Command{
		Use: use, Short: short, Args: args,
		RunE: func(c *cobra.Command, args []string) error {
			return withCluster(c.Context(), &cf, func(cl *client.Client) error { return do(c.Context(), cl, args, cf.JSON) })
		},
	}
	cf.Register(c)
	return c
}

// chooseServers returns the servers of cfg in the order in which to try them, with the best suited first. It fails if
// those that respond belong to several clusters. A single server is returned without being asked.
func chooseServers(ctx context.Context, cfg client.Config) (servers []string, _ error) {
	allServersClient, err := cli.NewClient(cfg)
	if err != nil || len(cfg.Servers) == 1 {
		return cfg.Servers, err
	}
	defer allServersClient.Close()
	ask := func(ctx context.Context, server string) (*api.Cluster, nodeadmin.View, error) {
		return fetchCluster(ctx, cfg, server)
	}
	responses, _, err := nodeadmin.Choose(ctx, cfg.Servers, ask)
	if errors.As(err, new(nodeadmin.NoResponseError)) {
		// No server has responded. Let the client retry until one does, or explain why that is of no use.
		if _, err := allServersClient.Cluster(ctx); err != nil {
			return nil, err
		}
		responses, _, err = nodeadmin.Choose(ctx, cfg.Servers, ask)
	}
	if errors.As(err, new(nodeadmin.NoResponseError)) {
		return nil, fmt.Errorf("%w: %w", client.ErrUnavailable, err)
	}
	if err != nil {
		return nil, err
	}
	for _, response := range responses {
		servers = append(servers, response.Server)
	}
	// A server that has not responded may belong to any cluster, so use it only if none of the others can serve.
	for _, server := range cfg.Servers {
		if !responses[0].CanServe() && !slices.Contains(servers, server) {
			servers = append(servers, server)
		}
	}
	return servers, nil
}

// fetchCluster asks one server for its view of the cluster, without retrying.
func fetchCluster(ctx context.Context, cfg client.Config, server string) (*api.Cluster, nodeadmin.View, error) {
	cfg.Servers, cfg.RetryFor = []string{server}, -1 // a negative RetryFor means a single attempt
	c, err := client.New(cfg)
	if err != nil {
		return nil, nodeadmin.View{}, err
	}
	defer c.Close()
	reply, err := c.Cluster(ctx)
	if err != nil {
		return nil, nodeadmin.View{}, err
	}
	return reply, node.ViewOf(reply), nil
}
