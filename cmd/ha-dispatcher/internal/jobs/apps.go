package jobs

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

func newApps() *cobra.Command {
	var cf cli.ClientFlags
	c := cf.Command("apps", "List, inspect and change applications and their executors", cobra.NoArgs,
		func(ctx context.Context, cl *client.Client, _ []string, asJSON bool) error {
			list, err := cl.Apps(ctx)
			if err != nil {
				return err
			}
			return cli.Show(asJSON, list.Applications, func(w io.Writer) { writeApps(w, list.Applications) })
		})
	c.Long = `Lists the applications: the Spark programs that get their executors from the nodes, such as those that you start with
'ha-dispatcher spark'. The subcommands take an id from this list, or the id of the application's driver.`
	c.Example = `  # List the applications, and look at one of them
  ha-dispatcher apps
  ha-dispatcher apps status nightly-7f3a`
	cf.RegisterStale(c)
	c.AddCommand(newAppStatus(), newAppExecutors(), newAppLogs(), newAppEvents(), newAppStop(), newAppScale(), newAppKill(), newAppExclude(), newAppAdmit())
	cli.GroupCommands(c, "Inspect an application", "status", "executors", "logs", "events")
	cli.GroupCommands(c, "Change an application", "scale", "kill", "exclude", "admit", "stop")
	return cli.Lenient(c)
}

// appCommand returns a command whose first argument names an application.
func appCommand(use, short string, args cobra.PositionalArgs, do cli.Action) *cobra.Command {
	return cli.ClientCommand(use, short, args, func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
		return withApp(ctx, cl, args[0], func(id string) error { return do(ctx, cl, append([]string{id}, args[1:]...), asJSON) })
	})
}

// withApp calls do with an application id. If no application has that id, it tries the latest one whose Spark
// application id or driver id matches.
func withApp(ctx context.Context, cl *client.Client, id string, do func(id string) error) error {
	err := do(id)
	if id == "" || !cli.IsNotFound(err) {
		return err
	}
	list, listErr := cl.Apps(ctx)
	if listErr != nil {
		return err
	}
	var latest *api.AppStatus
	for i := range list.Applications {
		a := &list.Applications[i]
		if a.ID == id { // the application exists, so something else was not found
			return err
		}
		if (a.ApplicationID == id || a.DriverID == id) && (latest == nil || a.RegisteredAt.After(latest.RegisteredAt)) {
			latest = a
		}
	}
	if latest == nil {
		return err
	}
	return do(latest.ID)
}

func writeApps(w io.Writer, apps []api.AppStatus) {
	fmt.Fprintln(w, "ID\tSTATE\tRUNNING\tLIVE\tWANTED\tCORES\tREGISTERED\tNAME\tREGISTERED BY")
	for i := range apps {
		a := &apps[i]
		fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%s\t%d\t%s\t%s\t%s\n", a.ID, a.State, a.Running, a.Live, wanted(a), a.Cores,
			a.RegisteredAt.Local().Format(time.DateTime), cli.Plain(a.Name), cli.Plain(a.RegisteredBy))
	}
}

// unlimited is the total of an application that accepts any number of
// executors.
const unlimited = 1<<31 - 1

func wanted(a *api.AppStatus) string {
	if a.FineGrained {
		return "-"
	}
	total := int64(0)
	for _, p := range a.Totals {
		total += p.Total
	}
	return number(total)
}

func number(total int64) string {
	if total >= unlimited {
		return "any"
	}
	return fmt.Sprint(total)
}

func newAppStatus() *cobra.Command {
	c := appCommand("status APP-ID", "Show an application", cobra.ExactArgs(1),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			a, err := cl.App(ctx, args[0])
			if err != nil {
				return err
			}
			return cli.Show(asJSON, a, func(w io.Writer) { writeApp(w, a) })
		})
	c.Example = "  ha-dispatcher apps status nightly-7f3a"
	return cli.Lenient(c)
}

