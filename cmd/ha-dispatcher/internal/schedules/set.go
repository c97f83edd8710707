package schedules

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/jobs"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// newScheduleSet returns the 'schedule set' command, which creates a schedule or replaces all its settings. The
// arguments after the name describe the driver, and jobs.DriverFlags parses them as 'submit' would.
func newScheduleSet() *cobra.Command {
	var cf cli.ClientFlags
	var s api.NewSchedule
	var catchUp, jitter time.Duration
	var yes bool
	var c *cobra.Command // declared first, because the action refers to it
	c = cf.Command("set NAME --cron EXPRESSION [flags] -- SUBMIT-ARGUMENTS", "Create or change a schedule", cobra.MinimumNArgs(1),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) (err error) {
			var driverFlags jobs.DriverFlags
			if s.Submission, err = driverFlags.Parse(c, args[1:]); err != nil {
				return err
			}
			if jitter < 0 || catchUp < 0 {
				return cli.UsageError("--jitter and --catch-up must not be negative")
			}
			s.CatchUpMs, s.JitterMs = new(catchUp.Milliseconds()), jitter.Milliseconds()
			if s.Submission, err = driverFlags.WithUploads(ctx, c, cl, s.Submission, false); err != nil {
				return err
			}
			// SetSchedule needs the current revision, or none for a new schedule. It fails if the schedule changes in
			// between.
			old, err := cl.Schedule(ctx, args[0])
			if cli.IsNotFound(err) {
				old, err = &api.Schedule{}, nil
			}
			if err != nil {
				return err
			}
			if old.Revision != "" && !yes {
				diff, err := cl.DiffSchedule(ctx, args[0], s)
				if err == nil {
					err = confirmChanges(ctx, cl, diff)
				}
				if err != nil {
					return err
				}
			}
			out, err := cl.SetSchedule(ctx, args[0], s, old.Revision)
			if err != nil {
				return err
			}
			cli.PrintWarnings(out.Warnings)
			return cli.Show(asJSON, out, func(w io.Writer) {
				fmt.Fprintf(w, "%s is set; 'ha-dispatcher schedule next %[1]s' shows its times\n", out.Name)
			})
		})
	cli.PassesArguments(c)
	c.Long = `Creates a schedule. After --, give the flags and arguments that you would give to 'submit'. Flags that don't
describe the driver, such as --wait, do not apply.

If the schedule exists, all its settings are replaced; to change only some, use 'schedule update'. A change never starts
a run by itself.

A cron expression has five fields: minute, hour, day of the month, month and day of the week. @hourly, @daily, @weekly
and @every 10m work, too. As the day of the month, L is the last day, 15W the weekday nearest to the 15th, and LW the
last weekday. As the day of the week, FRI#3 is the third Friday of the month, and FRI#L or 5L the last one.

If daylight saving time skips a scheduled time, the run is delayed by the length of the gap. If a time occurs twice,
the schedule runs only once. Expressions that match every hour, and @every, keep their usual intervals instead.

Arguments and properties can contain placeholders, which each run fills in:

  {{HA_DISPATCHER_SCHEDULED_DATE}}           the date that the run is for
  {{HA_DISPATCHER_SCHEDULED_TIME}}           the time that the run is for
  {{HA_DISPATCHER_PREVIOUS_SCHEDULED_DATE}}  the previous scheduled date
  {{HA_DISPATCHER_PREVIOUS_SCHEDULED_TIME}}  the previous scheduled time
  {{HA_DISPATCHER_SCHEDULE}}                 the name of the schedule

The default of --overlap is queue-all if the schedule uses a date or time placeholder, and otherwise forbid. If an existing
schedule has either rule, it keeps that rule.`
	c.Example = `  # Run a jar at 02:00 every night, and pass it the date of the run
  ha-dispatcher schedule set nightly --cron '0 2 * * *' \
    --timezone Europe/Berlin -- --class org.example.Report \
    http://repo/report.jar '{{HA_DISPATCHER_SCHEDULED_DATE}}'

  # Run a shell command every ten minutes
  ha-dispatcher schedule set tidy --cron '@every 10m' -- \
    --command 'find /data/tmp -mtime +1 -delete'`

	fl := c.Flags()
	fl.StringVar(&s.Cron, "cron", "", "cron expression that says when to run (required)")
	fl.StringVar(&s.Timezone, "timezone", "UTC", "time zone of the expression, such as Europe/Berlin")
	fl.StringVar(&s.Overlap, "overlap", "", "what to do if an earlier run is in progress: queue-all (run every time, in order), "+
		"forbid (skip the run), queue (one run waits), replace (kill the earlier run) or allow")
	fl.DurationVar(&catchUp, "catch-up", 24*time.Hour,
		"after an outage, start the latest missed run if it is at most this old; with --overlap queue-all, all missed runs start")
	fl.DurationVar(&jitter, "jitter", 0, "spread the runs of many schedules over this period")
	fl.IntVar(&s.Keep, "keep", 10, "number of finished runs to keep; the latest failed ones are kept longer")
	fl.BoolVarP(&yes, "yes", "y", false, yesUsage)
	// DriverFlags.Parse reads this flag, so that --upload works before and after --.
	fl.Bool("upload", false, jobs.UploadUsage)
	cli.GroupFlags(c, "When to run", "cron", "timezone", "jitter", "catch-up", "overlap")
	cli.GroupFlags(c, "Files and history", "upload", "keep")
	cli.GroupFlags(c, "Checking and output", "yes", "json")
	return c
}
