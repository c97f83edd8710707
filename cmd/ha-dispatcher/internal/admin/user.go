package admin

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file has the 'user' command, and the table cells for usage, which 'user list' shares with 'queue list'.

// newUser returns the 'user' command. Its subcommand 'limit' is in quota.go, because 'queue' has the same one.
func newUser() *cobra.Command {
	c := &cobra.Command{Use: "user", Short: "Show and limit the resources that users use"}
	c.AddCommand(newUserList(), newLimit("user"))
	return c
}

// newUserList returns the 'user list' command.
func newUserList() *cobra.Command {
	c := cli.ClientCommand("list", "List the limits of users and queues, and what each user holds", cobra.NoArgs,
		func(ctx context.Context, cl *client.Client, _ []string, asJSON bool) error {
			list, err := cl.Quotas(ctx)
			if err != nil {
				return err
			}
			return cli.Show(asJSON, quotasInUse(list), func(w io.Writer) {
				writeQuotas(w, list.Quotas)
				writeUsers(w, list.Usage)
			})
		})
	c.Long = `Lists the limits that are set, and then how much each user is using. Where a user has no limit, the default
applies, shown as '*'. HELD counts the drivers that wait because the user has reached a limit.

With --json, each entry has "usage", and any limits that are set for its queue or user.`
	c.Example = `  ha-dispatcher user list

  # See the drivers of one user
  ha-dispatcher list --user ann`
	return c
}

// quotaInUse is an entry of 'user list --json': the quota of a queue or a user, together with its usage.
type quotaInUse struct {
	api.Quota
	ChangedAt time.Time  `json:"changedAt,omitzero"` // shadows Quota.ChangedAt, to omit it for a user without a quota
	Usage     *api.Usage `json:"usage,omitempty"`
}

// quotasInUse joins the quotas in list with their usage. The quotas come first, followed by the users who have usage
// but no quota of their own.
func quotasInUse(list *api.QuotaList) []quotaInUse {
	all := []quotaInUse{}
	index := map[fsm.Account]int{} // the position of each quota in all
	for i, q := range list.Quotas {
		all = append(all, quotaInUse{Quota: q, ChangedAt: q.ChangedAt})
		index[fsm.Account{Queue: q.Queue, User: q.User}] = i
	}
	for _, u := range list.Usage {
		if i, found := index[fsm.Account{Queue: u.Queue, User: u.User}]; found {
			all[i].Usage = &u
		} else if u.User != "" {
			all = append(all, quotaInUse{Quota: api.Quota{User: u.User}, Usage: &u})
		}
	}
	return all
}

// writeUsers writes a table of what each user holds, and whether the user's own limits or the default ones apply. The
// header is written with the first row, so that nothing appears if there are no users.
func writeUsers(w io.Writer, usage []api.Usage) {
	pendingHeader := "\nUSER\tWAITING\tLAUNCHED\tWAITS SINCE\t" + usageColumns + "\tLIMITS\n"
	for _, u := range usage {
		if u.User == "" || u.User == fsm.AnyUser {
			continue
		}
		var runningLimit uint32
		limitsSource := "-"
		if q := u.Quota; q != nil {
			runningLimit, limitsSource = q.Running, "own"
			if q.User == fsm.AnyUser {
				limitsSource = "default"
			}
			if q.Paused {
				limitsSource += ", paused"
			}
		}
		fmt.Fprintf(w, "%s%s\t%d\t%s\t%s\t%s\t%s\n", pendingHeader, cli.Plain(u.User), u.Waiting,
			outOf(float64(u.Running), float64(runningLimit)), optionalTime(u.WaitingSince), usageCells(&u), limitsSource)
		pendingHeader = ""
	}
}

// usageColumns are the headers of the columns that the tables of queues and of users share.
const usageColumns = "HELD\tDRIVER CORES\tTOTAL CORES\tTOTAL MEMORY"

// usageCells returns the cells for usageColumns. u may be nil.
func usageCells(u *api.Usage) string {
	if u == nil {
		return "-\t-\t-\t-"
	}
	q := cmp.Or(u.Quota, new(api.Quota))
	memory := wording.Memory(float64(u.TotalMemoryMiB))
	if q.TotalMemoryMiB != 0 {
		memory += " of " + wording.Memory(float64(q.TotalMemoryMiB))
	}
	return fmt.Sprintf("%d\t%s\t%s\t%s", u.Held, outOf(u.Cores, q.Cores), outOf(u.TotalCores, q.TotalCores), memory)
}

// outOf formats an amount and its limit as "3 of 8", or as "3" if limit is 0.
func outOf(amount, limit float64) string {
	if limit == 0 {
		return fmt.Sprint(amount)
	}
	return fmt.Sprint(amount, " of ", limit)
}

// optionalTime formats t as a local date and time, or as "-" if t is nil.
func optionalTime(t *time.Time) string {
	if t == nil {
		return "-"
	}
	return t.Local().Format(time.DateTime)
}