func writeApp(w io.Writer, a *api.AppStatus) {
	row := func(name string, value any) {
		if value != "" {
			fmt.Fprintf(w, "%s\t%s\n", name, cli.Plain(fmt.Sprint(value)))
		}
	}
	row("id", a.ID)
	row("application id", a.ApplicationID)
	row("name", a.Name)
	row("driver", a.DriverID)
	linkRows(row, a.WebUIURL, a.HistoryURL)
	row("registered by", a.RegisteredBy)
	if a.DriverID == "" {
		row("queue", a.Queue)
	}
	row("user", a.User)
	row("state", a.State)
	row("reason", a.Reason)
	row("problem", a.Problem)
	for _, warning := range a.Warnings {
		row("warning", warning)
	}
	if a.Waiting != nil {
		row("waiting", a.Waiting.Reason)
	}
	counts := fmt.Sprintf("%d running, %d draining, %d live", a.Running, a.Draining, a.Live)
	if a.FineGrained {
		row("executors", fmt.Sprintf("%d, one on each agent that it uses", a.AgentExecutors))
		row("tasks", counts)
	} else {
		row("executors", counts+"; "+wanted(a)+" wanted")
	}
	row("cores, gpus", fmt.Sprintf("%d, %d", a.Cores, a.GPUs))
	row("registered", a.RegisteredAt.Local().Format(time.DateTime))
	row("driver heard", fmt.Sprintf("%s; stopped after %s of silence", a.HeardAt.Local().Format(time.DateTime),
		time.Duration(a.FailoverTimeoutMs)*time.Millisecond))
	if a.StoppedAt != nil {
		row("stopped", a.StoppedAt.Local().Format(time.DateTime))
	}
	row("leader", strings.TrimSpace(a.Leader+" "+a.LeaderURL))
	for _, p := range a.Totals {
		row(fmt.Sprintf("profile %d", p.Profile), number(p.Total)+" wanted")
	}
	for _, reason := range slices.Sorted(maps.Keys(a.HeldBack)) {
		row("offers declined", fmt.Sprintf("%d: %s", a.HeldBack[reason], reason))
	}
	for _, x := range a.Exclusions {
		until := "permanently"
		if x.Until != nil {
			until = "until " + x.Until.Local().Format(time.DateTime)
		}
		by := "excluded"
		if x.ByDriver {
			by = "excluded by driver"
		}
		row(by, strings.TrimSpace(x.Host+" "+x.AgentID)+" "+until+": "+x.Reason)
	}
}

func newAppExecutors() *cobra.Command {
	c := appCommand("executors APP-ID", "List live executors, and the latest that have ended", cobra.ExactArgs(1),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			list, err := cl.AppExecutors(ctx, args[0])
			if err != nil {
				return err
			}
			list.Executors = append(list.Executors, list.AgentExecutors...) // last, so that they don't scroll away with the tasks
			return cli.Show(asJSON, list.Executors, func(w io.Writer) {
				fmt.Fprintln(w, "ID\tSTATE\tPROFILE\tHOST\tCORES\tMIB\tLAUNCHED\tENDED\tREASON")
				for _, e := range list.Executors {
					fmt.Fprintf(w, "%s\t%s\t%d\t%s\t%d\t%d\t%s\t%s\t%s\n", e.ID, e.State, e.Profile, e.Host, e.Cores, e.MemMiB,
						clock(&e.LaunchedAt), clock(e.EndedAt), cli.Plain(e.Reason))
				}
			})
		})
	c.Example = "  ha-dispatcher apps executors nightly-7f3a"
	return cli.Lenient(c)
}

func newAppEvents() *cobra.Command {
	var since uint64
	c := appCommand("events APP-ID", "Follow the events of an application until it ends", cobra.ExactArgs(1),
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			for e, err := range cl.AppEvents(ctx, args[0], since) {
				switch {
				case err != nil && ctx.Err() != nil:
					return nil
				case err != nil:
					return err
				case asJSON:
					if err := cli.PrintJSONLine(os.Stdout, e); err != nil {
						return err
					}
				default:
					fmt.Println(appEventLine(&e))
				}
			}
			return nil
		})
	c.Example = "  ha-dispatcher apps events nightly-7f3a"
	c.Flags().Uint64Var(&since, "since", 0, "continue after the change with this number; 0 starts with the current state")
	return cli.Lenient(c)
}

func appEventLine(e *api.AppEvent) string {
	at, what := "            ", ""
	if !e.At.IsZero() {
		at = e.At.Local().Format("15:04:05.000")
	}
	switch {
	case e.Executor != nil:
		what = fmt.Sprintf("%s on %s  %s", e.Executor.ID, e.Executor.Host, e.Executor.State)
	case e.App != nil:
		what = fmt.Sprintf("%s  %s", e.App.ID, e.App.State)
	}
	return strings.TrimRight(fmt.Sprintf("%s  %-9s %-10s %s  %s", at, e.Type, e.Event, what, cli.Plain(e.Reason)), " ")
}
