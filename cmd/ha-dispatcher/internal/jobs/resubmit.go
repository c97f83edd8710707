package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

func newResubmit() *cobra.Command {
	var cf cli.ClientFlags
	which := several{inOrder: true}
	var after waitFlags
	var key string
	var again bool
	c := &cobra.Command{
		Use:   "resubmit [DRIVER-ID…]",
		Short: "Submit drivers again with their original settings",
		Long: `Submits drivers again with their original settings, and prints the new ids. The new drivers belong to you, even if the
originals were somebody else's.

Name the drivers, or select them with filters. A driver that you name is resubmitted even if it has been before.
Filters select only drivers
that have ended, and the command asks before it resubmits them.

You can repeat a command with filters without running a job twice. If driver A was resubmitted as B, filters skip A. They
also skip B if it succeeded. With --wait, the command waits for these earlier resubmissions too.

There is one exception: if your filters match B but not A, which can happen with --since, B runs again although it
succeeded. Add --failed to prevent that.

To repeat jobs that have been resubmitted already, add --again. Each job still runs only once: if the filters match both A
and B, only B is resubmitted.
` + aboutDriverIDs,
		Example: `  ha-dispatcher resubmit driver-20261217093000-0042

  # Run the latest driver named nightly again, and wait for it
  ha-dispatcher resubmit nightly --latest --wait

  # Rerun everything that failed last night because a disk was full
  ha-dispatcher resubmit --failed --since 12h --cause 'no space left on device'`,
		Args: cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, words []string) error {
			if err := errors.Join(which.check(c, words), after.check(&cf)); err != nil {
				return err
			}
			if after.follow && len(words) != 1 {
				return cli.UsageError("--follow prints the output of one driver: name it, or use --wait")
			}
			return cli.WithClient(&cf, func(cl *client.Client) error {
				resubmit := cl.Resubmit
				if len(words) == 0 && !again {
					resubmit = cl.ResubmitOnce
				}
				var skipped []string
				which.narrow = func(drivers []api.Summary) (open []api.Summary, err error) {
					if again {
						return oncePerJob(c.Context(), cl, drivers)
					}
					open, skipped, err = which.withoutRepeats(c.Context(), cl, drivers, key != "")
					return open, err
				}
				started := map[string]bool{}
				key := cmp.Or(key, client.NewKey())
				var reports []func() error // after all are submitted
				ended := func(d api.Summary) bool { return d.FinishedAt != nil }
				err := which.each(c.Context(), cl, words, "resubmit", ended, func(id string) error {
					own := key
					if len(words) != 1 {
						own += "-" + id
					}
					reply, err := resubmit(c.Context(), id, own)
					if err != nil {
						return repeatable(err, key)
					}
					if reply.Skipped {
						skipped = append(skipped, id)
						return nil
					}
					started[reply.ID] = true
					answer := receipt{id: reply.ID, warnings: reply.Warnings, reply: reply, Repeated: reply.Repeated}
					report := func() error { return after.report(c.Context(), cl, &cf, answer) }
					if after.wait || after.follow {
						reports = append(reports, report)
						return nil
					}
					return report()
				})
				if len(skipped) > 0 {
					fmt.Fprintf(c.ErrOrStderr(), "skipped %s whose job had been resubmitted already; 'ha-dispatcher status %s' shows more, and --again overrides this\n",
						wording.Count(float64(len(skipped)), "driver"), skipped[0])
				}
				for _, report := range reports {
					err = errors.Join(err, report())
				}
				if after.wait {
					err = errors.Join(err, awaitSkipped(c.Context(), cl, &cf, skipped, started))
				}
				return err
			})
		},
	}
	cf.Register(c)
	which.register(c)
	c.Flags().BoolVar(&which.failed, "failed", false, failedUsage)
	c.Flags().BoolVar(&again, "again", false, "also select drivers that have been resubmitted already; this can run a job twice")
	after.register(c.Flags())
	c.Flags().StringVar(&key, "idempotency-key", "", keyUsage)
	cli.Optional(c.Flags(), "--idempotency-key")
	cli.NeverAValue(c.Flags(), "--failed", "--idempotency-key")
	cli.NotARequiredValue(c.Flags(), "--again")
	cli.GroupFlags(c, "Filters", "failed", "state", "user", "queue", "label", "search", "since", "cause")
	cli.GroupFlags(c, "Resubmitting", "latest", "again", "yes", "idempotency-key")
	cli.GroupFlags(c, "Waiting and output", "wait", "follow", "stderr", "json")
	return c
}

