package main

import (
	"cmp"
	"context"
	"os"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// change returns a command that changes the cluster and then prints it.
func change(use, short, long string, args cobra.PositionalArgs, flags func(*cobra.Command),
	do func(context.Context, *client.Client, []string) (*api.Cluster, error)) *cobra.Command {
	var cf clientFlags
	c := &cobra.Command{
		Use: use, Short: short, Long: long, Args: args,
		RunE: func(c *cobra.Command, args []string) error {
			return withClient(&cf, func(cl *client.Client) error {
				out, err := do(c.Context(), cl, args)
				if err != nil {
					return err
				}
				if cf.json {
					return printJSON(os.Stdout, out)
				}
				return printMembers(out)
			})
		},
	}
	cf.register(c)
	if flags != nil {
		flags(c)
	}
	return c
}

func newJoin() *cobra.Command {
	nonVoter := false
	return change("join NODE-ID RAFT-ADDRESS", "Add a node to the cluster",
		`First start the new node with its own --node-id, an empty data directory and '--peers none'. The
command returns when the node has caught up.

If a member has moved, use this command to tell the cluster its new address.`,
		cobra.ExactArgs(2),
		func(c *cobra.Command) {
			c.Flags().BoolVar(&nonVoter, "non-voter", false, "replicate data to the node, but do not give it a vote")
			neverAValue(c.Flags(), "--non-voter")
		},
		func(ctx context.Context, c *client.Client, args []string) (*api.Cluster, error) {
			return c.Join(ctx, args[0], args[1], !nonVoter)
		})
}

func newRemove() *cobra.Command {
	return change("remove NODE-ID", "Remove a node from the cluster",
		"The node can be up or down. Until you remove it, it still counts toward the size of a majority.",
		cobra.ExactArgs(1), nil,
		func(ctx context.Context, c *client.Client, args []string) (*api.Cluster, error) {
			return c.Remove(ctx, args[0])
		})
}

func newTransfer() *cobra.Command {
	return change("transfer [NODE-ID]", "Transfer leadership to another node",
		"Without NODE-ID, the most up-to-date node takes over.", cobra.MaximumNArgs(1), nil,
		func(ctx context.Context, c *client.Client, args []string) (*api.Cluster, error) {
			return c.Transfer(ctx, cmp.Or(args...))
		})
}

func newResetFramework() *cobra.Command {
	return change("reset-framework", "Start a new framework after Mesos has removed the old one",
		`Mesos removes a framework and kills its tasks if it was disconnected for longer than its failover
timeout, or if somebody tore it down. Running drivers become LOST; supervised ones start again. The
command is refused unless Mesos has removed the framework.`,
		cobra.NoArgs, nil,
		func(ctx context.Context, c *client.Client, _ []string) (*api.Cluster, error) {
			return c.ResetFramework(ctx)
		})
}
