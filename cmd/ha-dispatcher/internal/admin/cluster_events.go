package admin

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
)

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
	c.Long = `Shows elections, lost and recovered connections to nodes and Mesos, lost agents, a full queue, and most
changes that users make, but no submissions. The latest event comes last; with --json, it comes first.
This works without a leader.`
	c.Example = "  ha-dispatcher cluster events -o wide"
	c.Flags().StringVarP(&output, "output", "o", "", "wide: also show the values that each change has set")
	return cli.Lenient(c)
}
