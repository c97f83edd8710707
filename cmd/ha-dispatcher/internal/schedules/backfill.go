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
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// A backfill runs a schedule for the scheduled times of a period. The nodes choose the times and start the runs. Most
// of this file explains the nodes' response to the user: which times will run, which of them may repeat work, and which were
// left out. Those messages go to standard error, so that standard output has only the result.

// backfillFlags holds the flags of 'schedule backfill'.
type backfillFlags struct {
	periodFlags
	failed, missing, dryRun, cancel, ignorePause, yes bool
}

// newScheduleBackfill returns the 'schedule backfill' command, which starts a backfill, or stops one with --cancel.
func newScheduleBackfill() *cobra.Command {
	var f backfillFlags
	c := cli.ClientCommand("backfill NAME --from TIME --to TIME",
		"Start a run for each scheduled time in a period, one after another", cobra.ExactArgs(1),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			if !f.cancel {
				return f.start(ctx, cl, args[0], asJSON)
			}
			if f != (backfillFlags{cancel: true, yes: f.yes}) {
				return cli.UsageError("--cancel cannot be combined with --from, --to, --failed, --missing, --ignore-pause or --dry-run")
			}
			// Read the schedule first, in order to tell the user what the cancellation has changed.
			before, err := cl.Schedule(ctx, args[0])
			if err != nil {
				return err
			}
			out, err := cl.CancelBackfill(ctx, args[0])
			if err != nil {
				return err
			}
			return cli.Show(asJSON, out, func(w io.Writer) { fmt.Fprintln(w, out.Name, describeCancellation(before, &out.Schedule)) })
		})
	c.Long = `Runs a schedule for a period, for example to fill a gap or to process old data again. It starts one run for each scheduled
time. The runs go one after another, or side by side if the schedule has --overlap allow. 'schedule status' shows the progress.

The schedule's regular runs start before those of the backfill. While the schedule is paused, the backfill waits, unless you
add --ignore-pause.

A date means that whole day in the schedule's time zone. A time without an offset is in your local time zone. If the
period has begun and --to is a date, the backfill leaves out future times, which the schedule will run as usual.

Placeholders are filled in from the schedule's current cron expression and time zone, even for times that have run before.
To reuse the values that the earlier runs had, add --failed or --missing, or give one exact time as both --from and --to.`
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
	fl.BoolVar(&f.missing, "missing", false,
		"run only the times that 'schedule times' shows as failed, killed, skipped, missed or paused")
	fl.BoolVar(&f.failed, "failed", false,
		"rerun only the times that failed, in backfills or in recent regular runs; --from and --to are optional")
	fl.BoolVar(&f.dryRun, "dry-run", false, "print the times, and start nothing")
	fl.BoolVar(&f.ignorePause, "ignore-pause", false,
		"run this backfill, and any earlier one that is waiting, even while the schedule is paused")
	fl.BoolVar(&f.cancel, "cancel", false, "drop the runs that have not been launched; if the backfill has ended, forget its failed times")
	fl.BoolVarP(&f.yes, "yes", "y", false, "do not ask before running times that have succeeded or lie in the future")
	cli.GroupFlags(c, "Which times to run", "from", "to", "missing", "failed")
	cli.GroupFlags(c, "Starting and stopping", "dry-run", "yes", "ignore-pause", "cancel", "json")
	return c
}

// isInProgress reports whether a backfill has runs that have not ended. b may be nil.
func isInProgress(b *api.BackfillProgress) bool {
	return b != nil && b.Succeeded+b.Failed+b.Cancelled < b.Total
}

