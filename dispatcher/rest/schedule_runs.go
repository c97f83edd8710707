package rest

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/state/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/util/period"
)

// scheduleTimes handles GET /v1/schedules/{id}/times.
func (x *exchange) scheduleTimes() {
	schedules, f := x.s.service.schedules.get()
	limit := 5
	if text := x.r.URL.Query().Get("limit"); text != "" && f == nil {
		var err error
		if limit, err = strconv.Atoi(text); err != nil || limit < 1 || limit > 100 {
			f = badRequest("limit must be a number from 1 to 100")
		}
	}
	if f != nil {
		x.fail(f)
		return
	}
	_, s, ok := x.readSchedule()
	if !ok {
		return
	}
	times, err := schedules.ScheduleTimes(x.r.Context(), s.Name, time.Now(), time.Time{}, limit)
	if err != nil {
		x.failWith(err)
		return
	}
	x.replyJSON(api.ScheduledRuns{Times: times})
}

// scheduleToRun returns the schedule in the path of a change. If there is none, it sends the error.
func (x *exchange) scheduleToRun() (*fsm.View, *fsm.Schedule, bool) {
	v, err := x.s.service.View(x.r.Context(), dispatcher.Stale) // authorizeScheduleChange has brought it up to date
	if err != nil {
		x.failWith(err)
		return nil, nil, false
	}
	s, found := v.Schedule(x.arg)
	if !found {
		x.fail(noSchedule(x.arg))
	}
	return v, s, found
}

// zoneOf returns a schedule's time zone, or UTC with an error if this node doesn't know it.
func zoneOf(s *fsm.Schedule) (*time.Location, error) {
	zone, err := time.LoadLocation(s.Timezone)
	if err != nil {
		return time.UTC, fmt.Errorf("schedule %s: %w", s.Name, err)
	}
	return zone, nil
}

// runSchedule handles POST /v1/schedules/{id}/run.
func (x *exchange) runSchedule(schedules Schedules, r dispatcher.Request, _ *struct{}) {
	parameters := x.r.URL.Query()
	now := parameters.Get("now")
	if parameters.Has("now") && now != "true" && now != "false" {
		x.fail(badRequest("now must be true or false"))
		return
	}
	_, s, ok := x.scheduleToRun()
	if !ok {
		return
	}
	var out api.ScheduledRuns
	var err error
	zone, _ := zoneOf(s) // only for display
	if runs, unsupported := x.s.service.runController.get(); unsupported == nil && s.DoubtfulMs != 0 && now != "true" {
		out.Times = []time.Time{time.UnixMilli(s.DoubtfulMs).In(zone)}
		out.DriverID, err = runs.RunUncertain(x.r.Context(), s.Name, out.Times[0], r)
	} else {
		out.DriverID, err = schedules.RunSchedule(x.r.Context(), s.Name, nil, r)
	}
	if err != nil {
		x.failChange(err)
		return
	}
	// If the request is a repetition, its run is for a time that is not uncertain any more.
	if v, err := x.s.service.View(x.r.Context(), dispatcher.Stale); err == nil {
		if d, found := v.Driver(out.DriverID); found && d.Run.Kind == fsm.RunAgain {
			out.Times = []time.Time{time.UnixMilli(d.Run.TimeMs).In(zone)}
		}
	}
	x.replyJSONStatus(http.StatusCreated, out)
}

// backfillRequest is api.ScheduleBackfill with ends that may be dates.
type backfillRequest struct {
	api.ScheduleBackfill
	From period.End `json:"from"`
	To   period.End `json:"to"`
}

