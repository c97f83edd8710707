package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// Resubmissions form chains: a driver's ResubmittedAs names the next driver of the same job, and ResubmissionOf the
// previous one. When filters select the drivers, the command follows these links, so that repeating it does not run a
// job twice. Any record in a chain may already have been deleted from the history.

// resubmitFlags holds the flags of 'resubmit'.
type resubmitFlags struct {
	sel     selection
	waiting waitFlags
	key     string // --idempotency-key
	again   bool
}

// newResubmit returns the 'resubmit' command.
func newResubmit() *cobra.Command {
	var cf cli.ClientFlags
	var f resubmitFlags
	c := &cobra.Command{
		Use:   "resubmit [DRIVER-ID…]",
		Short: "Submit drivers again with their original settings",
		Long: `Submits drivers again with their original settings, and prints the new ids. The new drivers belong to you. But if you
resubmit a teammate's driver, as 'queue allow --stand-in' permits, the new driver belongs to that teammate.

Name the drivers, or select them with filters. A driver that you name is resubmitted even if it was resubmitted before.
If the earlier resubmission has not ended, the command asks for confirmation; in a script, add --yes. Filters select only
drivers that have ended, and the command asks before it resubmits them.

You can repeat a command with filters without running a job twice. If driver A was resubmitted as B, filters skip A. Filters
also skip B if B succeeded. With --wait, the command waits for these earlier resubmissions too.

There is one exception: if your filters match B but not A, which can happen with --since, B runs again although it
succeeded. Add --failed to prevent that.

To repeat jobs that have been resubmitted already, add --again. Each job still runs only once: if the filters match both A
and B, only B is resubmitted.
` + driverIDHelp,
		Example: `  ha-dispatcher resubmit driver-20261217093000-0042

  # Run the latest driver named nightly again, and wait for it
  ha-dispatcher resubmit nightly --latest --wait

  # Rerun everything that failed last night because a disk was full
  ha-dispatcher resubmit --failed --since 12h --cause 'no space left on device'`,
		Args: cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, words []string) error {
			if err := errors.Join(f.sel.check(c, words), f.waiting.check(&cf)); err != nil {
				return err
			}
			if f.waiting.follow && len(words) != 1 {
				return cli.UsageError("--follow prints the output of one driver: name it, or use --wait")
			}
			return cli.WithClient(&cf, func(cl *client.Client) error { return f.run(c, cl, &cf, words) })
		},
	}

	cf.Register(c)
	f.sel.register(c)
	c.Flags().BoolVar(&f.sel.failed, "failed", false, failedUsage)
	c.Flags().BoolVar(&f.again, "again", false, "also select drivers that have been resubmitted already; this can run a job twice")
	f.waiting.register(c.Flags())
	c.Flags().StringVar(&f.key, "idempotency-key", "", keyUsage)
	cli.GroupFlags(c, "Filters", "failed", "state", "user", "queue", "agent", "label", "search", "since", "until", "cause")
	cli.GroupFlags(c, "Resubmitting", "latest", "again", "yes", "idempotency-key")
	cli.GroupFlags(c, "Waiting and output", "wait", "follow", "stderr", "json")
	return c
}

// run resubmits the drivers that names identifies, or else those that the filters select, and reports the results.
func (f *resubmitFlags) run(c *cobra.Command, cl *client.Client, cf *cli.ClientFlags, names []string) (err error) {
	ctx := c.Context()
	words, resubmit := names, cl.Resubmit
	var skipped []string // the IDs of the selected drivers whose job had been resubmitted already
	if len(names) > 0 {
		resubmit = func(ctx context.Context, id, key string) (*api.Resubmission, error) {
			return f.resubmitNamed(ctx, cl, id, key)
		}
	} else {
		words, skipped, err = f.selectByFilter(ctx, cl) // after an error, the skipped drivers are still reported
		if !f.again {
			resubmit = cl.ResubmitOnce // also skips drivers that a concurrent command has just resubmitted
		}
	}
	started := map[string]bool{} // the IDs of the new drivers
	key := cmp.Or(f.key, client.NewKey())
	var toAwait []receipt // reported only after all drivers are submitted
	submitErr := f.sel.forEach(ctx, cl, words, func(id string) error {
		// Each resubmission is a request of its own, and needs its own idempotency key.
		driverKey := key
		if len(names) != 1 {
			driverKey += "-" + id
		}
		reply, err := resubmit(ctx, id, driverKey)
		if err != nil {
			return withRetryHint(err, key)
		}
		if reply.Skipped {
			skipped = append(skipped, id)
			return nil
		}
		started[reply.ID] = true
		rcpt := receipt{id: reply.ID, warnings: reply.Warnings, reply: reply, Repeated: reply.Repeated}
		if f.waiting.wait || f.waiting.follow {
			toAwait = append(toAwait, rcpt)
			return nil
		}
		return f.waiting.report(ctx, cl, cf, rcpt)
	})
	err = errors.Join(submitErr, err)
	if len(skipped) > 0 {
		fmt.Fprintf(c.ErrOrStderr(), "skipped %s whose job had been resubmitted already; 'ha-dispatcher status %s' shows more, "+
			"and --again overrides this\n", wording.Count(float64(len(skipped)), "driver"), skipped[0])
	}
	for _, rcpt := range toAwait {
		err = errors.Join(err, f.waiting.report(ctx, cl, cf, rcpt))
	}
	if f.waiting.wait {
		err = errors.Join(err, awaitSkipped(ctx, cl, cf, skipped, started))
	}
	return err
}

