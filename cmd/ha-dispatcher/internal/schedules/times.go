package schedules

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// This file has the subcommands that list the past and future times of a schedule.

const (
	timesPerPage   = 10_000  // the maximum that a node returns in one response
	maxListedTimes = 200_000 // more than a year of a job that runs every five minutes
)

// newScheduleTimes returns the 'schedule times' command.
func newScheduleTimes() *cobra.Command {
	var p periodFlags
	var limit cli.Limit
	c := cli.ClientCommand("times NAME [--from TIME] [--to TIME]",
		"List the scheduled times of a period with their outcomes", cobra.ExactArgs(1),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			rows, err := limit.Rows(!asJSON && p.from == "")
			if err != nil {
				return err
			}
			times, earlier, err := listTimes(ctx, cl, args[0], p, rows)
			if err != nil {
				return err
			}
			if len(times) == 0 {
				fmt.Fprintf(os.Stderr,
					"no times to list; use an earlier --from, or 'ha-dispatcher schedule next %s' for times that have not come yet\n",
					args[0])
			}
			err = cli.Show(asJSON, times, func(w io.Writer) {
				fmt.Fprintln(w, "TIME\tOUTCOME\tRUN")
				for _, t := range times {
					fmt.Fprintf(w, "%s\t%s\t%s", t.Time.Format(time.RFC3339), cli.Plain(t.Outcome), cmp.Or(cli.Plain(t.DriverID), "-"))
					if t.ScheduledDate != "" {
						fmt.Fprintf(w, "\t(for %s in an earlier time zone)", cli.Plain(t.ScheduledDate))
					}
					fmt.Fprintln(w)
				}
			})
			if err != nil || earlier == nil {
				return err
			}
			return limit.NoteRest(func() (int, error) {
				rest, _, err := listTimes(ctx, cl, args[0], periodFlags{to: earlier.Format(time.RFC3339Nano)}, 0)
				return len(rest), err
			})
		})
	c.Long = `Shows what happened at each scheduled time, oldest first, in the schedule's time zone. With --limit, it shows the
latest times of the period.

If a time has a run, its outcome is waiting, running, succeeded, failed or killed. The run's id is shown for as long as its
record is kept. The other outcomes are:

  skipped    an earlier run was in progress, or its queue refused it
  missed     no node was able to start it in time
  paused     it fell due during a pause
  uncertain  it may have run before a restore or a recovery
  unknown    the schedule has no record of it

A date means that whole day in the schedule's time zone. A time without an offset is in your local time zone.
To fill the gaps, use 'schedule backfill --missing'.`
	c.Example = `  # Check that every night in November has run
  ha-dispatcher schedule times nightly --from 2026-11-01 --to 2026-11-30`
	p.register(c)
	limit.Register(c.Flags())
	return c
}

// listTimes returns the latest limit scheduled times in the period p with their outcomes, oldest first. A limit of 0 means
// all. earlier is the latest time that is left out, if any. The server returns the latest page first, so listTimes pages
// backward through the period.
func listTimes(ctx context.Context, cl *client.Client, name string, p periodFlags,
	limit int) (times []api.TimeOutcome, earlier *time.Time, err error) {
	const periodRequired = false
	from, to, err := p.parse(periodRequired)
	if err != nil {
		return nil, nil, err
	}
	s, err := cl.Schedule(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	// Don't cut the period off at the current time, because a backfill may have run future times.
	first, last, _, err := resolvePeriod(s, from, to, time.Time{})
	if err != nil {
		return nil, nil, err
	}
	if p.to != "" && last.Before(first) {
		return nil, nil, cli.UsageError("--from must not be after --to")
	}
	times, limit = []api.TimeOutcome{}, cmp.Or(limit, math.MaxInt)
	for range maxListedTimes / timesPerPage {
		page, err := cl.ScheduleOutcomes(ctx, name, first, last, min(limit-len(times), timesPerPage))
		if err != nil {
			return nil, nil, err
		}
		times = slices.Insert(times, 0, page.Times...)
		if page.Earlier == nil || len(times) >= limit {
			return times, page.Earlier, nil
		}
		last = *page.Earlier
	}
	return nil, nil, cli.UsageError("this period has more than %d times; shorten it with --from, or use --limit", maxListedTimes)
}

// newScheduleNext returns the 'schedule next' command.
func newScheduleNext() *cobra.Command {
	var limit int
	c := cli.ClientCommand("next NAME", "Show the next run times of a schedule", cobra.ExactArgs(1),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			out, err := cl.ScheduleTimes(ctx, args[0], limit)
			if err != nil {
				return err
			}
			return cli.Show(asJSON, out.Times, func(w io.Writer) {
				for _, t := range out.Times {
					fmt.Fprintln(w, t.Format(time.RFC3339))
				}
			})
		})
	c.Example = "  ha-dispatcher schedule next nightly -n 10"
	c.Flags().IntVarP(&limit, "limit", "n", 5, "number of run times to show, up to 100")
	return c
}
