package admin

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
)

// This file has the subcommands of 'cluster' that change a running cluster: its members, its leader, or its framework
// in Mesos. changeCommand builds each of them.

// newJoin returns the 'cluster join' command, which adds a node or changes the address of a member.
func newJoin() *cobra.Command {
	nonVoter := false
	c := changeCommand("join NODE-ID RAFT-ADDRESS", "Add a node to the cluster",
		`Adds a node to the cluster. First start that node with its own --node-id, an empty data directory,
and a --peers that lists the current members and then the new node. With '--peers none', the node would join any cluster that
contacts it.
The command returns when the node has caught up.

If a member has moved, use this command to tell the cluster its new address. A non-voter then stays a non-voter.
To give it a vote, run the command with the address that it already has.`,
		cobra.ExactArgs(2),
		func(ctx context.Context, c *client.Client, args []string) (*api.Cluster, error) {
			warnAboutAddress(os.Stderr, args[1])
			return c.Join(ctx, args[0], args[1], !nonVoter)
		})
	c.Flags().BoolVar(&nonVoter, "non-voter", false, "replicate data to the node, but do not give it a vote")
	cli.NeverAValue(c.Flags(), "--non-voter")
	c.Example = `  # Add n4, which listens for the other nodes on host4:7177
  ha-dispatcher cluster join n4 host4:7177`
	return c
}

// newRemove returns the 'cluster remove' command.
func newRemove() *cobra.Command {
	force := false
	c := changeCommand("remove NODE-ID", "Remove a node from the cluster",
		`Removes a node from the cluster, whether it is up or down. Until you remove a dead node, it still counts toward the
size of a majority.

The command is refused if the other nodes would have no working majority, so remove a failed node
first. It is also refused if the node has the only copy of an uploaded file.`,
		cobra.ExactArgs(1),
		func(ctx context.Context, c *client.Client, args []string) (*api.Cluster, error) {
			if force {
				return c.ForceRemove(ctx, args[0])
			}
			return c.Remove(ctx, args[0])
		})
	c.Flags().BoolVar(&force, "force", false, "remove the node even if uploaded files are lost with it")
	c.Example = "  ha-dispatcher cluster remove n4"
	return c
}

// newReinstate returns the 'cluster reinstate' command, which puts a retired cluster back to work.
func newReinstate() *cobra.Command {
	yes := false
	c := changeCommand("reinstate --yes", "Take the framework back from another cluster, or after 'migrate --rollback'",
		`Puts a retired cluster back to work. A cluster is retired by 'migrate --rollback', or when it yields its Mesos framework to
a copy of itself, such as a restored backup.
The cluster connects to Mesos again, and continues where it stopped. It kills the drivers that it does not know.

If the cluster has yielded, follow 'Choose between two clusters' in docs/runbooks.md. The command also connects a cluster
that was restored or recovered with --drill.

If Mesos is too slow to say which cluster owns the framework, the command confirms that this cluster owns it;
see 'Confirm the owner'.

After a rollback, use this only if Spark's dispatcher has not run since. If it has, migrate again, as docs/migration.md
describes. If you reinstate instead, the cluster also repeats the drivers that you submitted to Spark's dispatcher.`,
		cobra.NoArgs,
		func(ctx context.Context, c *client.Client, _ []string) (*api.Cluster, error) {
			return c.Reinstate(ctx)
		})
	c.Flags().BoolVar(&yes, "yes", false, "confirm that this cluster should own the framework")
	cli.NeverAValue(c.Flags(), "--yes")
	// Check --yes before connecting, because a usage error means that no request was sent.
	c.PreRunE = func(*cobra.Command, []string) error {
		if !yes {
			return cli.UsageError("if another dispatcher or cluster has had the framework, this kills and repeats drivers; add --yes to continue")
		}
		return nil
	}
	c.Example = `  # Once the other cluster or dispatcher has stopped
  ha-dispatcher cluster reinstate --yes`
	return c
}

// newTransfer returns the 'cluster transfer' command.
func newTransfer() *cobra.Command {
	c := changeCommand("transfer [NODE-ID]", "Transfer leadership to another node",
		`Makes another node the leader. Without NODE-ID, a voting node that has the whole log takes over.
Healthy nodes that could do the leader's work, such as reaching Mesos, are preferred.`,
		cobra.MaximumNArgs(1),
		func(ctx context.Context, c *client.Client, args []string) (*api.Cluster, error) {
			return c.Transfer(ctx, cmp.Or(args...)) // an empty ID lets the cluster choose
		})
	c.Example = "  ha-dispatcher cluster transfer n2"
	return c
}

// newResetFramework returns the 'cluster reset-framework' command.
func newResetFramework() *cobra.Command {
	c := changeCommand("reset-framework", "Start a new framework after Mesos has removed the old one",
		`Registers the cluster as a new framework after Mesos has removed the old one. At any other time, the command is refused.
Drivers that were running become LOST, and supervised ones start again.

Mesos removes a framework, and kills its tasks, if somebody tears it down or if it stays disconnected for longer than
its failover timeout.`,
		cobra.NoArgs,
		func(ctx context.Context, c *client.Client, _ []string) (*api.Cluster, error) {
			return c.ResetFramework(ctx)
		})
	c.Example = `  # After Mesos has reported "Framework has been removed"
  ha-dispatcher cluster reset-framework`
	return c
}

// changeCommand returns a command that calls change, and then prints the members of the resulting cluster.
func changeCommand(use, short, long string, args cobra.PositionalArgs,
	change func(context.Context, *client.Client, []string) (*api.Cluster, error)) *cobra.Command {
	c := clusterCommand(use, short, args, func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
		cluster, err := change(ctx, cl, args)
		if err != nil {
			return err
		}
		return printMembers(cluster, asJSON)
	})
	c.Long = long
	return c
}

// warnAboutAddress writes a warning to w if other nodes could not reach a node at addr. An address such as 0.0.0.0:7177
// is not an error, because it works while all members share a host.
func warnAboutAddress(w io.Writer, addr string) {
	if err := nodeadmin.CheckAddress(addr); err != nil {
		fmt.Fprintln(w, "warning:", err)
	}
}