// describeCancellation says what 'backfill --cancel' has done, given the schedule before and after. The text continues
// a sentence that starts with the schedule's name.
func describeCancellation(before, after *api.Schedule) string {
	dropped := len(before.Waiting) - len(after.Waiting) // waiting runs of any kind
	switch b := before.Backfill; {
	case isInProgress(b) && dropped > b.Waiting:
		return "starts no more backfill runs; any that were launched continue; it has also dropped " +
			wording.Count(float64(dropped-b.Waiting), "other waiting run")
	case isInProgress(b):
		return "starts no more backfill runs; any that were launched continue"
	case dropped > 0: // stored schedules can have waiting times that belong to no Backfill
		return "has dropped " + wording.Count(float64(dropped), "waiting run")
	case b != nil && len(b.FailedTimes) > 0:
		return "has no backfill in progress; dismissed " + wording.Count(float64(len(b.FailedTimes)), "failed time")
	}
	return "has no backfill in progress, so nothing was cancelled"
}

// start requests a backfill of the named schedule, or a dry run of one, and reports the result.
func (f *backfillFlags) start(ctx context.Context, cl *client.Client, name string, asJSON bool) error {
	switch {
	case f.missing && f.failed:
		return cli.UsageError("--missing cannot be combined with --failed; it includes the failed times")
	case f.missing && (f.from == "" || f.to == ""):
		return cli.UsageError("--missing needs a period; add --from and --to")
	}
	// Only --failed may omit the period, and then has to omit both ends.
	periodRequired := !f.failed || f.from != "" || f.to != ""
	from, to, err := f.parse(periodRequired)
	if err != nil {
		return err
	}
	s, err := cl.Schedule(ctx, name)
	if err != nil {
		return err
	}
	first, last, cutAtNow, err := resolvePeriod(s, from, to, time.Now())
	if err != nil {
		return err
	}
	// Only a plain backfill can repeat times that have succeeded. Read their outcomes before it changes them.
	var earlier []api.TimeOutcome
	plain := !f.failed && !f.missing
	if plain {
		page, err := cl.ScheduleOutcomes(ctx, name, first, last, timesPerPage)
		if err != nil {
			return err
		}
		earlier = page.Times
	}
	request := api.ScheduleBackfill{From: first, To: last, Failed: f.failed, Missing: f.missing, DryRun: f.dryRun, IgnorePause: f.ignorePause}
	warned := false
	if plain && !f.dryRun && !f.yes {
		if warned, err = confirmRepeats(ctx, cl, name, request, earlier); err != nil {
			return err
		}
	}
	out, err := cl.Backfill(ctx, name, request)
	if err != nil {
		return err
	}
	f.report(out, s, cutAtNow)
	if warnings, _ := repeats(out.Times, earlier); !warned {
		cli.PrintWarnings(warnings)
	}
	if beforeRestore := out.BeforeRestore; len(beforeRestore) > 0 {
		fmt.Fprintf(os.Stderr,
			"warning: for %s, up to %s, the outcome is from before a restore or a recovery, and that work may have been "+
				"made up since. Check its output; --cancel drops the runs that have not been launched\n",
			wording.Count(float64(len(beforeRestore)), "time"), beforeRestore[len(beforeRestore)-1].Format(time.RFC3339))
	}
	// Print this last. Otherwise, the times of a dry run would seem to continue the list of those left out.
	defer reportLeftOut(out, name)
	if !f.dryRun && len(out.Times) > 0 {
		return showRuns(out, name, asJSON)
	}
	return cli.Show(asJSON, out, func(w io.Writer) {
		for _, t := range out.Times {
			fmt.Fprintln(w, t.Format(time.RFC3339))
		}
	})
}

// report prints to standard error what a backfill of s does, and what may surprise the user about it. cutAtNow means
// that the period was cut off at the current time.
func (f *backfillFlags) report(out *api.ScheduledRuns, s *api.Schedule, cutAtNow bool) {
	fmt.Fprintln(os.Stderr, f.summary(out, s.Name))
	if len(out.Times) == 0 {
		return
	}
	if cutAtNow {
		fmt.Fprintln(os.Stderr, "times that have not come yet are left to their regular runs")
	}
	if s.Paused && !f.ignorePause && (!isInProgress(s.Backfill) || !s.Backfill.IgnorePause) {
		fmt.Fprintf(os.Stderr,
			"%s is paused, which holds the backfill until 'ha-dispatcher schedule resume %[1]s'; --ignore-pause runs it now\n", s.Name)
	}
}

