package admin

import (
	"cmp"
	"fmt"
	"os"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/node"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func newMembers() *cobra.Command {
	var cf cli.ClientFlags
	var offline, keyFile string
	c := &cobra.Command{
		Use:   "members",
		Short: "List the nodes",
		Example: `  ha-dispatcher cluster members

  # See where the log of a stopped node ends
  ha-dispatcher cluster members --offline /var/lib/ha-dispatcher`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if offline != "" {
				return explain(stoppedNode(c, offline, keyFile).Inspect(func(info raftstore.Info) error { return printOffline(info, cf.JSON) }))
			}
			return withCluster(c.Context(), &cf, func(cl *client.Client) error {
				out, err := cl.Cluster(c.Context())
				if err != nil {
					return err
				}
				if cf.JSON {
					return cli.PrintJSON(os.Stdout, out)
				}
				return printMembers(out)
			})
		},
	}
	cf.Register(c)
	c.Flags().StringVar(&offline, "offline", "", "read the data directory of this stopped node instead of asking a server")
	registerKeyFile(c, &keyFile)
	return cli.Lenient(c)
}

func printMembers(c *api.Cluster) error {
	w := tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "ID\tROLE\tHEALTHY\tRAFT\tREST\tVERSION\tPROBLEM")
	view := node.ViewOf(c)
	for i, n := range c.Nodes {
		role, problem := view.Role(view.Members[i]), view.Members[i].Trouble()
		for _, cert := range c.Certificates {
			if problem == "" && cert.Node == n.ID && hasExpired(cert) {
				problem = "certificate " + cli.Plain(cert.File) + " has expired"
			}
		}
		fmt.Fprintf(w, "%s\t%s\t%t\t%s\t%s\t%s\t%s\n", n.ID, role, n.Healthy, n.Raft, n.REST, n.Version, cmp.Or(problem, n.Warning))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	if c.Problem != "" {
		fmt.Println("\nproblem:", c.Problem)
	}
	for _, cert := range c.Certificates {
		if cert.Warning != "" { // not on stdout, where scripts expect one line per node
			fmt.Fprintln(os.Stderr, "warning:", cli.Plain(cert.Node+": "+cert.Warning))
		}
	}
	return nil
}

func hasExpired(c api.Certificate) bool { return c.Warning != "" && time.Now().After(c.Expires) }
