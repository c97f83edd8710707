package jobs

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// newStatus returns the 'status' command.
func newStatus() *cobra.Command {
	var cf cli.ClientFlags
	var wait bool
	var opts statusOptions
	var find finder
	c := &cobra.Command{
		Use:   "status DRIVER-ID…",
		Short: "Show the state, settings and attempts of drivers",
		Long: `Shows a driver's state, its settings and all of its attempts. Use it to find out why a driver is waiting or has failed.
Passwords are hidden. For 30 days after a driver's record is deleted, you can still see how the driver ended if you give its
full id.
` + driverIDHelp,
		Example: `  ha-dispatcher status driver-20261217093000-0042

  # Watch the latest driver named nightly until it ends
  ha-dispatcher status --watch nightly --latest

  # Wait for a driver, and fail unless it succeeds
  ha-dispatcher status --wait driver-20261217093000-0042`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if wait && opts.watch {
				return cli.UsageError("choose --wait, which prints a driver once it has ended, or --watch, which prints each change")
			}
			opts.asJSON = cf.JSON
			opts.run = opts.run || cli.IsTerminal(os.Stdout) // no script reads a terminal, so it can have more rows
			return cli.WithClient(&cf, func(cl *client.Client) error {
				if wait {
					return awaitStatuses(c.Context(), cl, &cf, find, args, opts)
				}
				for i, name := range args {
					id, err := find.resolve(c.Context(), cl, name)
					if err != nil {
						return err
					}
					if i > 0 && !cf.JSON {
						fmt.Println()
					}
					if err := showStatus(c.Context(), cl, id, opts); err != nil {
						return err
					}
				}
				return nil
			})
		},
	}

	cf.Register(c)
	cf.RegisterStale(c)
	find.register(c.Flags())
	c.Flags().BoolVarP(&opts.watch, "watch", "w", false, "show each change until the driver has ended")
	c.Flags().BoolVar(&wait, "wait", false, waitUsage)
	c.Flags().BoolVar(&opts.cost, "cost", false, "also show the core-hours and GiB-hours of the driver and its executors")
	c.Flags().BoolVar(&opts.run, "run", false, "show the driver's run name and generation even if the output is not a terminal")
	return c
}

// awaitStatuses implements 'status --wait'. It prints each driver that words name once the driver has ended, and
// returns an error unless all have succeeded.
func awaitStatuses(ctx context.Context, cl *client.Client, cf *cli.ClientFlags, find finder, words []string, opts statusOptions) error {
	w := newWaiter(cl, cf)
	w.awaitingFirstContact = true
	ids := make([]string, len(words))
	// Resolve all names before waiting for any driver, because a name may later refer to a newer driver.
	for i, word := range words {
		err := w.withRetry(ctx, func() (err error) {
			ids[i], err = find.resolve(ctx, cl, word)
			return err
		})
		if err != nil {
			return unknownStateError(ctx, word, cli.Explain(err))
		}
	}
	var failures []error
	for i, id := range ids {
		d, err := newWaiter(cl, cf).awaitFinalReason(ctx, id)
		if err != nil {
			return unknownStateError(ctx, id, fmt.Errorf("the state of %s is unknown: %w", id, err))
		}
		failures = append(failures, checkSucceeded(d))
		if cf.JSON {
			failures = append(failures, cli.PrintJSON(os.Stdout, d))
			continue
		}
		if i > 0 {
			fmt.Println()
		}
		failures = append(failures, printDriver(os.Stdout, opts.selectRows(d)))
	}
	return errors.Join(failures...)
}

// statusOptions are the values of --watch, --cost, --run and --json.
type statusOptions struct{ watch, cost, run, asJSON bool }

// selectRows returns a copy of d without the fields whose rows were not requested.
func (o statusOptions) selectRows(d *api.Driver) *api.Driver {
	shown := *d
	if !o.cost {
		shown.Cost = nil
	}
	if !o.run {
		shown.RunName, shown.RunGeneration = "", ""
	}
	return &shown
}

// showStatus prints a driver. With opts.watch, it polls once a second, and prints the driver again after each change,
// until the driver has ended and the reason is final.
func showStatus(ctx context.Context, cl *client.Client, id string, opts statusOptions) error {
	watch, asJSON := opts.watch, opts.asJSON
	var lastPrinted []byte // the JSON of the version that was printed last
	for {
		d, err := cl.Lookup(ctx, id)
		if lastPrinted != nil && ctx.Err() != nil {
			return nil // interrupted by the user
		}
		if err != nil {
			return err
		}
		// The cost grows all the time, so it counts as a change only with --cost. JSON output always includes it.
		shown := opts.selectRows(d)
		if current, _ := json.Marshal(shown); !bytes.Equal(current, lastPrinted) {
			if watch && !asJSON && cli.IsTerminal(os.Stdout) {
				fmt.Print("\x1b[H\x1b[2J") // clear the screen
			} else if lastPrinted != nil && !asJSON {
				fmt.Println()
			}
			lastPrinted = current
			switch {
			case !asJSON:
				err = printDriver(os.Stdout, shown)
			case watch:
				err = cli.PrintJSONLine(os.Stdout, d)
			default:
				err = cli.PrintJSON(os.Stdout, d)
			}
		}
		if err != nil || !watch || (d.FinishedAt != nil && hasFinalReason(d)) {
			return err
		}
		retry.Sleep(ctx, time.Second)
	}
}

