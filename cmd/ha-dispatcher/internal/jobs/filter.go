package jobs

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// filter holds the flags that select drivers, for 'list', 'kill' and 'resubmit'.
type filter struct {
	client.ListOptions
	period periodFlags
	failed bool // --failed, which only some commands declare
}

// maxPageSize is the largest number of drivers that a node returns in one response.
const maxPageSize = 1000

// failedStates are the states that --failed selects. It also selects the KILLED drivers that have reached a time limit.
var failedStates = []string{"FAILED", "LOST", "ERROR"}

// failedUsage is the help text of --failed.
const failedUsage = "only drivers that are FAILED, LOST or ERROR, or were killed at a time limit; " +
	"--state narrows the selection if it lists only these three states, and otherwise adds to it"

// register declares the filter flags in fl, except for --failed, --run-name and --stuck.
func (f *filter) register(fl *pflag.FlagSet) {
	fl.StringSliceVar(&f.States, "state", nil, "only drivers in these states, such as RUNNING,QUEUED")
	fl.StringVar(&f.Queue, "queue", "", "only drivers in this queue")
	fl.StringVar(&f.User, "user", "", "only drivers of this user")
	fl.StringVar(&f.Agent, "agent", "", "only drivers with an attempt on the agent with this host or id; "+
		"once a driver's record is deleted, only its last attempt is searched")
	fl.StringSliceVar(&f.Labels, "label", nil, "only drivers with all these labels, such as team:etl,urgent; a bare key matches any value")
	fl.StringVar(&f.Cause, "cause", "", "only drivers that failed for this reason, as 'list --group' shows it")
	f.period.register(fl, "drivers submitted")
	fl.StringVar(&f.Text, "search", "", "only drivers with this text in their id, name, main class or user")
}

// filterFlagNames names the flags that select drivers, for error messages.
const filterFlagNames = "--state, --queue, --user, --agent, --label, --cause, --since, --until or --search"

// isEmpty reports whether no filter is set, so that all drivers match.
func (f *filter) isEmpty() bool {
	return len(f.States) == 0 && f.Queue == "" && f.User == "" && f.Agent == "" && len(f.Labels) == 0 &&
		f.Cause == "" && !f.failed && !f.period.isSet() && f.Text == ""
}

// listDrivers returns the selected drivers, latest first, until it has limit or more. A limit of 0 means all. The other
// fields of the list are those of its last page.
func (f *filter) listDrivers(ctx context.Context, c *client.Client, limit int) (list *api.DriverList, err error) {
	o := f.ListOptions
	isNotFailedState := func(state string) bool { return !slices.Contains(failedStates, strings.ToUpper(state)) }
	// If --state names only failed states, it narrows --failed. If it names any other, it adds to --failed.
	onlyTimedOut := false // of the KILLED drivers
	if f.failed && (len(o.States) == 0 || slices.ContainsFunc(o.States, isNotFailedState)) {
		onlyTimedOut = !slices.ContainsFunc(o.States, isKilled)
		o.States = slices.Concat(o.States, failedStates, []string{string(fsm.DriverKilled)})
	}
	if o.Since, o.Until, err = f.period.times(); err != nil {
		return nil, err
	}
	drivers, limit := []api.Summary{}, cmp.Or(limit, math.MaxInt)
	for {
		o.Limit = min(limit-len(drivers), maxPageSize)
		if onlyTimedOut { // with a small limit, each killed driver would cost a request
			o.Limit = maxPageSize
		}
		page, err := c.List(ctx, o)
		if err != nil {
			return nil, err
		}
		if onlyTimedOut {
			page.Drivers = slices.DeleteFunc(page.Drivers, wasKilledOnRequest)
		}
		drivers, o.Cursor = append(drivers, page.Drivers...), page.NextCursor
		if o.Cursor == "" || len(drivers) >= limit {
			page.Drivers = drivers
			return page, nil
		}
	}
}

// isKilled reports whether a value of --state, or the state of a driver, is KILLED.
func isKilled(state string) bool {
	return strings.EqualFold(strings.TrimSpace(state), string(fsm.DriverKilled))
}

// wasKilledOnRequest reports whether d was killed for another reason than a time limit.
func wasKilledOnRequest(d api.Summary) bool {
	return isKilled(d.State) && !d.TimedOut && !fsm.IsTimeLimit(d.Reason)
}
