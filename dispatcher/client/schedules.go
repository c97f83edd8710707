package client

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

func schedulePath(name, verb string) string {
	path := "/v1/schedules/" + url.PathEscape(name)
	if verb != "" {
		path += "/" + verb
	}
	return path
}

// Schedules returns the schedules, sorted by name.
func (c *Client) Schedules(ctx context.Context) (*api.ScheduleList, error) {
	out := new(api.ScheduleList)
	return out, c.get(ctx, "/v1/schedules", out)
}

// Schedule returns a schedule. Errors: ErrNotFound (as *APIError).
func (c *Client) Schedule(ctx context.Context, name string) (*api.Schedule, error) {
	out := new(api.Schedule)
	return out, c.get(ctx, schedulePath(name, ""), out)
}

// ScheduleRuns returns the runs of a schedule that are retained or in progress, latest first.
func (c *Client) ScheduleRuns(ctx context.Context, name string) (*api.DriverList, error) {
	out := new(api.DriverList)
	return out, c.get(ctx, schedulePath(name, "runs"), out)
}

// ScheduleTimes returns the next run times of a schedule, up to 100.
func (c *Client) ScheduleTimes(ctx context.Context, name string, limit int) (*api.ScheduledRuns, error) {
	out := new(api.ScheduledRuns)
	return out, c.get(ctx, schedulePath(name, "times")+"?limit="+strconv.Itoa(limit), out)
}

// SetSchedule creates a schedule or, with the revision that Schedule returned, changes it. Errors:
// ErrConflict (as *APIError) if it has changed since.
func (c *Client) SetSchedule(ctx context.Context, name string, s api.NewSchedule, revision string) (*api.ScheduleChange, error) {
	body, err := scheduleBody(s)
	if err != nil {
		return nil, err
	}
	out := new(api.ScheduleChange)
	return out, c.changeSchedule(ctx, &request{method: http.MethodPut, path: schedulePath(name, ""), ifMatch: revision}, body, out)
}

// PauseSchedule stops a schedule from starting runs.
func (c *Client) PauseSchedule(ctx context.Context, name, note string) (*api.ScheduleChange, error) {
	out := new(api.ScheduleChange)
	return out, c.changeSchedule(ctx, &request{method: http.MethodPost, path: schedulePath(name, "pause")}, api.SchedulePause{Note: note}, out)
}

// ResumeSchedule lets a schedule start runs again, from its next scheduled time.
func (c *Client) ResumeSchedule(ctx context.Context, name string) (*api.ScheduleChange, error) {
	out := new(api.ScheduleChange)
	return out, c.changeSchedule(ctx, &request{method: http.MethodPost, path: schedulePath(name, "resume")}, nil, out)
}

// RunSchedule starts a run now, if the schedule's overlap rule allows. If a restore has left uncertain times, the
// run is for the latest of them, which the result has in Times.
func (c *Client) RunSchedule(ctx context.Context, name string) (*api.ScheduledRuns, error) {
	out := new(api.ScheduledRuns)
	return out, c.changeSchedule(ctx, &request{method: http.MethodPost, path: schedulePath(name, "run")}, nil, out)
}

// DeleteSchedule deletes a schedule. Its runs are kept.
func (c *Client) DeleteSchedule(ctx context.Context, name string) error {
	return c.changeSchedule(ctx, &request{method: http.MethodDelete, path: schedulePath(name, "")}, nil, new(api.DeletedSchedule))
}

// changeSchedule sends a request with a key of its own, so that it can be repeated.
func (c *Client) changeSchedule(ctx context.Context, r *request, body, out any) error {
	_, err := c.doScheduleChange(ctx, r, body, out)
	return err
}

// doScheduleChange is changeSchedule, but also returns the attempt that was answered.
func (c *Client) doScheduleChange(ctx context.Context, r *request, body, out any) (a *attempt, err error) {
	if body != nil {
		if r.body, err = json.Marshal(body); err != nil {
			return nil, fmt.Errorf("client: %w", err)
		}
	}
	r.key = NewKey()
	if a, err = c.do(ctx, r); err != nil {
		return nil, err
	}
	return a, a.decode(out)
}
