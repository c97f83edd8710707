package jobs

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// logFlags are the flags that 'logs' and 'apps logs' share. They select which output of a task to print.
type logFlags struct {
	client.LogOptions
	tail int // --tail, which becomes LogOptions.Tail only if the flag is given
}

// register declares the flags on c. followUsage is the help text of --follow, which differs between the commands.
func (f *logFlags) register(c *cobra.Command, followUsage string) {
	fl := c.Flags()
	fl.BoolVar(&f.Stderr, "stderr", false, "print stderr instead of stdout")
	fl.BoolVarP(&f.Follow, "follow", "f", false, followUsage)
	fl.IntVarP(&f.tail, "tail", "n", 0, "print only this many lines from the end (default: all)")
}

// options validates the flags of c, and returns them as options for the client.
func (f *logFlags) options(c *cobra.Command) (client.LogOptions, error) {
	o := f.LogOptions
	if c.Flags().Changed("tail") {
		if f.tail < 0 {
			return o, cli.UsageError("--tail must not be negative")
		}
		o.Tail = &f.tail
	}
	o.Notice = printNotice
	return o, nil
}

// newLogs returns the 'logs' command.
func newLogs() *cobra.Command {
	var cf cli.ClientFlags
	var f logFlags
	var find finder
	var since cli.Age
	c := &cobra.Command{
		Use:   "logs DRIVER-ID",
		Short: "Print the output of a driver",
		Long: `Prints what a driver wrote to stdout or stderr, byte for byte. The output is available until Mesos deletes the driver's
sandbox.
` + driverIDHelp,
		Example: `  # Print the last 100 lines, and keep printing
  ha-dispatcher logs -n 100 -f driver-20261217093000-0042

  # See why the first attempt failed
  ha-dispatcher logs --stderr --attempt 1 driver-20261217093000-0042

  # Print the last ten minutes of the latest driver named nightly
  ha-dispatcher logs --stderr --since 10m nightly --latest`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			o, err := f.options(c)
			if err != nil {
				return err
			}
			if o.Attempt < 0 || (o.Attempt == 0 && c.Flags().Changed("attempt")) {
				return cli.UsageError("--attempt: attempts are counted from 1")
			}
			return cli.WithClient(&cf, func(cl *client.Client) error {
				err := printDriverLogs(c.Context(), cl, find, args[0], time.Duration(since), o)
				if c.Context().Err() != nil {
					return nil // interrupted by the user
				}
				return err
			})
		},
	}

	cf.RegisterWithoutJSON(c)
	cf.RegisterStale(c)
	f.register(c, "keep printing until the driver has ended, through all retries")
	find.register(c.Flags())
	c.Flags().Var(&since, "since", "print only what was written within this time, such as 10m, if the lines start with timestamps")
	c.Flags().IntVar(&f.Attempt, "attempt", 0, "print only the attempt with this number, as in 'status' (default: the latest)")
	return c
}

// printDriverLogs prints the output of the driver that word identifies. It first tries word as an ID, and resolves it
// as a name or prefix only if that finds nothing. since is the value of --since, or 0 to print everything.
func printDriverLogs(ctx context.Context, cl *client.Client, find finder, word string, since time.Duration, o client.LogOptions) error {
	printLogs := func(id string) error {
		if since > 0 {
			return printLogsSince(ctx, cl, id, time.Now().Add(-since), o)
		}
		return cl.Logs(ctx, os.Stdout, id, o)
	}
	err := printLogs(word)
	if !cli.IsNotFound(err) {
		return err
	}
	id, findErr := find.resolve(ctx, cl, word)
	// If word was the ID after all, the driver exists and err is about something else, such as the attempt.
	if findErr != nil || id == word {
		return cmp.Or(findErr, err)
	}
	return printLogs(id)
}

