package jobs

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

func idSet(drivers []api.Summary) map[string]bool {
	ids := make(map[string]bool, len(drivers))
	for _, d := range drivers {
		ids[d.ID] = true
	}
	return ids
}

// oncePerJob removes the drivers that lead to another selected one, through any number of resubmissions.
func oncePerJob(ctx context.Context, cl *client.Client, drivers []api.Summary) (latest []api.Summary, err error) {
	selected := idSet(drivers)
	repeated := make(map[string]bool) // bridges a resubmission whose record is gone
	for _, d := range drivers {
		repeated[d.ResubmissionOf] = true
	}
	for _, d := range drivers {
		next := d.ResubmittedAs
		for next != "" && !selected[next] && !repeated[next] {
			later, err := cl.Get(ctx, next)
			switch {
			case cli.IsNotFound(err):
				next = ""
			case err != nil:
				return nil, fmt.Errorf("look up the resubmissions of %s: %w", d.ID, err)
			default:
				next = later.ResubmittedAs
			}
		}
		if next == "" {
			latest = append(latest, d)
		}
	}
	return latest, nil
}

// withoutRepeats splits the selected drivers into those to resubmit, and those that the same command may have dealt
// with before. keyed means that the command has an idempotency key.
func (f *filter) withoutRepeats(ctx context.Context, cl *client.Client, drivers []api.Summary, keyed bool) (open []api.Summary, skipped []string, err error) {
	selected := idSet(drivers)
	for _, d := range drivers {
		// With a key, this may be a retry. Only the server can tell, and then returns the same ids as before.
		done := d.ResubmittedAs != "" && !keyed
		if !done && d.ResubmissionOf != "" && d.State == "FINISHED" {
			if done = f.failed || selected[d.ResubmissionOf]; !done {
				if done, err = f.lostOriginal(ctx, cl, d); err != nil {
					return nil, nil, fmt.Errorf("look up the original of %s: %w", d.ID, err)
				}
			}
		}
		if done {
			skipped = append(skipped, d.ID)
		} else {
			open = append(open, d)
		}
	}
	return open, skipped, nil
}

// lostOriginal reports whether the original of d might be selected too, if a full history had not dropped it.
func (f *filter) lostOriginal(ctx context.Context, cl *client.Client, d api.Summary) (bool, error) {
	if at, known := originalSubmittedAt(d); known && f.since > 0 && time.Since(at) > time.Duration(f.since) {
		return false, nil
	}
	if _, err := cl.Get(ctx, d.ResubmissionOf); !cli.IsNotFound(err) {
		return false, err
	}
	full, err := cl.Get(ctx, d.ID)
	if cli.IsNotFound(err) { // it has been dropped as well
		return true, nil
	}
	if err != nil {
		return false, err
	}
	// With a retention time of its own, which both have, the original has expired instead.
	keep, err := sparkconf.KeepFor.Get(sparkconf.New(full.Properties))
	return err != nil || keep == 0, nil
}

// originalSubmittedAt returns the latest time at which the original of d can have been submitted, judging by both
// ids. Only their difference counts, because they have whole seconds in the nodes' time zone.
func originalSubmittedAt(d api.Summary) (at time.Time, known bool) {
	var times [2]time.Time
	for i, id := range []string{d.ResubmissionOf, d.ID} {
		var err error
		if times[i], err = time.Parse("driver-20060102150405-", strings.TrimRight(id, "0123456789")); err != nil {
			return at, false
		}
	}
	return d.SubmittedAt.Add(times[0].Sub(times[1]) + time.Second), true
}
