package rest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/schedulequery"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/period"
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

// scheduleOutcomes handles GET /v1/schedules/{id}/outcomes.
func (x *exchange) scheduleOutcomes() {
	params := x.r.URL.Query()
	var ends [2]period.End
	for i, name := range []string{"from", "to"} {
		if err := ends[i].UnmarshalText([]byte(params.Get(name))); err != nil && params.Get(name) != "" {
			x.fail(badRequest("%s: %v", name, err))
			return
		}
	}
	limit, err := strconv.Atoi(params.Get("limit"))
	if params.Get("limit") != "" && (err != nil || limit < 1 || limit > schedulequery.MaxTimes) {
		x.fail(badRequest("limit must be a number from 1 to %d", schedulequery.MaxTimes))
		return
	}
	v, s, ok := x.readSchedule()
	if !ok {
		return
	}
	zone, _ := zoneOf(s) // Outcomes reports the error
	from, to, _ := period.Resolve(ends[0], ends[1], zone, time.Time{})
	if !to.IsZero() && to.Before(from) {
		x.fail(badRequest("'from' must not be after 'to'"))
		return
	}
	out, err := schedulequery.Outcomes(v, s, schedulequery.Period{From: from, To: to, Limit: limit}, time.Now())
	if err != nil {
		x.failWith(err)
		return
	}
	x.replyJSON(out)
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
	if !ok || (!c.DryRun && x.replayed()) {
		return
	}
	selected, err := x.backfillTimes(schedules, v, s, c)
	if err != nil {
		x.failWith(err)
		return
	}
	out := selected.ScheduledRuns
	times := out.Times
	if c.Failed || c.Missing {
		out.BeforeRestore = schedulequery.BeforeRestore(v, s, times)
	}
	timesMs := make([]int64, len(times))
	for i, t := range times {
		timesMs[i] = t.UnixMilli()
	}
	out.AlreadyRequested = len(times) - len(v.Unrequested(s, timesMs))
	if c.DryRun || len(times) == 0 {
		x.replyJSON(out)
		return
	}
	draft, err := json.Marshal(out)
	if err != nil {
		x.failWith(err)
		return
	}
	x.keepAnswer(draft)
	missing, noMissing := x.s.service.missingBackfiller.get()
	paused, noPaused := x.s.service.pausedBackfiller.get()
	op := dispatcher.Operation{
		Backfill: &dispatcher.Backfill{Schedule: s.Name, Times: times, IgnorePause: c.IgnorePause, Period: selected.period},
	}
	switch ctx := x.r.Context(); {
	case c.Missing && noMissing != nil:
		x.fail(noMissing)
		return
	case c.Missing:
		out.DriverID, err = missing.BackfillMissing(ctx, s.Name, times, c.IgnorePause, r)
	case (selected.period || c.IgnorePause && noPaused != nil) && x.s.service.supports(op):
		var receipt dispatcher.Receipt
		receipt, err = x.s.service.performer.Perform(ctx, op, r)
		out.DriverID = receipt.DriverID
	case c.IgnorePause && noPaused != nil:
		x.fail(noPaused)
		return
	case c.IgnorePause:
		out.DriverID, err = paused.BackfillIgnoringPause(ctx, s.Name, times, r)
	default:
		out.DriverID, err = schedules.RunSchedule(ctx, s.Name, times, r)
	}
	if err != nil {
		x.failChange(err)
		return
	}
	if !x.replayed() {
		x.command.Result = nil // even if it is a repetition, this is not the first answer
		x.replyJSONStatus(http.StatusCreated, out)
	}
}

func (x *exchange) replayBackfill(first *fsmpb.Answer) {
	out := api.ScheduledRuns{DriverID: first.DriverId}
	if err := json.Unmarshal(first.Draft, &out); err != nil {
		x.failWith(err)
		return
	}
	x.replyJSONStatus(http.StatusCreated, out)
}

// backfillSelection is what a request for a backfill selects.
type backfillSelection struct {
	api.ScheduledRuns
	period bool // the times are all that the current expression has in a period, as opposed to repeats of earlier runs
}

// backfillTimes returns the times that a request selects. Only a request for failed or missing times can select none.
func (x *exchange) backfillTimes(schedules Schedules, v *fsm.View, s *fsm.Schedule, c *backfillRequest) (out backfillSelection, err error) {
	zone, err := zoneOf(s)
	if err != nil && (c.From.Date || c.To.Date) {
		return out, err
	}
	from, to, _ := period.Resolve(c.From, c.To, zone, time.Now())
	unlimited := c.Failed && from.IsZero() && to.IsZero()
	switch {
	case c.Failed && c.Missing:
		return out, badRequest("give either 'failed' or 'missing'; the missing times include the failed ones")
	case !unlimited && (from.IsZero() || to.IsZero()):
		return out, badRequest("'from' and 'to' are required")
	case !unlimited && to.Before(from):
		return out, badRequest("'from' must not be after 'to'")
	case !unlimited && from.Year() < 1970:
		return out, badRequest("'from' must not be before 1970")
	case c.Failed:
		if unlimited {
			to = time.UnixMilli(fsm.MaxTimeMs)
		}
		var failed []int64
		failed, out.OlderFailures = schedulequery.FailedBetween(v, s, from.UnixMilli(), to.UnixMilli())
		for _, ms := range failed {
			out.Times = append(out.Times, time.UnixMilli(ms).In(zone))
		}
		return out, nil
	case c.Missing:
		out.ScheduledRuns, err = missingTimes(v, s, from, to)
	default:
		out.Times, err = schedules.ScheduleTimes(x.r.Context(), s.Name, from.Add(-time.Nanosecond), to, fsm.MaxRuns+1)
		out.period = len(out.Times) > 0 && to.After(from)
		if len(out.Times) == 0 { // the request can only mean times of an earlier expression
			out.Times = schedulequery.RepeatableTimes(s, from, to, zone)
		}
	}
	switch {
	case err != nil:
		return out, err
	case len(out.Times) == 0 && !c.Missing:
		return out, badRequest("the schedule has no runs from %s to %s", from.Format(time.RFC3339), to.Format(time.RFC3339))
	case len(out.Times) > fsm.MaxRuns:
		return out, badRequest("this period has more than %d runs; ask for a shorter period, such as up to %s", fsm.MaxRuns, out.Times[fsm.MaxRuns-1].Format(time.RFC3339))
	}
	return out, nil
}

// maxSearchedTimes limits the period of a backfill of missing times. It covers two months of a job that runs every minute.
const maxSearchedTimes = 100_000

// missingTimes returns the missing times of a period, and those that may or may not be.
func missingTimes(v *fsm.View, s *fsm.Schedule, from, to time.Time) (out api.ScheduledRuns, err error) {
	all, err := schedulequery.Outcomes(v, s, schedulequery.Period{From: from, To: to, Limit: maxSearchedTimes}, time.Now())
	if err != nil {
		return out, err
	}
	if all.Earlier != nil {
		return out, badRequest("this period has more than %d times; ask for a shorter period, such as from %s", maxSearchedTimes, all.Times[0].Time.Format(time.RFC3339))
	}
	for _, t := range all.Times {
		switch {
		case t.Extra: // no work was due then
		case schedulequery.Missing(t.Outcome):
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
func (x *exchange) cancelBackfill(_ Schedules, r dispatcher.Request, _ *struct{}) {
	runs, f := x.s.service.runController.get()
	if f != nil {
		x.fail(f)
		return
	}
	x.replyChanged(runs.CancelBackfill(x.r.Context(), x.arg, r))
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
