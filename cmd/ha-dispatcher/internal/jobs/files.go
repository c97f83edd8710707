package jobs

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/internal/units"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// newFiles returns the 'files' command, whose subcommands manage the files that the user has uploaded with --upload.
func newFiles() *cobra.Command {
	c := &cobra.Command{Use: "files", Short: "List and delete your uploaded files"}
	c.AddCommand(newFilesList(), newFilesPrune())
	return c
}

// newFilesList returns the 'files list' command.
func newFilesList() *cobra.Command {
	var showNames bool
	c := cli.ClientCommand("list", "List your uploaded files", cobra.NoArgs,
		func(ctx context.Context, cl *client.Client, _ []string, asJSON bool) error {
			list, err := cl.Files(ctx)
			if err != nil {
				return err
			}
			return cli.Show(asJSON, list.Files, func(w io.Writer) {
				nameCell := func(name string) string {
					if !showNames {
						return ""
					}
					return "\t" + cli.Plain(name)
				}
				fmt.Fprintln(w, "SHA256\tSIZE\tREFERENCES\tLOST"+nameCell("NAME"))
				for _, f := range list.Files {
					fmt.Fprintf(w, "%s\t%s\t%d\t%t%s\n",
						cli.Plain(f.SHA256), units.FormatSize(f.Size), f.References, f.Lost, nameCell(f.Name))
				}
			})
		})
	c.Example = "  ha-dispatcher files list --names"
	c.Flags().BoolVar(&showNames, "names", false, "also show the file names that your schedules and drivers use")
	return c
}

// newFilesPrune returns the 'files prune' command.
func newFilesPrune() *cobra.Command {
	c := cli.ClientCommand("prune", "Delete your uploaded files that are no longer in use", cobra.NoArgs,
		func(ctx context.Context, cl *client.Client, _ []string, asJSON bool) error {
			out, err := cl.PruneFiles(ctx)
			if err != nil {
				return err
			}
			var size int64
			for _, f := range out.Deleted {
				size += f.Size
			}
			return cli.Show(asJSON, out, func(w io.Writer) {
				fmt.Fprintf(w, "deleted %s (%s)\n", wording.Count(float64(len(out.Deleted)), "file"), units.FormatSize(size))
			})
		})
	c.Long = `Deletes your uploaded files, except those that a schedule or an unfinished driver needs.

Afterward, you cannot resubmit the finished drivers that used those files. A 'submit --upload' that is in progress may
be refused.`
	c.Example = `  # See what you have uploaded, and then free the space
  ha-dispatcher files list --names
  ha-dispatcher files prune`
	return c
}
