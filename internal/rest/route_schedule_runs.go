package rest

import (
	"encoding/json"
	"net/http"
	"strconv"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/units"
)

// This file serves the requests about a schedule's times and runs: listing the next times, showing what became of past
// ones, starting a run by hand, and backfills. A backfill starts one run for each of a set of scheduled times.

// listScheduleTimes handles GET /v1/schedules/{id}/times. It responds with the next times of the schedule, five by
// default.
func (x *exchange) listScheduleTimes() {
	limit := 5
	if text := x.r.URL.Query().Get("limit"); text != "" {
		var err error
		if limit, err = strconv.Atoi(text); err != nil || limit < 1 || limit > 100 {
			x.fail(badRequest("limit must be a number from 1 to 100"))
			return
		}
	}
	_, s, ok := x.readSchedule()
	if !ok {
		return
	}
	times, err := x.srv.service.ScheduleTimes(x.r.Context(), s.Name, time.Now(), time.Time{}, limit)
	if err != nil {
		x.failWith(err)
		return
	}
	x.replyJSON(api.ScheduledRuns{Times: times})
}

// listScheduleOutcomes handles GET /v1/schedules/{id}/outcomes. It responds with the outcome of each scheduled time in
// a period, whose ends may be dates in the schedule's time zone.
func (x *exchange) listScheduleOutcomes() {
	params := x.r.URL.Query()
	var ends [2]units.PeriodEnd
	for i, name := range []string{"from", "to"} {
		if err := ends[i].UnmarshalText([]byte(params.Get(name))); err != nil && params.Get(name) != "" {
			x.fail(badRequest("%s: %v", name, err))
			return
		}
	}
	limit, err := strconv.Atoi(params.Get("limit"))
	if params.Get("limit") != "" && (err != nil || limit < 1 || limit > query.MaxScheduleTimes) {
		x.fail(badRequest("limit must be a number from 1 to %d", query.MaxScheduleTimes))
		return
	}
	v, s, ok := x.readSchedule()
	if !ok {
		return
	}
	zone, _ := query.ScheduleZone(s) // query.ScheduleOutcomes reports the error
	from, to, _ := units.ResolvePeriod(ends[0], ends[1], zone, time.Time{})
	if !to.IsZero() && to.Before(from) {
		x.fail(badRequest("'from' must not be after 'to'"))
		return
	}
	out, err := query.ScheduleOutcomes(v, s, query.SchedulePeriod{From: from, To: to, Limit: limit}, time.Now())
	if err != nil {
		x.failWith(err)
		return
	}
	x.replyJSON(out)
}

// runSchedule handles POST /v1/schedules/{id}/run. It starts a run for the current time. But if a restore has left it
// uncertain whether earlier times have run, the run is for the latest of those, unless the query has now=true.
func (x *exchange) runSchedule(r dispatcher.Request, _ *struct{}) {
	parameters := x.r.URL.Query()
	nowParam := parameters.Get("now")
	if parameters.Has("now") && nowParam != "true" && nowParam != "false" {
		x.fail(badRequest("now must be true or false"))
		return
	}
	_, s, ok := x.scheduleToRun()
	if !ok {
		return
	}
	var out api.ScheduledRuns
	var err error
	zone, _ := query.ScheduleZone(s) // only for display
	if s.DoubtfulMs != 0 && nowParam != "true" {
		out.Times = []time.Time{time.UnixMilli(s.DoubtfulMs).In(zone)}
		out.DriverID, err = x.srv.service.RunUncertain(x.r.Context(), s.Name, out.Times[0], r)
	} else {
		out.DriverID, err = x.srv.service.RunSchedule(x.r.Context(), s.Name, r)
	}
	if err != nil {
		x.failChange(err)
		return
	}
	// If the request is a retry, its first attempt has already taken an uncertain time, so the time chosen above may be
	// wrong. The driver records the right one.
	if v, err := x.srv.service.View(x.r.Context(), dispatcher.Stale); err == nil {
		if d, found := v.Driver(out.DriverID); found && d.Run.Kind == fsmpb.RunAgain {
			out.Times = []time.Time{time.UnixMilli(d.Run.TimeMs).In(zone)}
		}
	}
	x.replyJSONStatus(http.StatusCreated, out)
}

