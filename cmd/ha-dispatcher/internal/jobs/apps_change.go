package jobs

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// This file has the subcommands of 'apps' that change an application. Each returns once its change is committed,
// without waiting for the leader to carry it out in Mesos.

// newAppStop returns the 'apps stop' command.
func newAppStop() *cobra.Command {
	var reason string
	var force bool
	c := appCommand("stop APP-ID", "Stop an application and its executors", cobra.ExactArgs(1),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			if force {
				return forceStop(ctx, cl, args[0], reason, asJSON)
			}
			if err := cl.StopApp(ctx, args[0], reason); err != nil {
				return err
			}
			return printCommitted(asJSON, args[0], "is being stopped")
		})
	c.Example = "  ha-dispatcher apps stop nightly-7f3a --reason 'reads the wrong table'"
	c.Flags().StringVar(&reason, "reason", "", "reason to show in the application's status and events (default: who stopped it)")
	c.Flags().BoolVar(&force, "force", false, "end the application without waiting for Mesos; "+
		"its executors may keep running (operators only)")
	cli.Optional(c.Flags(), "reason")
	return c
}

// forceStop ends an application without waiting for Mesos. It reads the application first, in order to name the
// framework that the operator may have to tear down.
func forceStop(ctx context.Context, cl *client.Client, id, reason string, asJSON bool) error {
	a, err := cl.App(ctx, id)
	if err != nil {
		return err
	}
	if a.State == api.AppStopped {
		return printCommitted(asJSON, id, "had already ended")
	}
	if err := cl.ForceStopApp(ctx, id, reason); err != nil {
		return err
	}
	fmt.Fprintln(os.Stderr, "warning: do not tear the framework down if a copy of this cluster has taken the application over")
	return printCommitted(asJSON, id, "has ended. If Mesos still lists the framework "+a.ApplicationID+
		", its executors may be running; end them with the master's /teardown endpoint")
}

// newAppScale returns the 'apps scale' command.
func newAppScale() *cobra.Command {
	var profile uint32
	c := appCommand("scale APP-ID N", "Set the total number of executors for a resource profile", cobra.ExactArgs(2),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			n, err := strconv.ParseInt(args[1], 10, 64)
			if err != nil || n < 0 || n > unlimitedExecutors {
				return cli.UsageError("%s: must be a number from 0 to %d", args[1], unlimitedExecutors)
			}
			a, err := cl.App(ctx, args[0])
			if err != nil {
				return err
			}
			request := api.AppTotals{Totals: withTotal(a.Totals, profile, n), Hosts: make(map[string]int)}
			// The request replaces the preferred hosts along with the totals, so send the current ones again. The
			// status has only their names, so each gets the same weight.
			for _, host := range a.Hosts {
				request.Hosts[host] = 1
			}
			if err := cl.SetAppTotals(ctx, args[0], request); err != nil {
				return err
			}
			return printCommitted(asJSON, args[0], fmt.Sprintf("%d executors of profile %d requested", n, profile))
		})
	c.Long = `Sets how many executors an application should have in total. The application's driver may ask for a different number
at any time. Lowering the total does not kill executors: use 'apps kill' for that.

If the application has several resource profiles, only the total of the profile that --profile names is changed.`
	c.Example = `  # Ask for eight executors in total
  ha-dispatcher apps scale nightly-7f3a 8`
	c.Flags().Uint32Var(&profile, "profile", 0, "resource profile; 0 is the default one")
	return c
}

// withTotal returns a copy of totals in which the given resource profile has the total n. It adds the profile if totals
// lacks it.
func withTotal(totals []api.ProfileTotal, profile uint32, n int64) []api.ProfileTotal {
	out := slices.Clone(totals)
	for i := range out {
		// The default profile always has the application's resources, so the request names only its total.
		if out[i].Profile == 0 {
			out[i] = api.ProfileTotal{Total: out[i].Total}
		}
	}
	for i := range out {
		if out[i].Profile == profile {
			out[i].Total = n
			return out
		}
	}
	return append(out, api.ProfileTotal{Profile: profile, Total: n})
}

// newAppKill returns the 'apps kill' command.
func newAppKill() *cobra.Command {
	c := appCommand("kill APP-ID EXECUTOR…", "Kill executors; the application gets new ones unless you also reduce the total",
		cobra.MinimumNArgs(2),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			if err := cl.KillExecutors(ctx, args[0], args[1:]...); err != nil {
				return err
			}
			return printCommitted(asJSON, args[0], fmt.Sprintf("%d executors are being killed", len(args)-1))
		})
	c.Example = `  # Replace executors 3 and 4
  ha-dispatcher apps kill nightly-7f3a 3 4`
	return c
}

// newAppExclude returns the 'apps exclude' command.
func newAppExclude() *cobra.Command {
	var exclusion api.AppExclude
	var duration time.Duration
	c := appCommand("exclude APP-ID HOST", "Stop launching executors on a host", cobra.ExactArgs(2),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			exclusion.Host = args[1]
			exclusion.DurationMs = duration.Milliseconds()
			if err := cl.ExcludeHost(ctx, args[0], exclusion); err != nil {
				return err
			}
			return printCommitted(asJSON, args[0], "will launch no more executors on "+exclusion.Host)
		})
	c.Example = "  ha-dispatcher apps exclude nightly-7f3a agent-17 --for 2h --reason 'slow disk'"
	c.Flags().DurationVar(&duration, "for", 0, "how long to exclude the host; 0 means indefinitely")
	c.Flags().StringVar(&exclusion.Reason, "reason", "", "reason to show in the application's status and events (default: who excluded it)")
	cli.Optional(c.Flags(), "reason")
	return c
}

// newAppAdmit returns the 'apps admit' command, which undoes 'apps exclude'.
func newAppAdmit() *cobra.Command {
	c := appCommand("admit APP-ID HOST", "Allow executors on an excluded host again", cobra.ExactArgs(2),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			if err := cl.AdmitHost(ctx, args[0], args[1]); err != nil {
				return err
			}
			return printCommitted(asJSON, args[0], "may launch on "+args[1])
		})
	c.Example = "  ha-dispatcher apps admit nightly-7f3a agent-17"
	return c
}

// printCommitted prints that a change to the application id is committed. text describes the change, and is not part of
// the JSON.
func printCommitted(asJSON bool, id, text string) error {
	return cli.Show(asJSON, api.AppReceipt{ID: id, Committed: true}, func(w io.Writer) { fmt.Fprintf(w, "%s: %s\n", id, text) })
}