// backfillSchedule handles POST /v1/schedules/{id}/backfill.
func (x *exchange) backfillSchedule(schedules Schedules, r dispatcher.Request, c *backfillRequest) {
	v, s, ok := x.scheduleToRun()
	if !ok {
		return
	}
	times, err := x.backfillTimes(schedules, v, s, c)
	if err != nil {
		x.failWith(err)
		return
	}
	timesMs := make([]int64, len(times))
	for i, t := range times {
		timesMs[i] = t.UnixMilli()
	}
	out := api.ScheduledRuns{Times: times, AlreadyRequested: len(times) - len(v.Unrequested(s, timesMs))}
	if c.DryRun || len(times) == 0 {
		x.replyJSON(out)
		return
	}
	start := schedules.RunSchedule
	if c.IgnorePause {
		backfiller, f := x.s.service.pausedBackfiller.get()
		if f != nil {
			x.fail(f)
			return
		}
		start = backfiller.BackfillIgnoringPause
	}
	if out.DriverID, err = start(x.r.Context(), s.Name, times, r); err != nil {
		x.failChange(err)
		return
	}
	x.replyJSONStatus(http.StatusCreated, out)
}

// backfillTimes returns the times that a request selects. Only a request for failed times can select none.
func (x *exchange) backfillTimes(schedules Schedules, v *fsm.View, s *fsm.Schedule, c *backfillRequest) ([]time.Time, error) {
	zone, err := zoneOf(s)
	if err != nil && (c.From.Date || c.To.Date) {
		return nil, err
	}
	from, to, _ := period.Resolve(c.From, c.To, zone, time.Now())
	unlimited := c.Failed && from.IsZero() && to.IsZero()
	switch {
	case !unlimited && (from.IsZero() || to.Before(from)):
		return nil, badRequest("'from' and 'to' are required, and 'from' must not be after 'to'")
	case !unlimited && from.Year() < 1970:
		return nil, badRequest("'from' must not be before 1970")
	case c.Failed:
		var times []time.Time
		for _, ms := range failedTimes(s, query.Runs(v, s)) {
			times = append(times, time.UnixMilli(ms).In(zone))
		}
		return slices.DeleteFunc(times, func(t time.Time) bool { return !unlimited && (t.Before(from) || t.After(to)) }), nil
	}
	times, err := schedules.ScheduleTimes(x.r.Context(), s.Name, from.Add(-time.Nanosecond), to, fsm.MaxRuns+1)
	switch {
	case err != nil:
		return nil, err
	case len(times) == 0:
		return nil, badRequest("the schedule has no runs from %s to %s", from.Format(time.RFC3339), to.Format(time.RFC3339))
	case len(times) > fsm.MaxRuns:
		return nil, badRequest("this period has more than %d runs; ask for a shorter period, such as up to %s", fsm.MaxRuns, times[fsm.MaxRuns-1].Format(time.RFC3339))
	}
	return times, nil
}

// failedTimes returns, in order, the times that failed and that no later run has made up for or is about to.
// runs are the schedule's, latest first.
func failedTimes(s *fsm.Schedule, runs []*fsm.Driver) []int64 {
	times, settled := slices.Clone(query.FailedInBackfill(s)), slices.Clone(s.WaitingMs)
	if s.Backfill != nil {
		settled = append(settled, s.Backfill.WaitingMs...)
	}
	ended := 0
	for _, d := range runs {
		if d.State.Terminal() {
			ended++
		}
		switch ms := d.Run.TimeMs; {
		case !d.State.Terminal(), d.State == fsm.DriverFinished:
			settled = append(settled, ms)
		case !d.Failed(), slices.Contains(settled, ms):
		case d.Run.Kind == fsm.RunBackfill: // the backfill lists it, unless it was dismissed
			settled = append(settled, ms)
		case ended <= int(s.Keep), d.ID == s.FailedRun: // an older failure may have outlasted the run that made up for it
			times = append(times, ms)
		}
	}
	slices.Sort(times)
	times = slices.Compact(times)
	return times[max(len(times)-fsm.MaxRuns, 0):]
}

// cancelBackfill handles POST /v1/schedules/{id}/cancel-backfill.
func (x *exchange) cancelBackfill(_ Schedules, r dispatcher.Request, _ *struct{}) {
	runs, f := x.s.service.runController.get()
	if f != nil {
		x.fail(f)
		return
	}
	x.replyChanged(runs.CancelBackfill(x.r.Context(), x.arg, r))
}
