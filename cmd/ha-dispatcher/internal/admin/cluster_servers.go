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

// withCluster is cli.WithClient for a command that must know which cluster it works on.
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

// clusterCommand is cli.ClientCommand with withCluster.
func clusterCommand(use, short string, args cobra.PositionalArgs, do cli.Action) *cobra.Command {
	var cf cli.ClientFlags
	c := &cobra.Command{Use: use, Short: short, Args: args, RunE: func(c *cobra.Command, args []string) error {
		return withCluster(c.Context(), &cf, func(cl *client.Client) error { return do(c.Context(), cl, args, cf.JSON) })
	}}
	cf.Register(c)
	return c
}

// chooseServers returns the servers to try, in order.
func chooseServers(ctx context.Context, cfg client.Config) (servers []string, _ error) {
	all, err := cli.NewClient(cfg)
	if err != nil || len(cfg.Servers) == 1 {
		return cfg.Servers, err
	}
	defer all.Close()
	ask := func(ctx context.Context, server string) (*api.Cluster, nodeadmin.View, error) {
		return askOnce(ctx, cfg, server)
	}
	answers, err := nodeadmin.Choose(ctx, cfg.Servers, ask)
	if errors.As(err, new(nodeadmin.NoAnswerError)) {
		if _, err := all.Cluster(ctx); err != nil { // waits for a server, or says why that is of no use
			return nil, err
		}
		answers, err = nodeadmin.Choose(ctx, cfg.Servers, ask)
	}
	if errors.As(err, new(nodeadmin.NoAnswerError)) {
		return nil, fmt.Errorf("%w: %w", client.ErrUnavailable, err)
	}
	if err != nil {
		return nil, err
	}
	for _, a := range answers {
		servers = append(servers, a.Server)
	}
	for _, server := range cfg.Servers { // a silent one may be in any cluster, so it is only a last resort
		if !answers[0].CanServe() && !slices.Contains(servers, server) {
			servers = append(servers, server)
		}
	}
	return servers, nil
}

func askOnce(ctx context.Context, cfg client.Config, server string) (*api.Cluster, nodeadmin.View, error) {
	cfg.Servers, cfg.RetryFor = []string{server}, -1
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
