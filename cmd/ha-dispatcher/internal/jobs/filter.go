package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/refusal"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
)

// filter holds the flags that select drivers, for 'list', 'kill' and 'resubmit'.
type filter struct {
	client.ListOptions
	since  cli.Age
	failed bool // --failed, which only some commands declare
}

// maxPageSize is the largest number of drivers that a node returns in one response.
const maxPageSize = 1000

// failedStates are the states that --failed selects.
var failedStates = []string{"FAILED", "LOST", "ERROR"}

// failedUsage is the help text of --failed.
const failedUsage = "only FAILED, LOST or ERROR drivers; a --state with only such states narrows this, and any other --state adds to it"

// register declares the filter flags in fl, except for --failed, --run-name and --stuck.
func (f *filter) register(fl *pflag.FlagSet) {
	fl.StringSliceVar(&f.States, "state", nil, "only drivers in these states, such as RUNNING,QUEUED")
	fl.StringVar(&f.Queue, "queue", "", "only drivers in this queue")
	fl.StringVar(&f.User, "user", "", "only drivers of this user")
	fl.StringSliceVar(&f.Labels, "label", nil, "only drivers with all these labels, such as team:etl,urgent; a bare key matches any value")
	fl.StringVar(&f.Cause, "cause", "", "only drivers that failed for this reason, as 'list --group' shows it")
	fl.Var(&f.since, "since", "only drivers submitted within this time, such as 90m or 7d")
	fl.StringVar(&f.Text, "search", "", "only drivers with this text in their id, name, main class or user")
	cli.NeverAValue(fl, "--state", "--queue", "--user", "--label", "--cause", "--since", "--search")
}

// filterFlagNames names the flags that select drivers, for error messages.
const filterFlagNames = "--state, --queue, --user, --label, --cause, --since or --search"

// isEmpty reports whether no filter is set, so that all drivers match.
func (f *filter) isEmpty() bool {
	return len(f.States) == 0 && f.Queue == "" && f.User == "" && len(f.Labels) == 0 &&
		f.Cause == "" && !f.failed && f.since == 0 && f.Text == ""
}

// resubmittedColumn matches the end of a line of 'list --group' that has the RESUBMITTED column. Its groups are the
// cause, the gap and the count.
var resubmittedColumn = regexp.MustCompile(`^(.*\S)(\s+)(\d{1,9})$`)

// listDrivers returns up to limit of the selected drivers, latest first. A limit of 0 means all.
//
// A script may take --cause from the rest of a line of 'list --group', which can end with the count of resubmitted
// drivers. So if no driver has the cause as given, and it ends with a number, listDrivers tries again without that
// number.
func (f *filter) listDrivers(ctx context.Context, c *client.Client, limit int) ([]api.Summary, error) {
	drivers, err := f.listWithCause(ctx, c, f.Cause, limit)
	m := resubmittedColumn.FindStringSubmatch(f.Cause)
	if err != nil || len(drivers) > 0 || m == nil {
		return drivers, err
	}
	cause, gap := m[1], m[2]
	count, _ := strconv.Atoi(m[3]) // the pattern admits only digits
	// A single space is either a gap that the script has squeezed, or part of another cause, as in "failed 404". Take
	// the number for a count only if that many drivers with the shorter cause have been resubmitted.
	if gap == " " && count > 0 {
		// Count among all drivers with this cause, regardless of the other filters in f.
		all, err := new(filter).listWithCause(ctx, c, cause, 0)
		resubmitted := slices.DeleteFunc(all, func(d api.Summary) bool { return d.ResubmittedAs == "" })
		if err != nil || len(resubmitted) < count {
			return drivers, err
		}
	}
	return f.listWithCause(ctx, c, cause, limit)
}

// listWithCause is like listDrivers, but uses cause exactly as given, in place of f.Cause.
func (f *filter) listWithCause(ctx context.Context, c *client.Client, cause string, limit int) ([]api.Summary, error) {
	o := f.ListOptions
	o.Cause = cause
	o.Limit = min(limit, maxPageSize)
	isNotFailedState := func(state string) bool { return !slices.Contains(failedStates, strings.ToUpper(state)) }
	// If --state names only failed states, it narrows --failed. If it names any other, it adds to --failed.
	if f.failed && (len(o.States) == 0 || slices.ContainsFunc(o.States, isNotFailedState)) {
		o.States = append(o.States, failedStates...)
	}
	if f.since > 0 {
		o.Since = time.Now().Add(-time.Duration(f.since))
	}
	drivers := []api.Summary{}
	for {
		page, err := c.List(ctx, o)
		if apiErr := new(client.APIError); errors.As(err, &apiErr) && apiErr.Status == http.StatusBadRequest {
			page, err = listFromOlderNode(ctx, c, o)
		}
		if err != nil {
			return nil, err
		}
		drivers = append(drivers, page.Drivers...)
		if limit > 0 && len(drivers) >= limit {
			return drivers[:limit], nil
		}
		if o.Cursor = page.NextCursor; o.Cursor == "" {
			return drivers, nil
		}
	}
}

// listFromOlderNode returns a page from a node of an earlier release, which rejects the newer filters. It asks without
// the user and the labels, and applies these two filters itself. Filtering by label takes one more request for each
// driver. There is no such fallback for --cause, --run-name and --stuck.
func listFromOlderNode(ctx context.Context, c *client.Client, o client.ListOptions) (*api.DriverList, error) {
	supported := o
	supported.User = ""
	supported.Labels = nil
	supported.Why = false
	supported.Text = cmp.Or(o.Text, o.User) // a text search also matches the user, and narrows the page
	supported.Limit = maxPageSize
	page, err := c.List(ctx, supported)
	needsUpgrade := o.Cause != "" || o.RunName != "" || o.Stuck
	if needsUpgrade && errors.Is(err, refusal.UnknownParameter) {
		return nil, fmt.Errorf("%w; the node runs an earlier release: use --server to select an upgraded one", err)
	}
	if err != nil {
		return nil, err
	}
	kept := []api.Summary{}
	for _, d := range page.Drivers {
		if o.User != "" && o.User != d.User {
			continue
		}
		var labels []string
		if len(o.Labels) > 0 {
			full, err := c.Get(ctx, d.ID)
			if cli.IsNotFound(err) { // deleted in the meantime
				continue
			}
			if err != nil {
				return nil, err
			}
			labels = query.LabelsIn(full.Properties[query.LabelsKey])
			d.Labels = query.JoinLabels(labels)
		}
		if query.HasLabels(labels, o.Labels) {
			kept = append(kept, d)
		}
	}
	page.Drivers = kept
	return page, nil
}
