package zkmigrate

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/internal/importapi"
)

// This file has the requests with which an import sends the drivers to the cluster.

// The limits of a batch, which keep it below the size limit of a request.
const (
	maxBatchDrivers = 500
	maxBatchBytes   = 1 << 20
)

// outcome is the cluster's response for one driver.
type outcome struct {
	importapi.DriverOutcome
	driver *importapi.Driver
}

// sendDrivers imports the drivers of a plan in batches, or only has the cluster check them if dryRun is set. Even if it
// fails, it returns the outcomes that it has received.
func sendDrivers(
	ctx context.Context, target Target, p *Plan, dryRun bool, progress func(step string, done, total int),
) (outcomes []outcome, _ error) {
	step, refused := StepImport, 0
	if dryRun {
		step = StepTry
	}
	for begin := 0; begin < len(p.Drivers); {
		end, size := begin, 0
		for end < len(p.Drivers) && end-begin < maxBatchDrivers {
			raw, err := json.Marshal(p.Drivers[end])
			if err != nil {
				return outcomes, fmt.Errorf("driver %s: %w", p.Drivers[end].ID, err)
			}
			size += len(raw)
			if size > maxBatchBytes && end > begin { // a batch has at least one driver, however large
				break
			}
			end++
		}
		batch := p.Drivers[begin:end]
		reply, err := target.Import(ctx, importapi.Request{FrameworkID: p.FrameworkID, DryRun: dryRun, Drivers: batch})
		if err != nil {
			if !dryRun {
				err = fmt.Errorf("the import is incomplete, with %d of %d drivers confirmed; run the same command again: %w", begin, len(p.Drivers), err)
			}
			return outcomes, err
		}
		if len(reply.Drivers) != len(batch) {
			return outcomes, fmt.Errorf("the server returned results for %d of %d drivers", len(reply.Drivers), len(batch))
		}
		for i, o := range reply.Drivers {
			outcomes = append(outcomes, outcome{o, &batch[i]})
			if o.Outcome == importapi.Refused {
				refused++
			}
		}
		begin = end
		progress(step, end, len(p.Drivers))
	}
	if !dryRun && refused > 0 {
		return outcomes, fmt.Errorf("%w: %d drivers were refused although the dry run succeeded; the import is incomplete and can be repeated",
			ErrInUse, refused)
	}
	return outcomes, nil
}

// recordLeftOut completes the cluster's record of the import with the digests of the quarantined drivers. It sends at
// least one request, because the last one tells the cluster that the record is whole.
func recordLeftOut(ctx context.Context, target Target, frameworkID string, remaining []Quarantined) error {
	for last := false; !last; {
		batch := remaining[:min(len(remaining), maxBatchDrivers)]
		remaining = remaining[len(batch):]
		last = len(remaining) == 0
		record := &importapi.LeftOut{Digests: make(map[string]string), Last: last}
		for _, q := range batch {
			if len(q.ID) <= maxIDLength {
				record.Digests[q.ID] = digest(q.Driver, q.Data)
			}
		}
		if _, err := target.Import(ctx, importapi.Request{FrameworkID: frameworkID, LeftOut: record}); err != nil {
			return fmt.Errorf("all drivers have arrived, but the import is not complete; run it again: %w", err)
		}
	}
	return nil
}

// completeImport tells the cluster that all drivers have arrived, so that it subscribes to Mesos. It reports whether the
// cluster has confirmed that.
func completeImport(ctx context.Context, target Target, frameworkID string) (bool, error) {
	reply, err := target.Import(ctx, importapi.Request{FrameworkID: frameworkID, Complete: true})
	if err != nil {
		return false, fmt.Errorf("all drivers have arrived, but the import is not complete; run it again: %w", err)
	}
	return reply.Complete, nil
}
