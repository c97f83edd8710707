package schedules

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

type backfillFlags struct {
	periodFlags
	failed, missing, dryRun, cancel, ignorePause bool
}

func newScheduleBackfill() *cobra.Command {
	var f backfillFlags
	c := cli.ClientCommand("backfill NAME --from TIME --to TIME",
		"Start a run for each scheduled time in a period, one after another", cobra.ExactArgs(1),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			if !f.cancel {
				return f.start(ctx, cl, args[0], asJSON)
			}
			if f != (backfillFlags{cancel: true}) {
				return cli.UsageError("--cancel cannot be combined with --from, --to, --failed, --missing, --ignore-pause or --dry-run")
			}
			before, err := cl.Schedule(ctx, args[0])
			if err != nil {
				return err
			}
			out, err := cl.CancelBackfill(ctx, args[0])
			if err != nil {
				return err
			}
			return cli.Show(asJSON, out, func(w io.Writer) { fmt.Fprintln(w, out.Name, cancelOutcome(before, &out.Schedule)) })
		})
	c.Long = `Runs a schedule for a period, for example to fill a gap or to process old data again. It starts one run for each scheduled
time. The runs go one after another, or side by side if the schedule has --overlap allow. 'schedule status' shows the progress.

Regular runs go first. While the schedule is paused, the backfill waits, unless you add --ignore-pause.

A date means that whole day in the schedule's time zone. A time without an offset is in your local time zone. If the
period has begun and --to is a date, times that are still in the future are left to the regular runs.

Placeholders are filled in from the schedule's current cron expression and time zone, even for times that have run before.
To reuse the earlier values, add --failed or --missing, or give one exact time as both --from and --to.`
	c.Example = `  # See which times a period has
  ha-dispatcher schedule backfill nightly --from 2026-11-01 --to 2026-11-05 \
    --dry-run

  # Fill the gaps in November
  ha-dispatcher schedule backfill nightly --from 2026-11-01 --to 2026-11-30 \
    --missing

  # Rerun the times that failed
  ha-dispatcher schedule backfill nightly --failed

  # Stop a backfill
  ha-dispatcher schedule backfill nightly --cancel`
	fl := c.Flags()
	f.register(c)
	fl.BoolVar(&f.missing, "missing", false, "run only the failed, killed, skipped, missed and paused times of the period; never uncertain or unknown ones")
	fl.BoolVar(&f.failed, "failed", false, "rerun only the times that failed, in backfills or in recent regular runs; --from and --to are optional")
	fl.BoolVar(&f.dryRun, "dry-run", false, "print the times, and start nothing")
	fl.BoolVar(&f.ignorePause, "ignore-pause", false, "run the backfill, including times requested earlier, even while the schedule is paused")
	fl.BoolVar(&f.cancel, "cancel", false, "drop the runs that have not been launched; if the backfill has ended, dismiss its failed times")
	cli.NeverAValue(fl, "--missing", "--failed", "--dry-run", "--cancel")
	cli.GroupFlags(c, "Which times to run", "from", "to", "missing", "failed")
	cli.GroupFlags(c, "Starting and stopping", "dry-run", "ignore-pause", "cancel", "json")
	return c
}

func inProgress(b *api.BackfillProgress) bool {
	return b != nil && b.Succeeded+b.Failed+b.Cancelled < b.Total
}

// cancelOutcome says what 'backfill --cancel' has done to the schedule s.
func cancelOutcome(s, after *api.Schedule) string {
	switch b := s.Backfill; {
	case inProgress(b) && len(s.Waiting)-b.Waiting > len(after.Waiting):
		return "starts no more backfill runs; any that were launched continue; it has also dropped " +
			wording.Count(float64(len(s.Waiting)-b.Waiting-len(after.Waiting)), "other waiting run")
	case inProgress(b):
		return "starts no more backfill runs; any that were launched continue"
	case len(s.Waiting) > len(after.Waiting): // an earlier release keeps its backfill there
		return "has dropped " + wording.Count(float64(len(s.Waiting)-len(after.Waiting)), "waiting run")
	case b != nil && len(b.FailedTimes) > 0:
		return "has no backfill in progress; dismissed " + wording.Count(float64(len(b.FailedTimes)), "failed time")
	}
	return "has no backfill in progress, so nothing was cancelled"
}

