package jobs

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// newList returns the 'list' command.
func newList() *cobra.Command {
	var cf cli.ClientFlags
	var f filter
	var limit cli.Limit
	var quiet, group bool
	var output string
	c := &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls", "ps"}, SuggestFor: []string{"get"},
		Short: "List drivers, latest first",
		Long: `Lists drivers, latest first. With --since or --until, the command also searches the history of the last 30 days. If the
history no longer has all jobs of the requested period, the command prints the jobs that it has, and exits with 4. For jobs in
client mode, see 'apps'.`,
		Example: `  ha-dispatcher list --state RUNNING,QUEUED
  ha-dispatcher list --user ann --label team:etl -o wide

  # See why drivers failed last night
  ha-dispatcher list --group --since 12h

  # See what ran on one day
  ha-dispatcher list --since 2026-11-01 --until 2026-11-01`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			rows, err := limit.Rows(!group && !quiet && !cf.JSON)
			if err != nil {
				return err
			}
			if output != "" && output != "wide" {
				return cli.UsageError("--output %s: must be wide; --json prints everything", output)
			}
			if group && (quiet || output != "") {
				return cli.UsageError("--group prints causes, not drivers: use it without --quiet and --output")
			}
			// Ask why queued drivers are waiting only if the output shows the reason.
			f.Why = !group && (cf.JSON || output == "wide")
			// By default, --group counts all drivers that have failed or are waiting to be retried.
			if group && len(f.States) == 0 && !f.failed {
				f.States, f.failed = []string{"RETRYING"}, true
			}
			return cli.WithClient(&cf, func(cl *client.Client) error {
				list, err := f.listDrivers(c.Context(), cl, rows)
				if err != nil {
					return err
				}
				drivers := list.Drivers[:min(len(list.Drivers), cmp.Or(rows, len(list.Drivers)))]
				switch {
				case group:
					err = printGroups(os.Stdout, query.GroupByCause(drivers, causeOf), cf.JSON)
				case cf.JSON:
					err = cli.PrintJSON(os.Stdout, drivers)
				case quiet:
					err = cli.Show(false, nil, func(w io.Writer) {
						for _, d := range drivers {
							fmt.Fprintln(w, d.ID)
						}
					})
				default:
					if err = printDrivers(os.Stdout, drivers, output == "wide"); err == nil {
						err = limit.NoteRest(func() (int, error) { return f.countRest(c.Context(), cl, list, len(drivers)) })
					}
				}
				// The list is complete if it has all requested rows, and the history has dropped only drivers that are older than those.
				if rows > 0 && len(drivers) == rows && list.CompleteSince != nil && !drivers[rows-1].SubmittedAt.Before(*list.CompleteSince) {
					return err
				}
				return cmp.Or(err, incompleteError(list.CompleteSince))
			})
		},
	}

	cf.Register(c)
	cf.RegisterStale(c)
	fl := c.Flags()
	f.register(fl)
	fl.BoolVar(&f.failed, "failed", false, failedUsage)
	fl.BoolVar(&f.Stuck, "stuck", false,
		"only stuck jobs: too large for any agent or for a limit, too slow to launch, start or stop, or on an unreachable agent")
	fl.StringVar(&f.RunName, "run-name", "", "only drivers that were submitted with this --run-name")
	limit.Register(fl)
	fl.BoolVarP(&quiet, "quiet", "q", false, "print only ids")
	fl.BoolVar(&group, "group", false,
		"count drivers by failure reason; by default, counts all drivers that have failed or are waiting to be retried")
	fl.StringVarP(&output, "output", "o", "", "'wide' also shows agent, queue, user, resources, labels and reason")
	cli.Optional(fl, "output")
	cli.GroupFlags(c, "Filters", "state", "failed", "stuck", "user", "queue", "agent", "label", "run-name", "search",
		"since", "until", "cause")
	cli.GroupFlags(c, "Output", "output", "group", "quiet", "limit", "json", "stale")
	return c
}

// countRest returns how many drivers match beyond the first shown ones of list.
func (f *filter) countRest(ctx context.Context, cl *client.Client, list *api.DriverList, shown int) (int, error) {
	if list.NextCursor == "" {
		return len(list.Drivers) - shown, nil
	}
	f.Cursor, f.Why = list.NextCursor, false
	rest, err := f.listDrivers(ctx, cl, 0)
	if err != nil {
		return 0, err
	}
	return len(list.Drivers) - shown + len(rest.Drivers), nil
}

// printDrivers prints a table of drivers. Unless wide is set, it has few enough columns for a terminal of 80
// characters.
func printDrivers(out *os.File, drivers []api.Summary, wide bool) error {
	buffer := bufio.NewWriter(out) // a table writes each cell separately
	w := cli.NewTable(buffer)
	colorize := stateColorizer(out)
	trailingHeaders, timeLayout := "NAME", "01-02 15:04"
	// Names go near the end, because tabwriter counts a wide character as one column, which shifts the cells after it.
	if wide {
		trailingHeaders, timeLayout = "AGENT\tQUEUE\tUSER\tCORES\tMIB\tNAME\tLABELS\tREASON", time.DateTime
	}
	// The heading gets color codes too, so that it is padded like the cells below it.
	fmt.Fprintln(w, "ID\t"+colorize("STATE")+"\tSUBMITTED\tATTEMPTS\t"+trailingHeaders)
	for _, d := range drivers {
		trailingCells := cli.Plain(d.Name)
		if wide {
			trailingCells = fmt.Sprintf("%s\t%s\t%s\t%g\t%d\t%s\t%s\t%s",
				cmp.Or(d.AgentHost, d.AgentID), cli.Plain(d.Queue), cli.Plain(d.User), d.Cores, d.MemMiB,
				trailingCells, cli.Plain(d.Labels), cli.Plain(cli.FirstLine(d.Reason)))
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%s\n", d.ID, colorize(d.State), d.SubmittedAt.Local().Format(timeLayout), d.AttemptCount, trailingCells)
	}
	return cmp.Or(w.Flush(), buffer.Flush())
}

// causeOf returns the cause by which to group d. A driver that has not failed has none, and is grouped by its reason or
// its state.
func causeOf(d api.Summary) string {
	return cmp.Or(d.Cause, query.NormalizeCause(cli.FirstLine(d.Reason)), d.State)
}

// printGroups prints the result of 'list --group', with one row for each cause. The RESUBMITTED column appears only if
// some driver has been resubmitted.
func printGroups(out io.Writer, groups []query.Group[api.Summary], asJSON bool) error {
	if asJSON {
		return cli.PrintJSON(out, groups)
	}
	w := cli.NewTable(out)
	header := "DRIVERS\tLATEST\tSUBMITTED\tCAUSE"
	resubmitted := make(map[string]int) // by cause
	for _, g := range groups {
		for _, d := range g.Drivers {
			if d.ResubmittedAs != "" {
				resubmitted[g.Cause]++
			}
		}
	}
	if len(resubmitted) > 0 {
		header += "\tRESUBMITTED"
	}
	fmt.Fprintln(w, header)
	for _, g := range groups {
		latest := g.Drivers[0]
		fmt.Fprintf(w, "%d\t%s\t%s\t%s", len(g.Drivers), latest.ID, latest.SubmittedAt.Local().Format("01-02 15:04"),
			cli.Plain(cli.FirstLine(g.Cause)))
		if len(resubmitted) > 0 {
			fmt.Fprintf(w, "\t%d", resubmitted[g.Cause])
		}
		fmt.Fprintln(w)
	}
	return w.Flush()
}
