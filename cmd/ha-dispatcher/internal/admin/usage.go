package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// newUsage returns the 'usage' command.
func newUsage() *cobra.Command {
	var cf cli.ClientFlags
	var q api.UsageQuery
	var asCSV bool
	c := cf.Command("usage", "Show who has used how many cores and how much memory", cobra.NoArgs,
		func(ctx context.Context, cl *client.Client, _ []string, asJSON bool) error {
			if asCSV && asJSON {
				return cli.UsageError("use either --csv or --json")
			}
			report, err := cl.Usage(ctx, q)
			if refused, ok := errors.AsType[*client.APIError](err); ok && refused.Status == http.StatusBadRequest {
				return cli.WithExitCode(cli.ExitUsage, err)
			}
			if err != nil {
				return err
			}
			if asCSV {
				_, err = os.Stdout.Write(query.UsageCSV(report))
			} else {
				err = cli.Show(asJSON, report, func(w io.Writer) { writeUsageReport(w, report) })
			}
			for _, m := range report.Missing {
				fmt.Fprintln(os.Stderr, "note:", cli.Plain(m.Text))
			}
			return err
		})
	c.Long = `Shows the core-hours and GiB-hours that jobs have held, including those that are still running, and how many jobs have started.
By default, it shows the current month by queue. Days are in UTC, and the cluster keeps their totals for 13 months.

Some usage is not counted, such as the executors of drivers that don't use the Spark plug-in. The command reports this on
standard error, and in the JSON field "missing".`
	c.Example = `  ha-dispatcher usage --month last
  ha-dispatcher usage --month 2026-01 --by queue,user --csv > january.csv
  ha-dispatcher usage --from 2026-01-05 --to 2026-01-11 --by day --user ann`
	fl := c.Flags()
	fl.StringVar(&q.Month, "month", "", "a month such as 2026-01, or 'last'")
	fl.StringVar(&q.From, "from", "", "the first day, such as 2026-01-05; by default, the first of the month")
	fl.StringVar(&q.To, "to", "", "the last day, which is included; by default, today")
	fl.StringVar(&q.By, "by", "queue", "one row for each queue, user, day or month; combine them with commas")
	fl.StringVar(&q.Queue, "queue", "", "only this queue")
	fl.StringVar(&q.User, "user", "", "only this user")
	fl.BoolVar(&asCSV, "csv", false, "print CSV; names that a spreadsheet could misread are prefixed with an apostrophe")
	cf.RegisterStale(c)
	cli.CompleteWords(c, "by", query.UsageGroups)
	cli.GroupFlags(c, "Filters", "month", "from", "to", "queue", "user")
	cli.GroupFlags(c, "Output", "by", "csv", "json", "stale")
	return c
}

// writeUsageReport writes a table with the rows of a report, and a last row with the total and the period.
func writeUsageReport(w io.Writer, r *api.UsageReport) {
	fmt.Fprintf(w, "%s\tCORE-HOURS\tGIB-HOURS\tJOBS\n", strings.ToUpper(strings.Join(r.By, "\t")))
	for _, row := range r.Rows {
		for _, by := range r.By {
			fmt.Fprintf(w, "%s\t", cli.Plain(row.Label(by)))
		}
		fmt.Fprintf(w, "%.3f\t%.3f\t%d\n", row.CoreHours, row.GiBHours, row.Jobs)
	}
	fmt.Fprintf(w, "total%s%.3f\t%.3f\t%d\tfrom %s to %s, in UTC\n", strings.Repeat("\t", len(r.By)),
		r.Total.CoreHours, r.Total.GiBHours, r.Total.Jobs, r.From, r.To)
}