func (f *backfillFlags) start(ctx context.Context, cl *client.Client, name string, asJSON bool) error {
	switch {
	case f.missing && f.failed:
		return cli.UsageError("--missing cannot be combined with --failed; it includes the failed times")
	case f.missing && (f.from == "" || f.to == ""):
		return cli.UsageError("--missing needs a period; add --from and --to")
	}
	from, to, err := f.parse(!f.failed || f.from != "" || f.to != "")
	if err != nil {
		return err
	}
	s, err := cl.Schedule(ctx, name)
	if err != nil {
		return err
	}
	first, last, cut, err := resolvePeriod(s, from, to, time.Now()) // here, because older nodes take no dates
	if err != nil {
		return err
	}
	var earlier []api.TimeOutcome
	if !f.failed && !f.missing {
		if earlier, err = knownOutcomes(ctx, cl, name, first, last); err != nil {
			return err
		}
	}
	out, err := cl.Backfill(ctx, name, api.ScheduleBackfill{From: first, To: last, Failed: f.failed, Missing: f.missing, DryRun: f.dryRun, IgnorePause: f.ignorePause})
	if err != nil {
		return err
	}
	f.report(out, s, cut)
	warnOfRepeats(out.Times, earlier)
	if old := out.BeforeRestore; len(old) > 0 {
		fmt.Fprintf(os.Stderr, "warning: for %s, up to %s, the outcome is from before a restore or a recovery, and that work may have been "+
			"made up since. Check its output; --cancel drops the runs that have not been launched\n",
			wording.Count(float64(len(old)), "time"), old[len(old)-1].Format(time.RFC3339))
	}
	defer reportLeftOut(out, name) // last, or the times of a dry run would seem to be left out too
	if !f.dryRun && len(out.Times) > 0 {
		return showRuns(out, nil, name, asJSON)
	}
	return cli.Show(asJSON, out, func(w io.Writer) {
		for _, t := range out.Times {
			fmt.Fprintln(w, t.Format(time.RFC3339))
		}
	})
}

// report says on stderr what a backfill does. cut means that its period was cut off at the current time.
func (f *backfillFlags) report(out *api.ScheduledRuns, s *api.Schedule, cut bool) {
	fmt.Fprintln(os.Stderr, f.summary(out, s.Name))
	if len(out.Times) == 0 && !out.Retried {
		return
	}
	if cut {
		fmt.Fprintln(os.Stderr, "times that have not come yet are left to their regular runs")
	}
	if slices.ContainsFunc(out.Times, time.Now().Before) {
		fmt.Fprintln(os.Stderr, "warning: times in the future run now, and again when they come")
	}
	if s.Paused && !f.ignorePause && (!inProgress(s.Backfill) || !s.Backfill.IgnorePause) {
		fmt.Fprintf(os.Stderr, "%s is paused, which holds the backfill until 'ha-dispatcher schedule resume %[1]s'; --ignore-pause runs it now\n", s.Name)
	}
}

// summary says how many runs a backfill starts, and for which times.
func (f *backfillFlags) summary(out *api.ScheduledRuns, name string) string {
	switch none := len(out.Times) == 0; {
	case out.Retried && !out.Repeated:
		return "the request succeeded after a retry, so it is not known how many runs it started; " +
			"see 'ha-dispatcher schedule status " + name + "'"
	case none && f.missing:
		return name + " has no failed, killed, skipped, missed or paused times in this period, " +
			"apart from any that are waiting or running again"
	case none && out.OlderFailures > 0:
		return name + " has no recent failures to rerun"
	case none:
		return name + " has no failed times left to rerun"
	}
	verb := "starting"
	if f.dryRun {
		verb = "would start"
	}
	runs := wording.Count(float64(len(out.Times)-out.AlreadyRequested), "run")
	span := "from " + out.Times[0].Format(time.RFC3339) + " to " + out.Times[len(out.Times)-1].Format(time.RFC3339)
	if out.AlreadyRequested > 0 {
		return fmt.Sprintf("%s %s, in addition to %d already waiting or in progress; together they are for the times %s",
			verb, runs, out.AlreadyRequested, span)
	}
	return fmt.Sprintf("%s %s, %s", verb, runs, span)
}