// summary returns a sentence that says how many runs a backfill starts, and for which times.
func (f *backfillFlags) summary(out *api.ScheduledRuns, name string) string {
	switch none := len(out.Times) == 0; {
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

// reportLeftOut prints to standard error which times the backfill has left out, although they may need a run.
func reportLeftOut(out *api.ScheduledRuns, name string) {
	if n := out.OlderFailures; n > 0 {
		verb := "remain"
		if n == 1 {
			verb = "remains"
		}
		fmt.Fprintf(os.Stderr, "%s %s; see 'ha-dispatcher schedule times %s', and use --missing with --from and --to\n",
			wording.Count(float64(n), "older failure"), verb, name)
	}
	printTimes := func(noun string, times []time.Time) {
		if len(times) == 0 {
			return
		}
		const maxLines = 50
		var lines []string
		for _, t := range times[:min(len(times), maxLines)] {
			lines = append(lines, t.Format(time.RFC3339))
		}
		if more := len(times) - len(lines); more > 0 {
			lines = append(lines, fmt.Sprintf("and %d more, which 'ha-dispatcher schedule times' lists", more))
		}
		fmt.Fprintf(os.Stderr, "leaving out %s that may have run already; a backfill without --missing runs them:\n  %s\n",
			wording.Count(float64(len(times)), noun), strings.Join(lines, "\n  "))
	}
	printTimes("uncertain time", out.Uncertain)
	printTimes("unknown time", out.Unknown)
}

// confirmRepeats tries a backfill in a dry run. If that needs consent, it says why, and returns an error unless the user agrees.
func confirmRepeats(ctx context.Context, cl *client.Client, name string, request api.ScheduleBackfill,
	earlier []api.TimeOutcome) (asked bool, err error) {
	request.DryRun = true
	out, err := cl.Backfill(ctx, name, request)
	if err != nil {
		return false, err
	}
	warnings, needsConsent := repeats(out.Times, earlier)
	if !needsConsent {
		return false, nil
	}
	fmt.Fprintln(os.Stderr, (&backfillFlags{dryRun: true}).summary(out, name))
	return true, cli.Consent(ctx, "Start the backfill all the same?", warnings...)
}

// repeats returns warnings about work that a backfill may do twice. That needs consent if the work has succeeded, or is
// still to come. times are those of the backfill, in order, and earlier has the outcomes that the period has so far.
func repeats(times []time.Time, earlier []api.TimeOutcome) (warnings []string, needsConsent bool) {
	if slices.ContainsFunc(times, time.Now().Before) {
		warnings, needsConsent = []string{"times in the future run now, and again when they come"}, true
	}
	repeated := map[int]bool{}   // indexes in times that have already succeeded
	latest := 0                  // the highest index in repeated
	var others []api.TimeOutcome // times that have an outcome, but that the current cron expression does not yield
	for _, t := range earlier {
		switch i, requested := slices.BinarySearchFunc(times, t.Time, time.Time.Compare); {
		case requested && t.Outcome == api.TimeSucceeded:
			repeated[i] = true
			latest = max(latest, i)
		case !requested && t.Outcome != api.TimeUnknown:
			others = append(others, t)
			needsConsent = needsConsent || (t.Outcome == api.TimeSucceeded && !t.Extra)
		}
	}
	if n := len(repeated); n > 0 {
		warnings = append(warnings, fmt.Sprintf(
			"this period repeats %s that already succeeded, up to %s. --to includes its whole day if it is a date, "+
				"and --failed selects only failed times", wording.Count(float64(n), "time"), times[latest].Format(time.RFC3339)))
	}
	if n := len(others); n > 0 {
		warnings = append(warnings, fmt.Sprintf(
			"this period also has %s outside the current expression, such as %s (%s). This backfill may repeat that work, "+
				"and does not change those outcomes; --missing fills only the gaps",
			wording.Count(float64(n), "time"), others[0].Time.Format(time.RFC3339), others[0].Outcome))
	}
	return warnings, needsConsent || len(repeated) > 0
}
