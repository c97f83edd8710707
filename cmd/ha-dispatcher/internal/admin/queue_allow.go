package admin

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// allowFlags holds the flags of 'queue allow'.
type allowFlags struct {
	add, remove      []string
	private, standIn bool
	taskUser         string
	dryRun, yes      bool
}

// newQueueAllow returns the 'queue allow' command, which restricts a queue to a list of users.
func newQueueAllow() *cobra.Command {
	var f allowFlags
	var c *cobra.Command
	checkArgs := func(c *cobra.Command, args []string) error {
		if len(f.add)+len(f.remove) > 0 || c.Flags().Changed("stand-in") {
			return cobra.MinimumNArgs(1)(c, args)
		}
		return cobra.MinimumNArgs(2)(c, args)
	}
	c = cli.ClientCommand("allow NAME USER...", "Say who may use a queue", checkArgs,
		func(ctx context.Context, cl *client.Client, args []string, asJSON bool) error {
			change, err := f.quotaChange(c, args[0], args[1:])
			if err != nil {
				return err
			}
			if !f.yes && !f.dryRun {
				if err := confirmJobsAtRisk(ctx, cl, change); err != nil {
					return err
				}
			}
			return setQuota(ctx, cl, change, asJSON)
		})
	fl := c.Flags()
	fl.StringArrayVar(&f.add, "add", nil, "allow this `USER` too, instead of replacing the list; can be repeated")
	fl.StringArrayVar(&f.remove, "remove", nil, "no longer allow this `USER`, instead of replacing the list; can be repeated")
	fl.BoolVar(&f.private, "private", false, "show the queue's jobs only to these users, the jobs' owners and operators")
	fl.StringVar(&f.taskUser, "task-user", "", "Unix user that the queue's jobs run as; 'none' removes it")
	fl.BoolVar(&f.standIn, "stand-in", false, "let these users kill and resubmit each other's jobs, and resume each other's schedules")
	fl.BoolVar(&f.dryRun, "dry-run", false, "show the result and the jobs that would fail, without changing anything")
	fl.BoolVarP(&f.yes, "yes", "y", false, "do not ask for confirmation if jobs would fail")
	cli.GroupFlags(c, "Single users", "add", "remove")
	cli.GroupFlags(c, "Settings of the queue", "private", "task-user", "stand-in")
	cli.GroupFlags(c, "Checking and output", "dry-run", "yes", "json")
	c.Long = `Lets only the listed users submit to a queue. The restriction also applies to resubmissions, schedules and
applications, and to operators. The list replaces the previous one. Clients without credentials cannot use a restricted queue.
'ha-dispatcher user list' shows who is allowed.

If a user is no longer allowed, that user's schedules in the queue skip their runs. The user's existing drivers and
applications continue. But if the queue has a --task-user, those drivers fail at their next launch. The command lists the
affected jobs and asks for confirmation; in a script, add --yes.

--private and --task-user separate the queue's jobs from those of other teams. You can set --stand-in without repeating the
list of users. These three settings stay in force until you change them. While any of them is set, you cannot open the queue
to everybody with '*'.`
	c.Example = `  ha-dispatcher queue allow urgent airflow ann

  # Hide the jobs from other users, and run them as the Unix user spark-finance
  ha-dispatcher queue allow finance ann bob --private --task-user spark-finance

  # Add a member, and let the members stand in for each other
  ha-dispatcher queue allow finance --add carol --stand-in

  # See which jobs would fail without bob
  ha-dispatcher queue allow finance --remove bob --dry-run

  # Open the queue to everybody again
  ha-dispatcher queue allow urgent '*'`
	return c
}

// quotaChange returns the change that the command line of c asks for. users is the new list, if one was given.
func (f *allowFlags) quotaChange(c *cobra.Command, queue string, users []string) (api.QuotaChange, error) {
	change := api.QuotaChange{Queue: queue, DryRun: f.dryRun}
	edited := slices.Concat(f.add, f.remove)
	switch opens := slices.Contains(users, "*"); {
	case len(users) > 0 && len(edited) > 0:
		return change, cli.UsageError("give either the whole list of users, or --add or --remove before each user, but not both")
	case opens && len(users) > 1, slices.Contains(edited, "*"):
		return change, cli.UsageError("'*' opens the queue to everybody; give either that or the names of users")
	case opens:
		change.AllowedUsers = &[]string{}
	case len(users) > 0:
		change.AllowedUsers = &users
	}
	for _, user := range users {
		if strings.Contains(user, ",") {
			fmt.Fprintf(os.Stderr, "warning: %q is taken as one user; separate names with spaces\n", user)
		}
	}
	if slices.ContainsFunc(f.add, func(user string) bool { return strings.Contains(user, ",") }) {
		fmt.Fprintln(os.Stderr, "warning: a name with a comma is taken as one user; repeat --add for each user")
	}
	if len(f.add) > 0 {
		change.AddUsers = &f.add
	}
	if len(f.remove) > 0 {
		change.RemoveUsers = &f.remove
	}
	change.Private = cli.IfGiven(c.Flags(), "private", f.private)
	change.StandIn = cli.IfGiven(c.Flags(), "stand-in", f.standIn)
	if f.taskUser == "none" { // not "", which an unset shell variable would give
		change.TaskUser = new("")
	} else if f.taskUser != "" {
		change.TaskUser = &f.taskUser
	}
	return change, nil
}

// confirmJobsAtRisk tries a change in a dry run. If it would make jobs fail, it names them, and returns an error unless the user
// agrees. Jobs may be at risk already, so a change that takes nothing away needs no consent.
func confirmJobsAtRisk(ctx context.Context, cl *client.Client, change api.QuotaChange) error {
	change.DryRun = true
	after, err := cl.SetQuota(ctx, change)
	if err != nil || after.JobsAtRisk == 0 {
		return err
	}
	before, err := cl.Quotas(ctx)
	if err != nil || !restricts(before.OfQueue(change.Queue), after.OfQueue(change.Queue)) {
		return err
	}
	return cli.Consent(ctx, "Change the queue all the same?", after.Warnings...)
}

// restricts reports whether a queue has lost an allowed user, or has got another Unix user.
func restricts(before, after api.Quota) bool {
	if after.AllowedUsers == nil {
		return false
	}
	isGone := func(user string) bool { return !slices.Contains(*after.AllowedUsers, user) }
	hasNewTaskUser := after.TaskUser != "" && after.TaskUser != before.TaskUser
	return hasNewTaskUser || before.AllowedUsers == nil || slices.ContainsFunc(*before.AllowedUsers, isGone)
}