// backfillRequest is an api.ScheduleBackfill whose From and To may also be dates. Its fields hide the embedded ones
// from the JSON decoder.
type backfillRequest struct {
	api.ScheduleBackfill
	From units.PeriodEnd `json:"from"`
	To   units.PeriodEnd `json:"to"`
}

// backfillSchedule handles POST /v1/schedules/{id}/backfill. It selects the times and, unless the request is a dry run,
// requests a run for each. The selection depends on state that the backfill itself changes, so the response is cached
// for retries.
func (x *exchange) backfillSchedule(r dispatcher.Request, req *backfillRequest) {
	v, s, ok := x.scheduleToRun()
	if !ok || (!req.DryRun && x.tryReplay()) {
		return
	}
	v = v.Whole() // a run in a private queue that the schedule has left must not be repeated, and only its time is shown
	selected, err := x.selectBackfillTimes(v, s, req)
	if err != nil {
		x.failWith(err)
		return
	}
	out := selected.ScheduledRuns
	times := out.Times
	if req.Failed || req.Missing {
		out.BeforeRestore = query.BeforeRestore(v, s, times)
	}
	timesMs := make([]int64, len(times))
	for i, t := range times {
		timesMs[i] = t.UnixMilli()
	}
	out.AlreadyRequested = len(times) - len(v.Unrequested(s, timesMs))
	if req.DryRun || len(times) == 0 {
		x.outcome = notExecuted
		x.replyJSON(out)
		return
	}
	draft, err := json.Marshal(out)
	if err != nil {
		x.failWith(err)
		return
	}
	x.cacheResponse(draft)
	b := dispatcher.Backfill{Schedule: s.Name, Times: times, Missing: req.Missing, IgnorePause: req.IgnorePause, Period: selected.wholePeriod}
	if out.DriverID, err = x.srv.service.Backfill(x.r.Context(), b, r); err != nil {
		x.failChange(err)
		return
	}
	if !x.tryReplay() {
		// Even if the request is a retry, out is not the original response, so reply must not mark it as replayed.
		x.trace.Result = nil
		x.replyJSONStatus(http.StatusCreated, out)
	}
}

// replayBackfill responds to a retry of backfillSchedule. The draft is the original response without the driver's id,
// which only the command's result has.
func (x *exchange) replayBackfill(cached *fsmpb.Answer) {
	out := api.ScheduledRuns{DriverID: cached.DriverId}
	if err := json.Unmarshal(cached.Draft, &out); err != nil {
		x.failWith(err)
		return
	}
	x.replyJSONStatus(http.StatusCreated, out)
}

// backfillSelection holds the times that a backfill request selects.
type backfillSelection struct {
	api.ScheduledRuns
	// wholePeriod means that the times are all those that the current cron expression has in a period, as opposed to
	// repeats of earlier runs.
	wholePeriod bool
}

