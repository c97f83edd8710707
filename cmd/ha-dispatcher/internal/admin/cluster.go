package admin

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file has the 'cluster' command, and its subcommands 'members' and 'events'.

// newCluster returns the 'cluster' command, whose subcommands operate the nodes.
func newCluster() *cobra.Command {
	c := &cobra.Command{Use: "cluster", Short: "Inspect and change the cluster"}
	c.AddCommand(newMembers(), newHealth(), newVerify(), newClusterEvents(), newJoin(), newRemove(), newTransfer(), newSnapshot())
	c.AddCommand(newResetFramework(), newReinstate(), newRepair(), newRecover(), newRevive(), newPause(), newResume())
	c.AddCommand(newLiftRefusal())
	cli.GroupCommands(c, "Check the cluster", "health", "members", "events", "verify")
	cli.GroupCommands(c, "Change its nodes", "join", "remove", "transfer", "lift-refusal")
	cli.GroupCommands(c, "Back up and recover", "snapshot", "repair", "recover", "revive", "pause", "resume", "reset-framework", "reinstate")
	return c
}

// newMembers returns the 'cluster members' command. With --offline, it reads the data directory of a stopped node
// instead of asking a server.
func newMembers() *cobra.Command {
	var cf cli.ClientFlags
	var offlineDir, keyFile string
	c := &cobra.Command{
		Use:   "members",
		Short: "List the nodes",
		Example: `  ha-dispatcher cluster members

  # See where the log of a stopped node ends
  ha-dispatcher cluster members --offline /var/lib/ha-dispatcher`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if offlineDir != "" {
				show := func(info raftstore.Info) error { return printOffline(info, cf.JSON) }
				return nodeadmin.WithKeyAdvice(stoppedNode(c, offlineDir, keyFile).Inspect(show))
			}
			conn, err := connect(&cf)
			if err != nil {
				return err
			}
			responses, err := conn.Await(c.Context(), nil)
			if err != nil {
				return err
			}
			return conn.Show(responses[0].Status)
		},
	}

	cf.Register(c)
	c.Flags().StringVar(&offlineDir, "offline", "", "read the data directory of this stopped node instead of asking a server")
	registerKeyFile(c, &keyFile)
	return c
}

// status is the nodeadmin.Status of a dispatcher node.
type status api.Cluster

// View implements nodeadmin.Status.
func (c *status) View() nodeadmin.View { return node.ViewOf((*api.Cluster)(c)) }

// Print implements nodeadmin.Status. The last column has the node's problem, or else an expired certificate, or else a warning.
func (c *status) Print(out, messages io.Writer) error {
	w := cli.NewTable(out)
	fmt.Fprintln(w, "ID\tROLE\tHEALTHY\tRAFT\tREST\tVERSION\tPROBLEM")
	view := c.View()
	for i, n := range c.Nodes {
		role, problem := view.Role(view.Members[i]), view.Members[i].Trouble()
		for _, cert := range c.Certificates {
			if problem == "" && cert.Node == n.ID && hasExpired(cert) {
				problem = "certificate " + cert.File + " has expired"
			}
		}
		fmt.Fprintf(w, "%s\t%s\t%t\t%s\t%s\t%s\t%s\n", n.ID, role, n.Healthy, n.Raft, n.REST, n.Version, cli.Plain(cmp.Or(problem, n.Warning)))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	if c.Problem != "" {
		fmt.Fprintln(out, "\nproblem:", cli.Plain(c.Problem))
	}
	if c.Paused != "" {
		fmt.Fprintln(messages, "warning:", cli.Plain(c.Paused))
	}
	for _, cert := range c.Certificates {
		// Keep warnings off standard output, where scripts expect one line for each node.
		if cert.Warning != "" {
			fmt.Fprintln(messages, "warning:", cli.Plain(cert.Node+": "+cert.Warning))
		}
	}
	return nil
}

// hasExpired reports whether the server has warned about a certificate, and the certificate has expired by this
// machine's clock.
func hasExpired(c api.Certificate) bool { return c.Warning != "" && time.Now().After(c.Expires) }

// newClusterEvents returns the 'cluster events' command, which prints the cluster's journal.
func newClusterEvents() *cobra.Command {
	var output string
	c := clusterCommand("events", "Show recent cluster events", cobra.NoArgs,
		func(ctx context.Context, cl *client.Client, _ []string, asJSON bool) error {
			if output != "" && output != "wide" {
				return cli.UsageError("--output %s: must be wide; --json prints everything", output)
			}
			journal, err := cl.Journal(ctx)
			if err != nil {
				return err
			}
			return cli.Show(asJSON, journal.Events, func(w io.Writer) {
				for _, e := range slices.Backward(journal.Events) {
					line := e.String()
					if output == "wide" {
						line = e.Detailed()
					}
					fmt.Fprintf(w, "%s\t%s\n", e.At.Local().Format(time.DateTime), cli.Plain(line))
				}
			})
		})
	c.Long = `Shows the cluster's events, such as elections, lost and recovered connections, lost agents, and a full queue. Most
changes that users make are shown too, but submissions are not. The latest event comes last, or first with --json. The command
works without a leader.`
	c.Example = "  ha-dispatcher cluster events -o wide"
	c.Flags().StringVarP(&output, "output", "o", "", "wide: also show the values that each change has set")
	cli.Optional(c.Flags(), "output")
	return c
}
