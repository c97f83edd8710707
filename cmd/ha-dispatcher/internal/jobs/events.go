package jobs

import (
	"context"
	"fmt"
	"math"
	"os"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// newEvents returns the 'events' command.
func newEvents() *cobra.Command {
	var cf cli.ClientFlags
	var since uint64
	var find finder
	c := cf.Command("events [DRIVER-ID]", "Follow changes of drivers, applications and nodes", cobra.MaximumNArgs(1),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			if len(args) > 0 {
				return printDriverEvents(ctx, cl, find, args[0], since, asJSON)
			}
			if !cf.Flags.Changed("since") {
				since = client.FromNow
			}
			return streamEvents(ctx, cl, since, func(e *api.Event) (bool, error) { return true, printEvent(e, asJSON) })
		})
	c.Long = `Prints events as they happen, until you stop it. With --json, each line is an object.

With DRIVER-ID, the command starts with that driver's past events, and stops when the driver has ended. The cluster remembers
only its latest 4096 events.
` + driverIDHelp
	c.Example = `  # Watch the whole cluster
  ha-dispatcher events

  # Follow one driver until it ends
  ha-dispatcher events driver-20261217093000-0042`
	find.register(c.Flags())
	c.Flags().Uint64Var(&since, "since", 0, "print events after this number (default: only new ones, or all events of one driver)")
	return c
}

// streamEvents calls show for each event after the number since, until show returns false or an error. The end of ctx
// is not an error, because an interrupt is the usual way to stop the command.
func streamEvents(ctx context.Context, cl *client.Client, since uint64, show func(*api.Event) (more bool, err error)) error {
	for e, err := range cl.Events(ctx, since) {
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		if more, err := show(&e); err != nil || !more {
			return err
		}
	}
	return nil
}

// printDriverEvents prints the events of the driver that word identifies, starting after the number since, until the
// driver has ended.
//
// It filters the event stream of the whole cluster, which never ends. For a live driver, it stops at the event that
// ends the driver. For a driver that has already ended, the servers may no longer have that event, so it stops at the
// cluster's current change number.
func printDriverEvents(ctx context.Context, cl *client.Client, find finder, word string, since uint64, asJSON bool) error {
	id, err := find.resolve(ctx, cl, word)
	if err != nil {
		return err
	}
	d, err := cl.Get(ctx, id)
	if err != nil {
		return err
	}
	ended := d.FinishedAt != nil
	lastChange := uint64(math.MaxUint64) // number of the last event to read
	if ended {
		list, err := cl.List(ctx, client.ListOptions{Limit: 1})
		if err != nil {
			return err
		}
		lastChange = list.Change
	}
	numShown := 0
	if since < lastChange {
		err = streamEvents(ctx, cl, since, func(e *api.Event) (bool, error) {
			switch {
			case e.Type == api.EventReset:
				// Events were missed, and the driver's end may be among them.
				d, err := cl.Get(ctx, id)
				return err == nil && d.FinishedAt == nil, err
			case !ended && (e.Type == api.EventPolicy || e.Type == api.EventCluster):
				// A change of its queue or of a token may have hidden the driver, whose end would then never arrive.
				if _, err := cl.Lookup(ctx, id); cli.IsNotFound(err) {
					return false, err
				}
				return true, nil
			case e.ID != id:
				return e.Change < lastChange, nil
			}
			numShown++
			endsDriver := e.Driver != nil && e.Driver.FinishedAt != nil
			return e.Change < lastChange && (ended || !endsDriver), printEvent(e, asJSON)
		})
	}
	if err == nil && numShown == 0 && ended {
		if since > 0 {
			return fmt.Errorf("%s has ended, and the servers have none of its events after number %d: leave out --since to see all",
				id, since)
		}
		err = fmt.Errorf("%s has ended, and the servers no longer have its events: 'ha-dispatcher status %[1]s' shows its attempts", id)
	}
	return err
}

// printEvent prints an event as one line of text or JSON.
func printEvent(e *api.Event, asJSON bool) error {
	if asJSON {
		return cli.PrintJSONLine(os.Stdout, e)
	}
	_, err := fmt.Printf("%s  %-9s %-10s %s  %s → %s  %s\n",
		e.At.Local().Format("15:04:05.000"), e.Type, e.Event, e.ID, e.From, e.To, cli.Plain(e.Reason))
	return err
}