// selectBackfillTimes returns the times that a request selects: the failed ones, the missing ones, or all in a period.
// Only a request for failed or missing times can select none; any other is then rejected.
func (x *exchange) selectBackfillTimes(
	v *fsm.View, s *fsm.Schedule, req *backfillRequest,
) (out backfillSelection, err error) {
	zone, err := query.ScheduleZone(s)
	if err != nil && (req.From.Date || req.To.Date) {
		return out, err
	}
	from, to, _ := units.ResolvePeriod(req.From, req.To, zone, time.Now())
	allFailed := req.Failed && from.IsZero() && to.IsZero()
	switch {
	case req.Failed && req.Missing:
		return out, badRequest("give either 'failed' or 'missing'; the missing times include the failed ones")
	case !allFailed && (from.IsZero() || to.IsZero()):
		return out, badRequest("'from' and 'to' are required")
	case !allFailed && to.Before(from):
		return out, badRequest("'from' must not be after 'to'")
	case !allFailed && from.Year() < 1970:
		return out, badRequest("'from' must not be before 1970")
	case req.Failed:
		if allFailed {
			to = time.UnixMilli(fsmpb.MaxTimeMs)
		}
		var failed []int64
		failed, out.OlderFailures = query.FailedBetween(v, s, from.UnixMilli(), to.UnixMilli())
		for _, ms := range failed {
			out.Times = append(out.Times, time.UnixMilli(ms).In(zone))
		}
		return out, nil
	case req.Missing:
		out.ScheduledRuns, err = missingTimes(v, s, from, to)
	default:
		// ScheduleTimes excludes the start of the period, so begin just before it. One time more than schedule.MaxRuns shows
		// that the period is too long.
		out.Times, err = x.srv.service.ScheduleTimes(x.r.Context(), s.Name, from.Add(-time.Nanosecond), to, schedule.MaxRuns+1)
		out.wholePeriod = len(out.Times) > 0 && to.After(from)
		if len(out.Times) == 0 { // the request can only mean times of an earlier expression
			out.Times = query.RepeatableTimes(s, from, to, zone)
		}
	}
	switch {
	case err != nil:
		return out, err
	case len(out.Times) == 0 && !req.Missing:
		return out, badRequest("the schedule has no runs from %s to %s", from.Format(time.RFC3339), to.Format(time.RFC3339))
	case len(out.Times) > schedule.MaxRuns:
		return out, badRequest("this period has more than %d runs; ask for a shorter period, such as up to %s",
			schedule.MaxRuns, out.Times[schedule.MaxRuns-1].Format(time.RFC3339))
	}
	return out, nil
}

// maxSearchedTimes limits the period of a backfill of missing times. It covers two months of a job that runs every minute.
const maxSearchedTimes = 100_000

// missingTimes returns the times of a period that need a run according to query.MissingTimes. Times that may have
// run, because their outcome is uncertain or unknown, are listed separately and get no run.
func missingTimes(v *fsm.View, s *fsm.Schedule, from, to time.Time) (out api.ScheduledRuns, err error) {
	all, err := query.ScheduleOutcomes(v, s, query.SchedulePeriod{From: from, To: to, Limit: maxSearchedTimes}, time.Now())
	if err != nil {
		return out, err
	}
	if all.Earlier != nil {
		return out, badRequest("this period has more than %d times; ask for a shorter period, such as from %s",
			maxSearchedTimes, all.Times[0].Time.Format(time.RFC3339))
	}
	for _, t := range all.Times {
		switch {
		case t.Extra: // a run that was started by hand, when no work was due
		case query.MissingTimes(t.Outcome):
			out.Times = append(out.Times, t.Time)
		case t.Outcome == api.TimeUncertain:
			out.Uncertain = append(out.Uncertain, t.Time)
		case t.Outcome == api.TimeUnknown:
			out.Unknown = append(out.Unknown, t.Time)
		}
	}
	return out, nil
}

// cancelBackfill handles POST /v1/schedules/{id}/cancel-backfill.
func (x *exchange) cancelBackfill(r dispatcher.Request, _ *struct{}) {
	x.replyScheduleOrError(x.srv.service.CancelBackfill(x.r.Context(), x.target, r))
}

// scheduleToRun returns the schedule in the path of a request that authorizeScheduleChange has accepted. If it returns
// false, it has sent the error response.
func (x *exchange) scheduleToRun() (*fsm.View, *fsm.Schedule, bool) {
	v, err := x.srv.service.View(x.r.Context(), dispatcher.Stale) // authorizeScheduleChange has made this node catch up
	if err != nil {
		x.failWith(err)
		return nil, nil, false
	}
	s, found := v.Schedule(x.target)
	if !found {
		x.fail(noSchedule(x.target))
	}
	return v, s, found
}
