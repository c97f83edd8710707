package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// Backfill starts a run for each scheduled time in a period, in order.
func (c *Client) Backfill(ctx context.Context, name string, period api.ScheduleBackfill) (*api.ScheduledRuns, error) {
	out := new(api.ScheduledRuns)
	a, err := c.doScheduleChange(ctx, &request{method: http.MethodPost, path: schedulePath(name, "backfill")}, period, out)
	out.Retried = err == nil && a.maybeExecuted && !period.DryRun
	return out, err
}

// RunScheduleNow is RunSchedule for the current time, even if the schedule has uncertain times.
func (c *Client) RunScheduleNow(ctx context.Context, name string) (*api.ScheduledRuns, error) {
	out := new(api.ScheduledRuns)
	return out, c.changeSchedule(ctx, &request{method: http.MethodPost, path: schedulePath(name, "run") + "?now=true"}, nil, out)
}

// CancelBackfill drops the runs of a schedule's backfill that have not been launched. The others continue.
func (c *Client) CancelBackfill(ctx context.Context, name string) (*api.ScheduleChange, error) {
	out := new(api.ScheduleChange)
	return out, c.changeSchedule(ctx, &request{method: http.MethodPost, path: schedulePath(name, "cancel-backfill")}, nil, out)
}

// ScheduleOutcomes returns the latest times of a period with their outcomes, up to limit, or 1,000 if that is 0.
// If from is zero, the period begins with the first recorded time. If to is zero, it has no end.
func (c *Client) ScheduleOutcomes(ctx context.Context, name string, from, to time.Time, limit int) (*api.ScheduleOutcomes, error) {
	params := url.Values{}
	if !from.IsZero() {
		params.Set("from", from.Format(time.RFC3339Nano))
	}
	if !to.IsZero() {
		params.Set("to", to.Format(time.RFC3339Nano))
	}
	if limit != 0 {
		params.Set("limit", strconv.Itoa(limit))
	}
	out := new(api.ScheduleOutcomes)
	return out, c.get(ctx, schedulePath(name, "outcomes")+"?"+params.Encode(), out)
}