// resubmitNamed resubmits a driver that the user has named. If an earlier resubmission of its job is live, that needs consent.
func (f *resubmitFlags) resubmitNamed(ctx context.Context, cl *client.Client, id, key string) (*api.Resubmission, error) {
	live, err := liveResubmission(ctx, cl, id)
	if err != nil {
		return nil, err
	}
	if live != "" && !f.sel.yes {
		d, err := cl.Get(ctx, id)
		if err != nil {
			return nil, err
		}
		// With the user's key, the driver's successor may be this request's own. ResubmitOnce then returns it, and otherwise
		// starts nothing. It would resubmit a driver that has no successor.
		if f.key != "" && d.ResubmittedAs != "" {
			if reply, err := cl.ResubmitOnce(ctx, id, key); err != nil || !reply.Skipped {
				return reply, err
			}
		}
		warning := "this job has already been resubmitted as " + live + ", which has not ended; another resubmission runs it twice"
		if err := cli.Consent(ctx, "Resubmit it all the same?", warning); err != nil {
			return nil, err
		}
	}
	reply, err := cl.Resubmit(ctx, id, key)
	if err == nil && reply.Skipped { // the cluster remembers the key from ResubmitOnce
		return cl.Resubmit(ctx, id, key+"-again")
	}
	return reply, err
}

// liveResubmission returns a resubmission of the job of the driver id that has not ended and is not being killed, or "".
// That may be id itself.
func liveResubmission(ctx context.Context, cl *client.Client, id string) (string, error) {
	chain, repeated := map[string]bool{}, false // the drivers from id on, and those that they repeat
	for id != "" {
		d, err := cl.Get(ctx, id)
		if cli.IsNotFound(err) { // unless it is the first, this was a resubmission whose record has been deleted
			repeated = len(chain) > 0
			break
		}
		switch {
		case err != nil:
			return "", err
		case d.ResubmissionOf != "" && d.FinishedAt == nil && d.State != string(fsm.DriverKilling):
			return id, nil
		}
		if d.ResubmissionOf != "" {
			chain[d.ResubmissionOf], repeated = true, true
		}
		chain[id] = true
		id = d.ResubmittedAs
	}
	if !repeated {
		return "", nil
	}
	// The chain leaves out a resubmission that was live when the next one was made. Only its own links lead there.
	live := filter{ListOptions: client.ListOptions{States: []string{"QUEUED", "LAUNCHING", "RUNNING", "RETRYING"}}}
	list, err := live.listDrivers(ctx, cl, 0)
	if err != nil {
		return "", err
	}
	for _, d := range list.Drivers {
		if d.ResubmissionOf != "" && (chain[d.ResubmissionOf] || chain[d.ResubmittedAs]) {
			return d.ID, nil
		}
	}
	return "", nil
}

// selectByFilter returns the IDs of the drivers to resubmit, oldest first, once the user has confirmed them. skipped has
// the matching drivers whose job had been resubmitted already. If the cluster no longer keeps all that the filters
// select, it returns the others along with an error.
func (f *resubmitFlags) selectByFilter(ctx context.Context, cl *client.Client) (ids, skipped []string, err error) {
	list, err := f.sel.listDrivers(ctx, cl, 0)
	if err != nil {
		return nil, nil, err
	}
	incomplete := incompleteError(list.CompleteSince)
	drivers, err := eligibleOf(list.Drivers, "resubmit", func(d api.Summary) bool { return d.FinishedAt != nil })
	if err != nil {
		return nil, nil, errors.Join(incomplete, err)
	}
	if f.again {
		drivers, err = latestPerJob(ctx, cl, drivers)
	} else {
		drivers, skipped, err = f.sel.splitRepeats(ctx, cl, drivers, f.key != "")
	}
	if err != nil {
		return nil, nil, err
	}
	selected := len(drivers)
	drivers = slices.DeleteFunc(drivers, func(d api.Summary) bool { return d.Forgotten })
	if gone := selected - len(drivers); gone > 0 {
		incomplete = errors.Join(incomplete, cli.WithExitCode(cli.ExitUnknown, fmt.Errorf(
			"could not resubmit %s of which only the outcome is kept; 'ha-dispatcher list --json' with these filters marks them as forgotten",
			wording.Count(float64(gone), "driver"))))
	}
	ids, err = f.sel.confirm(ctx, "resubmit", drivers)
	slices.Reverse(ids)
	return ids, skipped, cmp.Or(err, incomplete)
}

