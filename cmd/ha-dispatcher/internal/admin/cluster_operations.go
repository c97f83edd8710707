package admin

import (
	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
)

// This file has the subcommands of 'cluster' that send an operation to a running cluster. Each is a help text and
// its flags; operationCommand adds the rest.

// newJoin returns the 'cluster join' command, which adds a node or changes the address of a member.
func newJoin() *cobra.Command {
	var r nodeadmin.Request
	c := operationCommand(nodeadmin.Join, &r, cobra.ExactArgs(2), "join NODE-ID RAFT-ADDRESS", "Add a node to the cluster",
		`Adds a node to the cluster. First start that node with its own --node-id, an empty data directory,
and a --peers that lists the current members and then the new node. With '--peers none', the node would join any cluster that
contacts it.
The command returns when the node has caught up.

If a member has moved, use this command to tell the cluster its new address. A non-voter then stays a non-voter.
To give it a vote, run the command with the address that it already has.`)
	c.Flags().BoolVar(&r.NonVoter, "non-voter", false, "replicate data to the node, but do not give it a vote")
	c.Example = `  # Add n4, which listens for the other nodes on host4:7177
  ha-dispatcher cluster join n4 host4:7177`
	return c
}

// newRemove returns the 'cluster remove' command.
func newRemove() *cobra.Command {
	var r nodeadmin.Request
	c := operationCommand(nodeadmin.Remove, &r, cobra.ExactArgs(1), "remove NODE-ID", "Remove a node from the cluster",
		`Removes a node from the cluster, whether it is up or down. Until you remove a dead node, it still counts toward the
size of a majority.

The command is refused if the other nodes would have no working majority, so remove a failed node
first. It is also refused if the node has the only copy of an uploaded file.`)
	c.Flags().BoolVar(&r.Force, "force", false, "remove the node even if uploaded files are lost with it")
	c.Example = "  ha-dispatcher cluster remove n4"
	return c
}

// newReinstate returns the 'cluster reinstate' command, which puts a retired cluster back to work.
func newReinstate() *cobra.Command {
	c := operationCommand(nodeadmin.Reinstate, new(nodeadmin.Request), cobra.NoArgs, "reinstate --yes",
		"Take the framework back from another cluster, or after 'migrate --rollback'",
		`Puts a retired cluster back to work. A cluster is retired by 'migrate --rollback', or when it gives up its Mesos framework to
a copy of itself, such as a restored backup. The reinstated cluster connects to Mesos again, and continues where it stopped.
It kills the drivers that it does not know.

If the cluster gave up its framework, follow 'Choose between two clusters' in docs/runbooks.md. The command also connects a
cluster that was restored or recovered with --drill.

If Mesos is too slow to report which cluster owns the framework, use the command to confirm that this cluster is the owner;
see 'Confirm the owner' in docs/runbooks.md.

After a rollback, use this only if Spark's dispatcher has not run since. If it has, migrate again, as docs/migration.md
describes. If you reinstate instead, the cluster also repeats the drivers that you submitted to Spark's dispatcher.`)
	c.Example = `  # Once the other cluster or dispatcher has stopped
  ha-dispatcher cluster reinstate --yes`
	return c
}

// newLiftRefusal returns the 'cluster lift-refusal' command.
func newLiftRefusal() *cobra.Command {
	c := operationCommand(nodeadmin.LiftRefusal, new(nodeadmin.Request), cobra.NoArgs, "lift-refusal --yes",
		"Accept new work for 15 minutes although the memory is full",
		`Makes the leader accept submissions although a node's memory is full. This lasts for 15 minutes, or until the leader changes.
The nodes may then be killed for lack of memory. See 'Free a full cluster' in docs/runbooks.md.`)
	c.Example = "  ha-dispatcher cluster lift-refusal --yes"
	return c
}

// newTransfer returns the 'cluster transfer' command.
func newTransfer() *cobra.Command {
	c := operationCommand(nodeadmin.Transfer, new(nodeadmin.Request), cobra.MaximumNArgs(1), "transfer [NODE-ID]",
		"Transfer leadership to another node",
		`Makes another node the leader. Without NODE-ID, a voting node that has the whole log takes over.
The cluster prefers a healthy node that can do the leader's work, for example one that can reach Mesos.`)
	c.Example = "  ha-dispatcher cluster transfer n2"
	return c
}

// newResetFramework returns the 'cluster reset-framework' command.
func newResetFramework() *cobra.Command {
	op := &nodeadmin.Operation{Name: "reset-framework"} // only the dispatcher has it
	c := operationCommand(op, new(nodeadmin.Request), cobra.NoArgs, "reset-framework",
		"Start a new framework after Mesos has removed the old one",
		`Registers the cluster as a new framework after Mesos has removed the old one. At any other time, the command is refused.
Drivers that were running become LOST, and supervised ones start again.

Mesos removes a framework, and kills its tasks, if somebody tears it down or if it stays disconnected for longer than
its failover timeout.`)
	c.Example = `  # After Mesos has reported "Framework has been removed"
  ha-dispatcher cluster reset-framework`
	return c
}

// newVerify returns the 'cluster verify' command.
func newVerify() *cobra.Command {
	c := operationCommand(nodeadmin.Verify, new(nodeadmin.Request), cobra.NoArgs, "verify", "Check that all nodes have the same state",
		`Checks that all nodes have the same state, by comparing checksums. It changes nothing and does not hold up submissions.
The leader also runs this check regularly, and 'cluster health' reports what any check has found. The exit code is:

  0  all nodes agree
  1  the states differ
  3  no difference was found, but some nodes are down, are catching up or run another release`)
	c.Example = "  ha-dispatcher cluster verify"
	return c
}

// operationCommand returns a command that sends op, and prints the response. The caller may add flags that set fields of r.
func operationCommand(op *nodeadmin.Operation, r *nodeadmin.Request, args cobra.PositionalArgs, use, short, long string) *cobra.Command {
	var cf cli.ClientFlags
	yes := false
	c := &cobra.Command{
		Use: use, Short: short, Long: long, Args: args,
		RunE: func(c *cobra.Command, args []string) error {
			if err := nodeadmin.Confirm(yes, op.Risk); err != nil { // before connect, which may find no server
				return err
			}
			conn, err := connect(&cf)
			if err != nil {
				return err
			}
			conn.Yes = yes
			return conn.Run(c.Context(), op, *r, args)
		},
	}
	cf.Register(c)
	if op.Consent != "" {
		c.Flags().BoolVar(&yes, "yes", false, op.Consent)
	}
	return c
}
