package admin

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// newPause returns the 'cluster pause' command.
func newPause() *cobra.Command {
	c := operationCommand(&nodeadmin.Operation{Name: "pause"}, new(nodeadmin.Request), cobra.NoArgs, "pause",
		"Hold back waiting drivers and schedules, as after a restore",
		`Pauses the cluster until 'cluster resume'. A paused cluster does not launch its existing drivers, start scheduled runs, or
kill unknown tasks. Running drivers continue, and you can still submit and kill drivers.`)
	c.Example = "  ha-dispatcher cluster pause"
	return c
}

// newResume returns the 'cluster resume' command.
func newResume() *cobra.Command {
	var yes bool
	c := clusterCommand("resume", "Show what a paused cluster would start and kill, and resume it", cobra.NoArgs,
		func(ctx context.Context, cl *client.Client, _ []string, asJSON bool) error {
			plan, err := awaitResumePlan(ctx, cl)
			if err == nil {
				err = cli.Show(asJSON, plan, func(w io.Writer) { printResumePlan(w, plan) })
			}
			if err != nil || plan.Pause == "" {
				return err
			}
			if !plan.Complete {
				cli.PrintWarnings([]string{"Mesos has not reported all its tasks yet, so more may be killed; see 'ha-dispatcher cluster health'"})
			}
			if err := nodeadmin.Confirm(yes, "the cluster stays paused. First kill the drivers that must not run (again)"); err != nil {
				return err
			}
			if _, err = cl.Resume(ctx, plan.Pause); err == nil {
				fmt.Fprintln(os.Stderr, "the cluster has resumed")
			}
			return err
		})
	c.Long = `A cluster is paused after a restore, a recovery or 'cluster pause'. This command lists the drivers that would start, and the
tasks that would be killed because the cluster does not know them. Without --yes, a paused cluster stays paused, and the
command fails.

After a restore, a listed driver may have run already, or may have been killed. Remove such drivers with 'kill' before you
resume. See 'After going back in time' in docs/runbooks.md.`
	c.Flags().BoolVar(&yes, "yes", false, "confirm that you want to start and kill what is listed")
	c.Example = `  # Review the list, drop a driver that has run already, and resume
  ha-dispatcher cluster resume
  ha-dispatcher kill driver-20260101120000-0007
  ha-dispatcher cluster resume --yes`
	return c
}

// awaitResumePlan returns what resuming would do. It waits up to ten seconds for a complete plan, because a cluster that has
// just been restored has yet to hear from Mesos.
func awaitResumePlan(ctx context.Context, cl *client.Client) (*api.ResumePlan, error) {
	for deadline := time.Now().Add(10 * time.Second); ; {
		plan, err := cl.ResumePlan(ctx)
		if err != nil || plan.Pause == "" || plan.Complete || time.Now().After(deadline) || !retry.Sleep(ctx, 200*time.Millisecond) {
			return plan, err
		}
	}
}

// printResumePlan prints a table with a row for each effect of resuming.
func printResumePlan(w io.Writer, plan *api.ResumePlan) {
	if plan.Pause == "" {
		fmt.Fprintln(w, "the cluster is not paused")
		return
	}
	fmt.Fprintln(w, "ACTION\tID\tNAME\tUSER")
	row := func(action string, d api.PausedDriver) {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", action, cli.Plain(d.ID), cli.Plain(d.Name), cli.Plain(d.User))
	}
	for _, d := range plan.Start {
		row("start", d)
	}
	for _, d := range plan.Expire {
		row("end at queue time limit", d)
	}
	for _, id := range plan.Kill {
		row("kill unknown task", api.PausedDriver{ID: id})
	}
	for _, name := range plan.Schedules {
		row("continue schedule", api.PausedDriver{ID: name})
	}
}
