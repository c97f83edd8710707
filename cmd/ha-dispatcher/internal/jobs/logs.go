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
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/jobs/logtime"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// logFlags select the output of a task.
type logFlags struct {
	client.LogOptions
	tail int
}

func (f *logFlags) register(c *cobra.Command, follow string) {
	fl := c.Flags()
	fl.BoolVar(&f.Stderr, "stderr", false, "print stderr instead of stdout")
	fl.BoolVarP(&f.Follow, "follow", "f", false, follow)
	fl.IntVarP(&f.tail, "tail", "n", 0, "print only this many lines from the end (default: all)")
}

// options converts the flags of c to log options.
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
` + aboutDriverIDs,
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
			if o.Attempt < 0 || o.Attempt == 0 && c.Flags().Changed("attempt") {
				return cli.UsageError("--attempt: attempts are counted from 1")
			}
			return cli.WithClient(&cf, func(cl *client.Client) error {
				err := driverLogs(c.Context(), cl, find, args[0], time.Duration(since), o)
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
	c.Flags().String("mesos", "", "")
	_ = c.Flags().MarkDeprecated("mesos", "the servers read the output from Mesos") // fails only for an unknown flag
	find.register(c.Flags())
	c.Flags().Var(&since, "since", "print only what was written within this time, such as 10m, if the lines start with timestamps")
	c.Flags().IntVar(&f.Attempt, "attempt", 0, "print only the attempt with this number, as in 'status' (default: the latest)")
	return cli.Lenient(c)
}

// driverLogs prints the output of the driver that word identifies. If since is 0, it prints all of it.
func driverLogs(ctx context.Context, cl *client.Client, find finder, word string, since time.Duration, o client.LogOptions) error {
	logs := func(id string) error {
		if since > 0 {
			return logsSince(ctx, cl, id, time.Now().Add(-since), o)
		}
		return cl.Logs(ctx, os.Stdout, id, o)
	}
	err := logs(word)
	if !cli.IsNotFound(err) {
		return err
	}
	id, unknown := find.driver(ctx, cl, word)
	if unknown != nil || id == word { // or only the attempt is missing
		return cmp.Or(unknown, err)
	}
	return logs(id)
}

// logsSince prints a driver's output, starting at the first line with a timestamp after since.
func logsSince(ctx context.Context, cl *client.Client, id string, since time.Time, o client.LogOptions) error {
	d, err := cl.Get(ctx, id)
	if err != nil {
		return err
	}
	var a api.Attempt
	for _, other := range d.Attempts {
		if o.Attempt == 0 || o.Attempt == other.Number {
			a = other
		}
	}
	if a.EndedAt != nil && a.EndedAt.Before(since) && (!o.Follow || d.FinishedAt != nil) {
		return nil
	}
	started := cmp.Or(a.StartedAt, a.LaunchedAt)
	if started == nil || started.After(since) {
		return cl.Logs(ctx, os.Stdout, id, o)
	}
	sample, err := sampleLogs(ctx, cl, id, &a, o)
	if err != nil && !o.Follow {
		return err
	}
	if err != nil { // the agent may return, or the next attempt may start
		o.Notice(fmt.Errorf("--since is ignored: %w", err))
		return cl.Logs(ctx, os.Stdout, id, o)
	}
	w := logtime.NewFilter(os.Stdout, since, sample, func(warning string) { fmt.Fprintln(os.Stderr, warning) })
	err = cl.Logs(ctx, w, id, o)
	return cmp.Or(err, w.Flush())
}

// sampleLogs reads enough of the end of an attempt's output to find its last timestamp.
func sampleLogs(ctx context.Context, cl *client.Client, id string, a *api.Attempt, o client.LogOptions) (sample *logtime.Sample, err error) {
	tails := []int{1000, math.MaxInt32}
	if o.Tail != nil {
		tails = []int{*o.Tail}
	}
	for _, tail := range tails {
		sample = &logtime.Sample{Launched: *cmp.Or(a.LaunchedAt, a.StartedAt), Written: *cmp.Or(a.EndedAt, new(time.Now()))}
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
				err := withApp(c.Context(), cl, args[0], func(id string) error { return cl.ExecutorLogs(c.Context(), os.Stdout, id, args[1], o) })
				if c.Context().Err() != nil {
					return nil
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
	return cli.Lenient(c)
}

func printNotice(err error) { fmt.Fprintln(os.Stderr, "continuing:", cli.Plain(err.Error())) }