// awaitSkipped waits for the latest resubmission of each skipped driver, unless it is among those that were awaited.
func awaitSkipped(ctx context.Context, cl *client.Client, cf *cli.ClientFlags, skipped []string, awaited map[string]bool) (err error) {
	for _, id := range skipped {
		for !awaited[id] {
			awaited[id] = true
			var d *api.Driver
			failed := newWaiter(cl, cf).do(ctx, func() (err error) {
				d, err = cl.Get(ctx, id)
				return err
			})
			switch {
			case cli.IsNotFound(failed): // it has ended and left the history
			case failed != nil:
				return errors.Join(err, cli.WithExitCode(cli.ExitUnknown, fmt.Errorf("the state of %s is unknown: %w", id, failed)))
			case d.ResubmittedAs != "":
				id = d.ResubmittedAs
			default:
				err = errors.Join(err, (&waitFlags{wait: true}).report(ctx, cl, cf, receipt{id: id}))
			}
		}
	}
	return err
}

// oncePerJob removes the drivers that lead to another selected one, through any number of resubmissions.
func oncePerJob(ctx context.Context, cl *client.Client, drivers []api.Summary) (latest []api.Summary, err error) {
	selected := idSet(drivers)
	repeated := make(map[string]bool) // bridges a resubmission whose record is gone
	for _, d := range drivers {
		repeated[d.ResubmissionOf] = true
	}
	for _, d := range drivers {
		next := d.ResubmittedAs
		for next != "" && !selected[next] && !repeated[next] {
			later, err := cl.Get(ctx, next)
			switch {
			case cli.IsNotFound(err):
				next = ""
			case err != nil:
				return nil, fmt.Errorf("look up the resubmissions of %s: %w", d.ID, err)
			default:
				next = later.ResubmittedAs
			}
		}
		if next == "" {
			latest = append(latest, d)
		}
	}
	return latest, nil
}

// withoutRepeats splits the selected drivers into those to resubmit, and those that the same command may have dealt
// with before. keyed means that the command has an idempotency key.
func (f *filter) withoutRepeats(ctx context.Context, cl *client.Client, drivers []api.Summary, keyed bool) (open []api.Summary, skipped []string, err error) {
	selected := idSet(drivers)
	for _, d := range drivers {
		// With a key, this may be a retry. Only the server can tell, and then returns the same ids as before.
		done := d.ResubmittedAs != "" && !keyed
		if !done && d.ResubmissionOf != "" && d.State == "FINISHED" {
			if done = f.failed || selected[d.ResubmissionOf]; !done {
				if done, err = f.lostOriginal(ctx, cl, d); err != nil {
					return nil, nil, fmt.Errorf("look up the original of %s: %w", d.ID, err)
				}
			}
		}
		if done {
			skipped = append(skipped, d.ID)
		} else {
			open = append(open, d)
		}
	}
	return open, skipped, nil
}

// lostOriginal reports whether the original of d might be selected too, if a full history had not dropped it.
func (f *filter) lostOriginal(ctx context.Context, cl *client.Client, d api.Summary) (bool, error) {
	if at, known := originalSubmittedAt(d); known && f.since > 0 && time.Since(at) > time.Duration(f.since) {
		return false, nil
	}
	if _, err := cl.Get(ctx, d.ResubmissionOf); !cli.IsNotFound(err) {
		return false, err
	}
	full, err := cl.Get(ctx, d.ID)
	if cli.IsNotFound(err) { // it has been dropped as well
		return true, nil
	}
	if err != nil {
		return false, err
	}
	// With a retention time of its own, which both have, the original has expired instead.
	keep, err := sparkconf.KeepFor.Get(sparkconf.New(full.Properties))
	return err != nil || keep == 0, nil
}

// originalSubmittedAt returns the latest time at which the original of d can have been submitted, judging by both
// ids. Only their difference counts, because they have whole seconds in the nodes' time zone.
func originalSubmittedAt(d api.Summary) (at time.Time, known bool) {
	var times [2]time.Time
	for i, id := range []string{d.ResubmissionOf, d.ID} {
		var err error
		if times[i], err = time.Parse("driver-20060102150405-", strings.TrimRight(id, "0123456789")); err != nil {
			return at, false
		}
	}
	return d.SubmittedAt.Add(times[0].Sub(times[1]) + time.Second), true
}

func idSet(drivers []api.Summary) map[string]bool {
	ids := make(map[string]bool, len(drivers))
	for _, d := range drivers {
		ids[d.ID] = true
	}
	return ids
}