// reportLeftOut says on stderr which times may still need a run after a backfill.
func reportLeftOut(out *api.ScheduledRuns, name string) {
	if n := out.OlderFailures; n > 0 {
		verb := "remain"
		if n == 1 {
			verb = "remains"
		}
		fmt.Fprintf(os.Stderr, "%s %s; see 'ha-dispatcher schedule times %s', and use --missing with --from and --to\n", wording.Count(float64(n), "older failure"), verb, name)
	}
	list := func(noun string, times []time.Time) {
		if len(times) == 0 {
			return
		}
		var lines []string
		for _, t := range times[:min(len(times), recentTimes)] {
			lines = append(lines, t.Format(time.RFC3339))
		}
		if more := len(times) - len(lines); more > 0 {
			lines = append(lines, fmt.Sprintf("and %d more, which 'ha-dispatcher schedule times' lists", more))
		}
		fmt.Fprintf(os.Stderr, "leaving out %s that may have run already; a backfill without --missing runs them:\n  %s\n",
			wording.Count(float64(len(times)), noun), strings.Join(lines, "\n  "))
	}
	list("uncertain time", out.Uncertain)
	list("unknown time", out.Unknown)
}

// knownOutcomes returns the outcomes of a period. Older nodes have no record, so their successful runs stand in for it.
func knownOutcomes(ctx context.Context, cl *client.Client, name string, first, last time.Time) (times []api.TimeOutcome, err error) {
	brief, cancel := context.WithTimeout(ctx, 2*time.Second) // or the client would wait for a node that is down, in case it is newer
	defer cancel()
	if page, err := cl.ScheduleOutcomes(brief, name, first, last, timesPerPage); err == nil {
		return page.Times, nil
	}
	runs, err := cl.ScheduleRuns(ctx, name)
	if err != nil {
		return nil, err
	}
	for _, d := range runs.Drivers {
		if at := d.ScheduledFor; d.State == "FINISHED" && at != nil && !at.Before(first) && !at.After(last) {
			times = append(times, api.TimeOutcome{Time: *at, Outcome: api.TimeSucceeded})
		}
	}
	return times, nil
}

// warnOfRepeats says on stderr which work a backfill of the sorted times may do a second time.
func warnOfRepeats(times []time.Time, earlier []api.TimeOutcome) {
	repeated, latest := map[int]bool{}, 0
	var others []api.TimeOutcome
	for _, t := range earlier {
		switch i, requested := slices.BinarySearchFunc(times, t.Time, time.Time.Compare); {
		case requested && t.Outcome == api.TimeSucceeded:
			repeated[i], latest = true, max(latest, i)
		case !requested && t.Outcome != api.TimeUnknown:
			others = append(others, t)
		}
	}
	if n := len(repeated); n > 0 {
		fmt.Fprintf(os.Stderr, "warning: this period repeats %s that already succeeded, up to %s. --to includes its whole day if it is a date, "+
			"and --failed selects only failed times\n", wording.Count(float64(n), "time"), times[latest].Format(time.RFC3339))
	}
	if n := len(others); n > 0 {
		fmt.Fprintf(os.Stderr, "warning: this period also has %s outside the current expression, such as %s (%s). This backfill may repeat that work, "+
			"and does not change those outcomes; --missing fills only the gaps\n",
			wording.Count(float64(n), "time"), others[0].Time.Format(time.RFC3339), cli.Plain(others[0].Outcome))
	}
}
