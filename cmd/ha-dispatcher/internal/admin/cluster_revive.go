package admin

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
)

func newRevive() *cobra.Command {
	var dataDir string
	yes := false
	c := &cobra.Command{
		Use:   "revive --offline DIR --yes",
		Short: "Let a node start again after a mistaken recovery has replaced its cluster",
		Long: `Lets a node start again that has stopped because another member was recovered. Its old cluster then goes on, without
whatever the recovered cluster has done since.

First stop the recovered cluster for good, or both will serve. Follow 'Undo a recovery' in docs/runbooks.md.`,
		Example: `  # On the host of each old node; then start it as usual
  ha-dispatcher cluster revive --offline /var/lib/ha-dispatcher --yes`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if dataDir == "" || !yes {
				return cli.UsageError("--offline and --yes are required")
			}
			return stoppedNode(c, dataDir, "").Revive(os.Stdout)
		},
	}
	c.Flags().StringVar(&dataDir, "offline", "", "data directory of the stopped node")
	c.Flags().BoolVar(&yes, "yes", false, "confirm that the recovered cluster is stopped for good")
	cli.NeverAValue(c.Flags(), "--offline")
	return c
}
