package schedules

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
)

// yesUsage is the help text of --yes, for the commands that call confirmChanges.
const yesUsage = "do not ask before making a private schedule public, or replacing another user's schedule"

// queueField is the name that a diff has for a schedule's queue.
const queueField = "sparkProperties." + launch.KeyQueue

// confirmChanges shows those of diffs that make a private schedule public or replace another user's, and returns an error unless
// the user agrees to them.
func confirmChanges(ctx context.Context, cl *client.Client, diffs ...*api.ScheduleDiff) error {
	var warnings []string
	for _, d := range diffs {
		risks, err := risksOf(ctx, cl, d)
		if err != nil {
			return err
		}
		if len(risks) > 0 {
			const dryRun = true
			writeScheduleDiff(os.Stderr, d, dryRun)
		}
		warnings = append(warnings, risks...)
	}
	if len(warnings) == 0 {
		return nil
	}
	return cli.Consent(ctx, "Make the change all the same?", warnings...)
}

// risksOf returns the reasons why a change needs consent.
func risksOf(ctx context.Context, cl *client.Client, d *api.ScheduleDiff) (risks []string, err error) {
	if d.OtherOwner != "" && len(d.Changes) > 0 {
		risks = append(risks, fmt.Sprintf("%s belongs to %s; this replaces its settings, and it still runs as that user", d.Name, d.OtherOwner))
	}
	from, to := d.OldQueue, d.NewQueue
	i := slices.IndexFunc(d.Changes, func(c api.FieldChange) bool { return c.Field == queueField })
	if from == "" && i >= 0 && d.Revision != "" { // the diff is that of an update, or from a node of 0.9.0
		queueOf := func(value *string) string { return cmp.Or(*cmp.Or(value, new("")), launch.DefaultQueue) }
		from, to = queueOf(d.Changes[i].Old), queueOf(d.Changes[i].New)
	}
	if from == to {
		return risks, nil
	}
	quotas, err := cl.Quotas(ctx)
	if err == nil && quotas.OfQueue(from).Private && !quotas.OfQueue(to).Private {
		risks = append(risks, fmt.Sprintf("%s would leave the private queue %s for %s, where other users can see it and the output of "+
			"its next runs", d.Name, from, to))
	}
	return risks, err
}

// confirmUpdate is like confirmChanges, for an update. That replaces no schedule, so only its queue matters.
func confirmUpdate(ctx context.Context, cl *client.Client, name string, u api.ScheduleUpdate) error {
	queue, changes := u.SparkProperties[launch.KeyQueue]
	if !changes {
		return nil
	}
	old, err := cl.Schedule(ctx, name)
	if err != nil {
		return err
	}
	change := api.FieldChange{Field: queueField, Old: &old.Queue, New: queue}
	return confirmChanges(ctx, cl, &api.ScheduleDiff{Name: name, Revision: old.Revision, Changes: []api.FieldChange{change}})
}
