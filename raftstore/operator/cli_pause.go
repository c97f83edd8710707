package operator

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file has the operations and subcommands that pause and resume the deliveries of outboxes. They are not in package nodeadmin,
// because the dispatcher has no outbox, and pauses in its own way.

var (
	pauseOperation = &nodeadmin.Operation{
		Run: func(ctx context.Context, node *raftstore.Store, _ nodeadmin.Request) (any, error) {
			return nil, node.Pause(ctx)
		},
		Print: func(c nodeadmin.Command, _ []byte) error {
			_, err := fmt.Fprintln(c.Out, "paused")
			return err
		},
	}
	planOperation = &nodeadmin.Operation{
		ReadOnly: true,
		Run: func(ctx context.Context, node *raftstore.Store, _ nodeadmin.Request) (any, error) {
			return node.PlanResume(ctx)
		},
	}
	resumeOperation = &nodeadmin.Operation{
		Run: func(ctx context.Context, node *raftstore.Store, r nodeadmin.Request) (any, error) {
			return nil, node.Resume(ctx, r.ID)
		},
	}
	dropOperation = &nodeadmin.Operation{
		Run: func(ctx context.Context, node *raftstore.Store, r nodeadmin.Request) (any, error) {
			dropped, err := node.DropMessages(ctx, r.Messages...)
			return dropResult{dropped}, err
		},
	}
)

// pauseNote precedes a restore or a recovery.
const pauseNote = "note: timers and deliveries that have run since the state was saved would run again, so a program with outboxes " +
	"is then paused; 'cluster resume' shows what waits"

// resume shows the messages that wait, and with -yes ends the pause. With an argument, it ends only that pause.
func (inv *invocation) resume(set *flag.FlagSet) action {
	c := new(nodeadmin.Command)
	set.BoolVar(&c.Yes, "yes", false, "confirm that the messages that wait should be delivered")
	jsonFlag(set, c, nil)
	return inv.onlineAction(set, c, defaultWaitTimeout, func(ctx context.Context, args []string) error {
		var plan raftstore.ResumePlan
		response, err := c.Do(ctx, planOperation, nodeadmin.Request{})
		if err == nil {
			err = json.Unmarshal(response, &plan)
		}
		if err == nil {
			err = printPlan(c, plan)
		}
		switch {
		case err != nil:
			return err
		case plan.Pause == "":
			fmt.Fprintln(c.Messages, "the cluster is not paused")
			return nil
		case !c.Yes:
			return console.Usagef("the cluster stays paused. Remove the messages that must not go out with '%s drop', "+
				"and then run '%[1]s resume --yes %s'", inv.Name, console.Plain(plan.Pause))
		case len(args) > 0:
			plan.Pause = args[0]
		}
		if _, err = c.Do(ctx, resumeOperation, nodeadmin.Request{ID: plan.Pause}); err == nil {
			fmt.Fprintln(c.Messages, "the cluster has resumed")
		}
		return err
	})
}

// printPlan prints a row for each message, or the plan as JSON.
func printPlan(c *nodeadmin.Command, plan raftstore.ResumePlan) error {
	if c.JSON {
		return console.PrintJSON(c.Out, plan)
	}
	w := console.NewTable(c.Out)
	fmt.Fprintln(w, "ID\tOUTBOX\tADDED\tKEY\tBODY\tHELD")
	for _, m := range plan.Messages {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", m.ID, console.Plain(m.Outbox), m.Added.Format(time.RFC3339),
			console.Plain(m.Key), console.Plain(string(m.Body)), console.Plain(cmp.Or(m.Held, "-")))
	}
	return w.Flush()
}

// drop removes messages from their outboxes, and fails unless all of them were there.
func (inv *invocation) drop(set *flag.FlagSet) action {
	c := new(nodeadmin.Command)
	set.BoolVar(&c.Yes, "yes", false, "confirm that the messages should never be delivered")
	return inv.onlineAction(set, c, defaultWaitTimeout, func(ctx context.Context, ids []string) error {
		if err := nodeadmin.Confirm(c.Yes, "these messages will never be delivered, and the program gets no result for them"); err != nil {
			return err
		}
		ids = slices.Compact(slices.Sorted(slices.Values(ids)))
		response, err := c.Do(ctx, dropOperation, nodeadmin.Request{Messages: ids})
		if err != nil {
			return err
		}
		var result dropResult
		if err := json.Unmarshal(response, &result); err != nil {
			return unknownOutcome(err)
		}
		fmt.Fprintln(c.Out, "dropped:", result.Dropped)
		if missing := len(ids) - result.Dropped; missing > 0 {
			return fmt.Errorf("%d of the ids named no waiting message; '%s resume' lists those that wait", missing, inv.Name)
		}
		return nil
	})
}

// dropResult is the response to dropOperation.
type dropResult struct {
	Dropped int `json:"dropped"`
}