// printLogsSince prints a driver's output from the time since on. Mesos does not record when each line was written, so
// a timeFilter judges by the timestamps in the lines. That is needed only for an attempt that was running at since.
func printLogsSince(ctx context.Context, cl *client.Client, id string, since time.Time, o client.LogOptions) error {
	d, err := cl.Get(ctx, id)
	if err != nil {
		return err
	}
	// Find the attempt of --attempt, or else the latest.
	var attempt api.Attempt
	for _, candidate := range d.Attempts {
		if o.Attempt == 0 || o.Attempt == candidate.Number {
			attempt = candidate
		}
	}
	// All output is too old, and there is no later attempt to follow.
	if attempt.EndedAt != nil && attempt.EndedAt.Before(since) && (!o.Follow || d.FinishedAt != nil) {
		return nil
	}
	// All output is recent enough if the attempt started after since, or has yet to start.
	started := cmp.Or(attempt.StartedAt, attempt.LaunchedAt)
	if started == nil || started.After(since) {
		return cl.Logs(ctx, os.Stdout, id, o)
	}
	sample, err := sampleLogs(ctx, cl, id, &attempt, o)
	if err != nil && !o.Follow {
		return err
	}
	// With --follow, go on without the filter, because the agent may return or the next attempt may start.
	if err != nil {
		o.Notice(fmt.Errorf("--since is ignored: %w", err))
		return cl.Logs(ctx, os.Stdout, id, o)
	}
	w := newTimeFilter(os.Stdout, since, sample, func(warning string) { fmt.Fprintln(os.Stderr, warning) })
	err = cl.Logs(ctx, w, id, o)
	return cmp.Or(err, w.Flush())
}

// sampleLogs reads enough of the end of an attempt's output to find its last timestamp. It tries the last 1,000 lines,
// and then all of them. With --tail, it reads exactly the lines that will be printed.
func sampleLogs(ctx context.Context, cl *client.Client, id string, a *api.Attempt,
	o client.LogOptions) (sample *timeSample, err error) {
	tails := []int{1000, math.MaxInt32}
	if o.Tail != nil {
		tails = []int{*o.Tail}
	}
	for _, tail := range tails {
		launched := cmp.Or(a.LaunchedAt, a.StartedAt)
		sample = &timeSample{Launched: *launched, Written: time.Now()}
		if a.EndedAt != nil {
			sample.Written = *a.EndedAt
		}
		err = cl.Logs(ctx, sample, id, client.LogOptions{
			Stderr: o.Stderr, Attempt: a.Number, Tail: &tail,
			Modified: func(at time.Time) { sample.Written, sample.Exact = at, true },
		})
		if err != nil || sample.End() {
			break
		}
	}
	return sample, err
}

// newAppLogs returns the 'apps logs' command.
func newAppLogs() *cobra.Command {
	var cf cli.ClientFlags
	var f logFlags
	c := &cobra.Command{
		Use:   "logs APP-ID EXECUTOR-ID",
		Short: "Print the output of an executor",
		Long: `Prints what an executor wrote to stdout or stderr, byte for byte. The output is available until Mesos deletes the
executor's sandbox.

If you give a driver's id as APP-ID, the command uses that driver's latest application.`,
		Example: `  # Follow the log of executor 0
  ha-dispatcher apps logs --stderr -n 100 -f nightly-7f3a 0`,
		Args: cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			o, err := f.options(c)
			if err != nil {
				return err
			}
			return cli.WithClient(&cf, func(cl *client.Client) error {
				err := withApp(c.Context(), cl, args[0], func(id string) error {
					return cl.ExecutorLogs(c.Context(), os.Stdout, id, args[1], o)
				})
				if c.Context().Err() != nil {
					return nil // interrupted by the user
				}
				if cli.IsNotFound(err) {
					err = fmt.Errorf("%w\n'ha-dispatcher apps' lists the applications, and 'ha-dispatcher apps executors APP-ID' their executors", err)
				}
				return err
			})
		},
	}

	cf.RegisterWithoutJSON(c)
	f.register(c, "keep printing until the executor has ended")
	return c
}

// printNotice tells the user why output is missing or late. It is meant for client.LogOptions.Notice.
func printNotice(err error) { fmt.Fprintln(os.Stderr, "continuing:", cli.Plain(err.Error())) }