// printDriver prints a driver's fields, then a table of its attempts, and then the output of its latest failure.
func printDriver(out *os.File, d *api.Driver) error {
	w := cli.NewTable(out)
	row := func(name string, value any) { fmt.Fprintf(w, "%s\t%s\n", name, cli.Plain(fmt.Sprint(value))) }
	row("id", d.ID)
	// Bypass row, which would escape the color codes.
	fmt.Fprintf(w, "state\t%s\n", stateColorizer(out)(d.State))
	optionalRow(row, "reason", d.Reason)
	if d.Waiting != nil {
		row("waiting", d.Waiting.Reason)
	}
	if d.Forgotten {
		row("record", "deleted; only the outcome is kept")
		optionalRow(row, "name", d.Name)
		optionalRow(row, "queue", d.Queue)
		optionalRow(row, "labels", d.Labels)
		optionalRow(row, "agent", cmp.Or(d.AgentHost, d.AgentID))
	} else {
		row("name", d.Name)
		linkRows(row, d.WebUIURL, d.HistoryURL)
		row("queue", d.Queue)
		row("cores, memory", fmt.Sprintf("%g, %d MiB", d.Cores, d.MemMiB))
	}
	if d.Cost != nil {
		row("cost", d.Cost)
	}
	if !d.Forgotten {
		row("supervised", d.Supervise)
		LimitRows(row, d.MaxRetries, d.MaxRunTimeMs, d.MaxQueueTimeMs)
	}
	optionalRow(row, "run name", d.RunName)
	optionalRow(row, "run generation", d.RunGeneration)
	submitted := d.SubmittedAt.Local().Format(time.DateTime)
	if d.User != "" {
		submitted += " by " + d.User
	}
	row("submitted", submitted)
	if d.NextRetryAt != nil {
		row("next attempt", d.NextRetryAt.Local().Format(time.DateTime))
	}
	if d.FinishedAt != nil {
		row("ended", d.FinishedAt.Local().Format(time.DateTime))
	}
	optionalRow(row, "resubmission of", d.ResubmissionOf)
	optionalRow(row, "resubmitted as", d.ResubmittedAs)
	submissionRows(row, d)
	// Flush here, so that the table of attempts gets its own column widths.
	if err := w.Flush(); err != nil || len(d.Attempts) == 0 {
		return err
	}
	writeAttempts(w, d.Attempts)
	if err := w.Flush(); err != nil {
		return err
	}
	return printFailure(out, d.Attempts)
}

// writeAttempts writes a header and a row for each attempt, with tabs between the cells.
func writeAttempts(w io.Writer, attempts []api.Attempt) {
	fmt.Fprintln(w, "\nATTEMPT\tTASK\tAGENT\tSTARTED\tENDED\tSTATUS")
	for _, a := range attempts {
		status := ""
		if a.Status != nil {
			status = a.Status.State
		}
		if a.Reason != "" {
			status += " " + cli.Plain(a.Reason)
		}
		fmt.Fprintf(w, "%d\t%s\t%s\t%s\t%s\t%s\n",
			a.Number, a.TaskID, cmp.Or(a.AgentHost, a.AgentID), timeOfDay(a.StartedAt), timeOfDay(a.EndedAt), status)
	}
}

// submissionRows calls row for each part of a driver's submission, using spark-submit's terms.
func submissionRows(row func(name string, value any), d *api.Driver) {
	commandKey := sparkconf.DriverCommand.Name
	optionalRow(row, "command", d.Properties[commandKey])
	optionalRow(row, "application", d.AppResource)
	optionalRow(row, "main class", d.MainClass)
	optionalRow(row, "arguments", shellJoin(d.AppArgs))
	for _, list := range []struct {
		name   string
		values map[string]string
	}{
		{"property", d.Properties}, {"environment", d.Environment},
	} {
		for _, key := range slices.Sorted(maps.Keys(list.values)) {
			if key != commandKey {
				row(list.name, key+"="+list.values[key])
			}
		}
	}
}

// shellJoin joins words into a command line, and quotes those that a shell would split or expand.
func shellJoin(words []string) string {
	needsQuotes := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_./:=,+@%", r)
	}
	out := make([]string, len(words))
	for i, word := range words {
		out[i] = word
		if word == "" || strings.ContainsFunc(word, needsQuotes) {
			out[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(out, " ")
}

// printFailure prints the excerpt of standard error from the latest failed attempt that has one.
func printFailure(out io.Writer, attempts []api.Attempt) error {
	for _, a := range slices.Backward(attempts) {
		if a.Failure == nil || a.Failure.Stderr == "" {
			continue
		}
		text := fmt.Sprintf("\nAttempt %d failed, with this output:\n", a.Number)
		for line := range strings.SplitSeq(a.Failure.Stderr, "\n") {
			text += "  " + cli.Plain(strings.ReplaceAll(line, "\t", "    ")) + "\n"
		}
		_, err := io.WriteString(out, text)
		return err
	}
	return nil
}
