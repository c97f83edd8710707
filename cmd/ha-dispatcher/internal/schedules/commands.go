// Package schedules implements the 'schedule' command and its subcommands, which manage drivers that run at regular
// times. The nodes evaluate the cron expressions and start the runs; these commands only send requests and print
// the responses.
package schedules

import (
	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
)

// Commands returns the 'schedule' command, with its subcommands.
func Commands() []*cobra.Command { return []*cobra.Command{newSchedule()} }

// newSchedule returns the 'schedule' command, which only groups its subcommands.
func newSchedule() *cobra.Command {
	c := &cobra.Command{
		Use: "schedule", Short: "Run drivers on a schedule",
		Long: `Runs a driver at regular times, as cron does. Each scheduled time starts one run, even if the leader changes. A run is an
ordinary driver, so 'status', 'logs' and 'kill' work on it.`,
		Example: `  # Run a report at 02:00 UTC every night, and see how its runs went
  ha-dispatcher schedule set nightly --cron '0 2 * * *' -- --upload report.py
  ha-dispatcher schedule times nightly`,
	}
	c.AddCommand(newScheduleSet(), newScheduleList(), newScheduleStatus(), newScheduleRuns(), newScheduleTimes(), newScheduleNext(),
		newSchedulePause(), newScheduleResume(), newScheduleRun(), newScheduleBackfill(), newScheduleDelete())
	c.AddCommand(newScheduleUpdate(), newScheduleExport(), newScheduleApply(), newScheduleGive())
	cli.GroupCommands(c, "Create and change schedules", "set", "update", "give", "delete")
	cli.GroupCommands(c, "Inspect schedules", "list", "status", "next", "runs", "times")
	cli.GroupCommands(c, "Start and pause runs", "run", "backfill", "pause", "resume")
	cli.GroupCommands(c, "Keep schedules in a file", "export", "apply")
	return c
}