// awaitSkipped follows each skipped driver to its latest resubmission, and waits for that one. awaited has the drivers
// whose results are already reported. awaitSkipped adds each driver that it visits, so that it reports none twice.
func awaitSkipped(ctx context.Context, cl *client.Client, cf *cli.ClientFlags,
	skipped []string, awaited map[string]bool) (err error) {
	for _, id := range skipped {
		for !awaited[id] {
			awaited[id] = true
			var d *api.Driver
			getErr := newWaiter(cl, cf).withRetry(ctx, func() (err error) {
				d, err = cl.Get(ctx, id)
				return err
			})
			switch {
			case cli.IsNotFound(getErr): // the driver has ended, and its record is deleted
			case getErr != nil:
				return errors.Join(err, cli.WithExitCode(cli.ExitUnknown, fmt.Errorf("the state of %s is unknown: %w", id, getErr)))
			case d.ResubmittedAs != "":
				id = d.ResubmittedAs
			default:
				err = errors.Join(err, (&waitFlags{wait: true}).report(ctx, cl, cf, receipt{id: id}))
			}
		}
	}
	return err
}

// latestPerJob keeps only the latest selected driver of each chain, for --again. It removes every driver that leads to
// another one in drivers, through any number of resubmissions.
func latestPerJob(ctx context.Context, cl *client.Client, drivers []api.Summary) (latest []api.Summary, err error) {
	selected := idSet(drivers)
	// originals has the drivers of which a selected one is a resubmission. Reaching one of them is as good as
	// reaching that selected driver, and works even if the original's record is deleted.
	originals := make(map[string]bool)
	for _, d := range drivers {
		originals[d.ResubmissionOf] = true
	}
	for _, d := range drivers {
		next := d.ResubmittedAs
		for next != "" && !selected[next] && !originals[next] {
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

// splitRepeats splits the selected drivers into those to resubmit, and the IDs of those to skip because an earlier run
// of the same command may have dealt with them. hasKey means that --idempotency-key is set.
//
// A driver is skipped if it has been resubmitted. A successful resubmission is skipped with --failed, or if its
// original is selected too or may have been.
func (f *filter) splitRepeats(ctx context.Context, cl *client.Client, drivers []api.Summary,
	hasKey bool) (pending []api.Summary, skipped []string, err error) {
	selected := idSet(drivers)
	for _, d := range drivers {
		// With a key, the command may be a retry. Only the server can tell, and it then returns the same IDs as before.
		skip := d.ResubmittedAs != "" && !hasKey
		if !skip && d.ResubmissionOf != "" && d.State == "FINISHED" {
			skip = f.failed || selected[d.ResubmissionOf]
			if !skip {
				if skip, err = f.originalWasEvicted(ctx, cl, d); err != nil {
					return nil, nil, fmt.Errorf("look up the original of %s: %w", d.ID, err)
				}
			}
		}
		if skip {
			skipped = append(skipped, d.ID)
		} else {
			pending = append(pending, d)
		}
	}
	return pending, skipped, nil
}

// originalWasEvicted reports whether the original of d is missing because the history was full, and might otherwise
// have been selected too. An original that is too old for --since does not count.
func (f *filter) originalWasEvicted(ctx context.Context, cl *client.Client, d api.Summary) (bool, error) {
	since, _, _ := f.period.times() // listDrivers has checked it
	if at, known := originalSubmittedAt(d); known && at.Before(since) {
		return false, nil
	}
	if _, err := cl.Get(ctx, d.ResubmissionOf); !cli.IsNotFound(err) {
		return false, err
	}
	full, err := cl.Get(ctx, d.ID)
	if cli.IsNotFound(err) { // d has been evicted as well
		return true, nil
	}
	if err != nil {
		return false, err
	}
	// A resubmission has the retention time of its original. If one is set, the original has expired and was not
	// evicted.
	keep, err := sparkconf.KeepFor.Get(sparkconf.New(full.Properties))
	return err != nil || keep == 0, nil
}

// originalSubmittedAt returns the latest time at which the original of d can have been submitted, judging by the times
// in the two IDs. It uses only their difference, because they are in the nodes' time zone, and adds a second, because
// they are truncated. known is false if an ID has another format.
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
