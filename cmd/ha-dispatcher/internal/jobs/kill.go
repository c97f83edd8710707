package jobs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// newKill returns the 'kill' command.
func newKill() *cobra.Command {
	var cf cli.ClientFlags
	var sel selection
	var wait, giveUp bool
	c := &cobra.Command{
		Use:   "kill [DRIVER-ID…]",
		Short: "Kill drivers",
		Long: `Kills drivers, whether they are waiting or running. Name them, or select them with filters. With filters, the command asks
before it kills anything.
` + driverIDHelp + `

Some drivers stay KILLING while their agent is unreachable: those with a --run-name, those that are being replaced, and runs
of schedules that don't allow overlaps. --give-up ends them immediately. First make sure that the agent's host is down, or two
copies of the job may run at the same time.

With --json, the command prints one line for each driver that was killed.`,
		Example: `  ha-dispatcher kill driver-20261217093000-0042

  # Kill the latest driver named clicks, and wait until it has ended
  ha-dispatcher kill --wait clicks --latest

  # Kill everything that is waiting in a queue
  ha-dispatcher kill --queue nightly --state QUEUED`,
		Args: cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, words []string) error {
			if err := sel.check(c, words); err != nil {
				return err
			}
			return cli.WithClient(&cf, func(cl *client.Client) error {
				if len(words) == 0 {
					list, err := sel.listDrivers(c.Context(), cl, 0)
					if err != nil {
						return err
					}
					active, err := eligibleOf(list.Drivers, "kill", func(d api.Summary) bool { return d.FinishedAt == nil })
					if err != nil {
						return err
					}
					if words, err = sel.confirm(c.Context(), "kill", active); err != nil {
						return err
					}
				}
				kill := cl.Kill
				if giveUp {
					kill = cl.GiveUp
				}
				var killed []string
				err := sel.forEach(c.Context(), cl, words, func(id string) error {
					reply, err := kill(c.Context(), id, client.NewKey())
					// With --wait, the user only wants the driver to be gone, so it may have ended already.
					if err != nil && (!wait || !endedBeforeKill(c.Context(), cl, id, err)) {
						return err
					}
					killed = append(killed, id)
					if cf.JSON {
						return cli.PrintJSONLine(os.Stdout, reply)
					}
					_, err = fmt.Printf("%s: %s\n", id, reply.Message)
					return err
				})
				if wait {
					err = errors.Join(err, awaitKilled(c.Context(), cl, &cf, killed))
				}
				return err
			})
		},
	}

	cf.Register(c)
	sel.register(c)
	c.Flags().BoolVar(&wait, "wait", false, "wait until the drivers have ended; "+
		"it is not an error to name a driver that has already ended")
	c.Flags().BoolVar(&giveUp, "give-up", false, "end drivers whose agent is unreachable, although they may still be running there")
	cli.GroupFlags(c, "Filters", "state", "user", "queue", "agent", "label", "search", "since", "until", "cause")
	cli.GroupFlags(c, "Killing", "latest", "yes", "wait", "give-up", "json")
	return c
}

// endedBeforeKill reports whether err, the result of a kill, means that the driver had already ended. In Spark's
// protocol, a refusal has the status 200 whatever its reason, so endedBeforeKill reads the driver to find out.
func endedBeforeKill(ctx context.Context, c *client.Client, id string, err error) bool {
	if apiErr, ok := errors.AsType[*client.APIError](err); !ok || apiErr.Status != http.StatusOK {
		return false
	}
	d, err := c.Get(ctx, id)
	return hasEnded(d, err) // if the read fails, the refusal stands
}

// awaitKilled waits until all the killed drivers in ids have ended.
//
// A driver that was never launched may have been submitted with --replace. It ends at once, but its job still runs
// until the drivers that it was to replace have ended too. So awaitKilled also waits for the KILLING drivers that have
// the user and name of such a driver, except for runs of schedules.
func awaitKilled(ctx context.Context, c *client.Client, cf *cli.ClientFlags, ids []string) error {
	w := newWaiter(c, cf)
	w.progress.out = io.Discard
	type job struct{ user, name string }
	unlaunched := map[job]bool{}
	for _, id := range ids {
		d, err := awaitKilledDriver(ctx, w, id)
		if err != nil {
			return err
		}
		if d != nil && d.AttemptCount == 0 && d.Name != "" && d.Schedule == "" {
			unlaunched[job{d.User, d.Name}] = true
		}
	}
	if len(unlaunched) == 0 {
		return nil
	}
	var replaced []string
	err := w.withRetry(ctx, func() error {
		for d, err := range c.Drivers(ctx, client.ListOptions{States: []string{string(fsm.DriverKilling)}}) {
			if err != nil {
				return err
			}
			if unlaunched[job{d.User, d.Name}] && d.Schedule == "" {
				replaced = append(replaced, d.ID)
			}
		}
		return nil
	})
	if err != nil {
		return cli.WithExitCode(cli.ExitUnknown,
			fmt.Errorf("it is unknown whether an earlier driver of the same name is still shutting down: %w", err))
	}
	for _, id := range replaced {
		if _, err := awaitKilledDriver(ctx, w, id); err != nil {
			return err
		}
	}
	return nil
}

// awaitKilledDriver returns a killed driver once it has ended, or nil if its record has been deleted. Its errors have
// the exit code cli.ExitUnknown, because the kill is committed.
func awaitKilledDriver(ctx context.Context, w *waiter, id string) (*api.Driver, error) {
	switch d, err := w.awaitEnd(ctx, id); {
	case hasEnded(d, err):
		return d, nil
	case ctx.Err() != nil:
		return nil, cli.WithExitCode(cli.ExitUnknown, fmt.Errorf("stopped waiting, but %s is still being killed", id))
	default:
		return nil, cli.WithExitCode(cli.ExitUnknown, fmt.Errorf("%s is being killed, but it is unknown whether it has ended: %w", id, err))
	}
}
